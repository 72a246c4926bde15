//! Conversions of guests' records, and of the targets' answers about them.

use quorumfence_machine::{CanStart, Correction, HostId, InstanceId, RecordFacts, StartAnswer, StartChecks, Uplink};

use super::guest::ids;
use super::{Error, list, name, number, plain_enum, uuid};
use crate::pb;
use crate::pb::start_checks::answer::Objection;

plain_enum!(RecordOrigin { Persistent, Running, Corrected });
plain_enum!(Uplink { Absent, Veth, External });

impl From<RecordFacts> for pb::RecordFacts {
    fn from(facts: RecordFacts) -> Self {
        Self {
            origin: pb::RecordOrigin::from(facts.origin).into(),
            fingerprint: facts.fingerprint,
            persistent_digest: facts.persistent_digest,
            metadata_digest: facts.metadata_digest,
            pending_edits: facts.pending_edits,
            dormant_disks: facts.dormant_disks.into_iter().map(Into::into).collect(),
            uplinks: facts.uplinks.into_iter().map(Into::into).collect(),
        }
    }
}

impl TryFrom<pb::RecordFacts> for RecordFacts {
    type Error = Error;
    fn try_from(message: pb::RecordFacts) -> Result<Self, Error> {
        Ok(Self {
            origin: number::<pb::RecordOrigin, _>(message.origin, "origin")?,
            fingerprint: message.fingerprint,
            persistent_digest: message.persistent_digest,
            metadata_digest: message.metadata_digest,
            pending_edits: message.pending_edits,
            dormant_disks: list(message.dormant_disks, "dormant_disks")?,
            uplinks: list(message.uplinks, "uplinks")?.into_iter().collect(),
        })
    }
}

impl From<(String, Uplink)> for pb::record_facts::Network {
    fn from((name, uplink): (String, Uplink)) -> Self {
        Self { name, uplink: pb::Uplink::from(uplink).into() }
    }
}

impl TryFrom<pb::record_facts::Network> for (String, Uplink) {
    type Error = Error;
    fn try_from(message: pb::record_facts::Network) -> Result<Self, Error> {
        Ok((message.name, number::<pb::Uplink, _>(message.uplink, "uplink")?))
    }
}

impl From<StartChecks> for pb::StartChecks {
    fn from(checks: StartChecks) -> Self {
        Self {
            answers: checks.answers.into_iter().map(Into::into).collect(),
            libvirt_run: checks.libvirt_run,
            refused_migrations: super::servers::bytes_of(checks.refused_migrations),
        }
    }
}

impl TryFrom<pb::StartChecks> for StartChecks {
    type Error = Error;
    fn try_from(message: pb::StartChecks) -> Result<Self, Error> {
        Ok(Self {
            answers: list(message.answers, "answers")?.into_iter().collect(),
            libvirt_run: message.libvirt_run,
            refused_migrations: ids(message.refused_migrations, "refused_migrations")?,
        })
    }
}

impl From<(InstanceId, StartAnswer)> for pb::start_checks::Answer {
    fn from((instance, answer): (InstanceId, StartAnswer)) -> Self {
        let objection = match answer.can_start {
            CanStart::Yes => None,
            CanStart::Unknown(why) => Some(Objection::Unknown(why)),
            CanStart::No(why) => Some(Objection::No(why)),
        };
        Self { instance: instance.0.into(), fingerprint: answer.fingerprint, objection }
    }
}

impl TryFrom<pb::start_checks::Answer> for (InstanceId, StartAnswer) {
    type Error = Error;
    fn try_from(message: pb::start_checks::Answer) -> Result<Self, Error> {
        let can_start = match message.objection {
            None => CanStart::Yes,
            Some(Objection::Unknown(why)) => CanStart::Unknown(why),
            Some(Objection::No(why)) => CanStart::No(why),
        };
        Ok((
            InstanceId(uuid(message.instance, "instance")?),
            StartAnswer { fingerprint: message.fingerprint, can_start },
        ))
    }
}

impl From<(InstanceId, u64)> for pb::StartQuestion {
    fn from((instance, fingerprint): (InstanceId, u64)) -> Self {
        Self { instance: instance.0.into(), fingerprint }
    }
}

impl TryFrom<pb::StartQuestion> for (InstanceId, u64) {
    type Error = Error;
    fn try_from(message: pb::StartQuestion) -> Result<Self, Error> {
        Ok((InstanceId(uuid(message.instance, "instance")?), message.fingerprint))
    }
}

impl From<(HostId, String)> for pb::StartRefusal {
    fn from((host, reason): (HostId, String)) -> Self {
        Self { host: host.into(), reason }
    }
}

impl TryFrom<pb::StartRefusal> for (HostId, String) {
    type Error = Error;
    fn try_from(message: pb::StartRefusal) -> Result<Self, Error> {
        Ok((name(message.host, "host")?, message.reason))
    }
}

impl From<Correction> for pb::Correction {
    fn from(Correction { definition, replaces, removed }: Correction) -> Self {
        Self { definition, replaces, removed: removed.into_iter().collect() }
    }
}

impl TryFrom<pb::Correction> for Correction {
    type Error = Error;
    fn try_from(message: pb::Correction) -> Result<Self, Error> {
        let removed = super::sorted(message.removed, "removed")?.into_iter().collect();
        Ok(Self { definition: message.definition, replaces: message.replaces, removed })
    }
}
