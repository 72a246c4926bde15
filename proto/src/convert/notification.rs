//! Conversions of Masakari notifications and their outcomes.

use quorumfence_machine::{
    ClusterTime, Finding, InstanceId, LogIndex, Notice, Notification, Settled, Token, WallMillis,
};

use super::{Error, missing, name, number, optional, plain_enum, required, sorted, uuid};
use crate::pb;

plain_enum!(NoticeKind { HostStopped, HostStarted, Process, Instance });

impl From<Notice> for pb::Notice {
    fn from(notice: Notice) -> Self {
        let Notice { host, kind, generated, details } = notice;
        let details = details.into_iter().map(|(name, value)| pb::notice::Detail { name, value });
        Self {
            host: host.into(),
            kind: pb::NoticeKind::from(kind).into(),
            generated_ms: generated.0,
            details: details.collect(),
        }
    }
}

impl TryFrom<pb::Notice> for Notice {
    type Error = Error;
    fn try_from(message: pb::Notice) -> Result<Self, Error> {
        let pb::Notice { host, kind, generated_ms, details } = message;
        sorted::<&str>(details.iter().map(|detail| detail.name.as_str()).collect(), "details")?;
        Ok(Self {
            host: name(host, "host")?,
            kind: number::<pb::NoticeKind, _>(kind, "kind")?,
            generated: WallMillis(generated_ms),
            details: details.into_iter().map(|detail| (detail.name, detail.value)).collect(),
        })
    }
}

impl From<Notification> for pb::Notification {
    fn from(notification: Notification) -> Self {
        let Notification { at, notice, wall, clock, settled, restart } = notification;
        Self {
            at: at.0,
            notice: Some(notice.into()),
            wall_ms: wall.0,
            clock_ms: clock.0,
            settled: settled.map(Into::into),
            restart: restart.map(Into::into),
        }
    }
}

impl TryFrom<pb::Notification> for Notification {
    type Error = Error;
    fn try_from(message: pb::Notification) -> Result<Self, Error> {
        let pb::Notification { at, notice, wall_ms, clock_ms, settled, restart } = message;
        Ok(Self {
            at: LogIndex(at),
            notice: required(notice, "notice")?,
            wall: WallMillis(wall_ms),
            clock: ClusterTime(clock_ms),
            settled: optional(settled, "settled")?,
            restart: optional(restart, "restart")?,
        })
    }
}

impl From<Settled> for pb::notification::Settled {
    fn from(settled: Settled) -> Self {
        let Settled { finding, fence, wall } = settled;
        Self { finding: Some(finding.into()), fence: fence.map(|token| token.0.0), wall_ms: wall.0 }
    }
}

impl TryFrom<pb::notification::Settled> for Settled {
    type Error = Error;
    fn try_from(message: pb::notification::Settled) -> Result<Self, Error> {
        let pb::notification::Settled { finding, fence, wall_ms } = message;
        let fence = fence.map(|token| Token(LogIndex(token)));
        Ok(Self { finding: required(finding, "finding")?, fence, wall: WallMillis(wall_ms) })
    }
}

impl From<Finding> for pb::Finding {
    fn from(finding: Finding) -> Self {
        use pb::finding::Kind;
        let kind = match finding {
            Finding::Recovered { started } => Kind::Recovered(started),
            Finding::Parked { parked } => Kind::Parked(parked),
            Finding::HostLives => Kind::HostLives(pb::Unit {}),
            Finding::Maintenance => Kind::Maintenance(pb::Unit {}),
            Finding::NotWatched => Kind::NotWatched(pb::Unit {}),
            Finding::EvacuationDisabled => Kind::EvacuationDisabled(pb::Unit {}),
            Finding::HostStarted => Kind::HostStarted(pb::Unit {}),
            Finding::NotActedOn => Kind::NotActedOn(pb::Unit {}),
            Finding::NovaKnows => Kind::NovaKnows(pb::Unit {}),
            Finding::Resolved => Kind::Resolved(pb::Unit {}),
            Finding::Degraded => Kind::Degraded(pb::Unit {}),
            Finding::Instance { instance, ending } => Kind::Instance(pb::finding::Crashed {
                instance: instance.0.into(),
                ending: pb::RestartEnding::from(ending).into(),
            }),
            Finding::Expired => Kind::Expired(pb::Unit {}),
        };
        Self { kind: Some(kind) }
    }
}

impl TryFrom<pb::Finding> for Finding {
    type Error = Error;
    fn try_from(message: pb::Finding) -> Result<Self, Error> {
        use pb::finding::Kind;
        Ok(match message.kind.ok_or_else(|| missing("kind"))? {
            Kind::Recovered(started) => Self::Recovered { started },
            Kind::Parked(parked) => Self::Parked { parked },
            Kind::HostLives(pb::Unit {}) => Self::HostLives,
            Kind::Maintenance(pb::Unit {}) => Self::Maintenance,
            Kind::NotWatched(pb::Unit {}) => Self::NotWatched,
            Kind::EvacuationDisabled(pb::Unit {}) => Self::EvacuationDisabled,
            Kind::HostStarted(pb::Unit {}) => Self::HostStarted,
            Kind::NotActedOn(pb::Unit {}) => Self::NotActedOn,
            Kind::NovaKnows(pb::Unit {}) => Self::NovaKnows,
            Kind::Resolved(pb::Unit {}) => Self::Resolved,
            Kind::Degraded(pb::Unit {}) => Self::Degraded,
            Kind::Instance(pb::finding::Crashed { instance, ending }) => Self::Instance {
                instance: InstanceId(uuid(instance, "instance.instance")?),
                ending: number::<pb::RestartEnding, _>(ending, "instance.ending")?,
            },
            Kind::Expired(pb::Unit {}) => Self::Expired,
        })
    }
}
