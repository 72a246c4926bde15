//! Conversions of the cluster record, controllers and join tokens.

use std::collections::BTreeSet;

use quorumfence_machine::{
    Added, Certificates, Cluster, ClusterId, ClusterTime, Controller, ControllerId, JoinToken, Joiner, LogIndex, Rearm,
    Version,
};

use super::{Error, fixed, missing, name, number, plain_enum, required, sorted, uuid};
use crate::pb;

plain_enum!(Role { Controller, Agent, Operator, ReadOnly });
plain_enum!(CertificatesEnd { Refused, Renewed });

impl From<Cluster> for pb::ClusterRecord {
    fn from(cluster: Cluster) -> Self {
        Self {
            id: cluster.id.0.into(),
            name: cluster.name,
            armed: cluster.armed,
            armed_reason: cluster.armed_reason,
            storm: cluster.storm.map(|at| at.0),
            decided_ms: cluster.decided.into_iter().map(|at| at.0).collect(),
            settings: Some(cluster.settings.into()),
            clock_ms: cluster.clock.0,
            voters: cluster.voters.into_iter().map(|id| id.0).collect(),
            last_controller: cluster.last_controller.0,
            applied: cluster.applied.0,
            version: version_number(cluster.version),
            disarmed_unarmed: cluster.disarmed_unarmed.0,
            rearm_ms: cluster.rearm.0.map(|at| at.0),
            // Added when the row is stored: the machine does not know the chain.
            audit: None,
        }
    }
}

/// Returns a cluster version's number. The first one has none, as before there were any.
pub(super) fn version_number(version: Version) -> u32 {
    if version == Version::FIRST { 0 } else { version.0 }
}

/// Returns the cluster version of a number.
pub(super) fn version(number: u32) -> Version {
    Version(number).max(Version::FIRST)
}

impl TryFrom<pb::ClusterRecord> for Cluster {
    type Error = Error;
    fn try_from(message: pb::ClusterRecord) -> Result<Self, Error> {
        let voters = sorted(message.voters, "voters")?;
        Ok(Self {
            id: ClusterId(uuid(message.id, "id")?),
            name: message.name,
            armed: message.armed,
            armed_reason: message.armed_reason,
            storm: message.storm.map(LogIndex),
            decided: message.decided_ms.into_iter().map(ClusterTime).collect(),
            settings: required(message.settings, "settings")?,
            clock: ClusterTime(message.clock_ms),
            voters: voters.into_iter().map(ControllerId).collect::<BTreeSet<_>>(),
            last_controller: ControllerId(message.last_controller),
            applied: LogIndex(message.applied),
            version: version(message.version),
            disarmed_unarmed: Added(message.disarmed_unarmed),
            rearm: Rearm(message.rearm_ms.map(ClusterTime)),
        })
    }
}

impl From<Controller> for pb::Controller {
    fn from(controller: Controller) -> Self {
        let Controller { id, address, joined_at } = controller;
        Self { id: id.0, address, joined_at: joined_at.0 }
    }
}

impl From<pb::Controller> for Controller {
    fn from(message: pb::Controller) -> Self {
        let pb::Controller { id, address, joined_at } = message;
        Self { id: ControllerId(id), address, joined_at: LogIndex(joined_at) }
    }
}

impl From<JoinToken> for pb::JoinToken {
    fn from(token: JoinToken) -> Self {
        let JoinToken { id, secret_hash, role, ends, uses_left, revoked } = token;
        Self {
            id: id.into(),
            secret_hash: secret_hash.into(),
            role: pb::Role::from(role).into(),
            ends_ms: ends.0,
            uses_left,
            revoked,
        }
    }
}

impl TryFrom<pb::JoinToken> for JoinToken {
    type Error = Error;
    fn try_from(message: pb::JoinToken) -> Result<Self, Error> {
        let pb::JoinToken { id, secret_hash, role, ends_ms, uses_left, revoked } = message;
        Ok(Self {
            id: name(id, "id")?,
            secret_hash: fixed(secret_hash, "secret_hash")?,
            role: number::<pb::Role, _>(role, "role")?,
            ends: ClusterTime(ends_ms),
            uses_left,
            revoked,
        })
    }
}

impl From<Joiner> for pb::Joiner {
    fn from(joiner: Joiner) -> Self {
        use pb::joiner::Kind;
        let kind = match joiner {
            Joiner::Controller { address } => Kind::Controller(address),
            Joiner::Agent { host } => Kind::Agent(host.into()),
            Joiner::Operator { name } => Kind::Operator(name.into()),
            Joiner::Reader { name } => Kind::Reader(name.into()),
        };
        Self { kind: Some(kind) }
    }
}

impl TryFrom<pb::Joiner> for Joiner {
    type Error = Error;
    fn try_from(message: pb::Joiner) -> Result<Self, Error> {
        use pb::joiner::Kind;
        Ok(match message.kind.ok_or_else(|| missing("kind"))? {
            Kind::Controller(address) => Self::Controller { address },
            Kind::Agent(host) => Self::Agent { host: name(host, "agent")? },
            Kind::Operator(person) => Self::Operator { name: name(person, "operator")? },
            Kind::Reader(person) => Self::Reader { name: name(person, "reader")? },
        })
    }
}

impl From<Certificates> for pb::Certificates {
    fn from(row: Certificates) -> Self {
        let Certificates { of, joined, refused, renewed, is_silent } = row;
        let (refused, renewed) = (refused.map(|at| at.0), renewed.map(|at| at.0));
        Self { of: Some(of.into()), joined, refused, renewed, is_silent }
    }
}

impl TryFrom<pb::Certificates> for Certificates {
    type Error = Error;
    fn try_from(message: pb::Certificates) -> Result<Self, Error> {
        let pb::Certificates { of, joined, refused, renewed, is_silent } = message;
        let (refused, renewed) = (refused.map(LogIndex), renewed.map(LogIndex));
        Ok(Self { of: required(of, "of")?, joined, refused, renewed, is_silent })
    }
}
