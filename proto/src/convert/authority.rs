//! Conversions of the certificate authority and its rotation steps.

use quorumfence_machine::{Actor, AuthorityRecord, AuthorityStep, LogIndex, Rotation, SealedAuthority};

use super::{Error, each, list, missing, name, optional, plain_enum, required, sorted};
use crate::pb;
use crate::pb::authority_step::{Begin, Kind, Shown};

plain_enum!(AuthorityStage { Beside, Alone });

impl From<SealedAuthority> for pb::SealedAuthority {
    fn from(authority: SealedAuthority) -> Self {
        let SealedAuthority { fingerprint, certificate, sealed_key } = authority;
        Self { fingerprint, certificate, sealed_key }
    }
}

impl TryFrom<pb::SealedAuthority> for SealedAuthority {
    type Error = Error;
    fn try_from(message: pb::SealedAuthority) -> Result<Self, Error> {
        let pb::SealedAuthority { fingerprint, certificate, sealed_key } = message;
        Ok(Self { fingerprint, certificate, sealed_key })
    }
}

impl From<AuthorityStep> for pb::AuthorityStep {
    fn from(step: AuthorityStep) -> Self {
        let kind = match step {
            AuthorityStep::Begin { next, bridge, after, people } => {
                let after = after.map(|at| at.0);
                Kind::Begin(Begin { next: Some(next.into()), bridge, after, people: actors(people) })
            }
            AuthorityStep::Shown { begun, members } => Kind::Shown(Shown { begun: begun.0, members: actors(members) }),
            AuthorityStep::Retire => Kind::Retire(pb::Unit {}),
        };
        Self { kind: Some(kind) }
    }
}

impl TryFrom<pb::AuthorityStep> for AuthorityStep {
    type Error = Error;
    fn try_from(message: pb::AuthorityStep) -> Result<Self, Error> {
        Ok(match message.kind.ok_or_else(|| missing("kind"))? {
            Kind::Begin(Begin { next, bridge, after, people }) => Self::Begin {
                next: required(next, "begin.next")?,
                bridge,
                after: after.map(LogIndex),
                people: list(people, "begin.people")?,
            },
            Kind::Shown(Shown { begun, members }) => {
                Self::Shown { begun: LogIndex(begun), members: list(members, "shown.members")? }
            }
            Kind::Retire(pb::Unit {}) => Self::Retire,
        })
    }
}

impl From<AuthorityRecord> for pb::AuthorityRecord {
    fn from(row: AuthorityRecord) -> Self {
        let AuthorityRecord { signer, changed, rotation } = row;
        let rotation = rotation.map(|Rotation { bridge, renewed, join_tokens }| pb::authority_record::Rotation {
            bridge,
            renewed: actors(renewed),
            join_tokens: join_tokens.into_iter().map(Into::into).collect(),
        });
        Self { signer: Some(signer.into()), changed: changed.0, rotation }
    }
}

impl TryFrom<pb::AuthorityRecord> for AuthorityRecord {
    type Error = Error;
    fn try_from(message: pb::AuthorityRecord) -> Result<Self, Error> {
        let pb::AuthorityRecord { signer, changed, rotation } = message;
        let rotation = optional(rotation, "rotation")?;
        Ok(Self { signer: required(signer, "signer")?, changed: LogIndex(changed), rotation })
    }
}

impl TryFrom<pb::authority_record::Rotation> for Rotation {
    type Error = Error;
    fn try_from(message: pb::authority_record::Rotation) -> Result<Self, Error> {
        let pb::authority_record::Rotation { bridge, renewed, join_tokens } = message;
        let renewed = sorted::<Actor>(list(renewed, "renewed")?, "renewed")?.into_iter().collect();
        Ok(Self { bridge, renewed, join_tokens: each(join_tokens, "join_tokens", |id| name(id, ""))? })
    }
}

fn actors(members: impl IntoIterator<Item = Actor>) -> Vec<pb::Actor> {
    members.into_iter().map(Into::into).collect()
}
