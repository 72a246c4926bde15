//! Conversions of drains and restores.

use quorumfence_machine::{
    BootId, ClusterTime, InstanceId, LiveOptions, LogIndex, Millis, MoveState, RelocatedGuest, Relocation,
    RelocationEnd, RelocationKind,
};

use super::{Error, each, list, missing, name, optional, required, sorted, uuid};
use crate::pb;

impl From<LiveOptions> for pb::LiveOptions {
    fn from(LiveOptions { uri, timeout, tls, allow_unsafe }: LiveOptions) -> Self {
        Self { uri, timeout_ms: timeout.0, tls, allow_unsafe }
    }
}

impl From<pb::LiveOptions> for LiveOptions {
    fn from(pb::LiveOptions { uri, timeout_ms, tls, allow_unsafe }: pb::LiveOptions) -> Self {
        Self { uri, timeout: Millis(timeout_ms), tls, allow_unsafe }
    }
}

impl From<RelocationKind> for pb::RelocationKind {
    fn from(kind: RelocationKind) -> Self {
        use pb::relocation_kind::{Drain, Kind};
        let kind = match kind {
            RelocationKind::Drain { to, reason } => {
                Kind::Drain(Drain { to: to.into_iter().map(Into::into).collect(), reason })
            }
            RelocationKind::Restore => Kind::Restore(pb::Unit {}),
            RelocationKind::AutomaticRestore => Kind::AutomaticRestore(pb::Unit {}),
        };
        Self { kind: Some(kind) }
    }
}

impl TryFrom<pb::RelocationKind> for RelocationKind {
    type Error = Error;
    fn try_from(message: pb::RelocationKind) -> Result<Self, Error> {
        use pb::relocation_kind::{Drain, Kind};
        Ok(match message.kind.ok_or_else(|| missing("kind"))? {
            Kind::Drain(Drain { to, reason }) => {
                let to = sorted(each(to, "drain.to", |host| name(host, ""))?, "drain.to")?;
                Self::Drain { to: to.into_iter().collect(), reason }
            }
            Kind::Restore(pb::Unit {}) => Self::Restore,
            Kind::AutomaticRestore(pb::Unit {}) => Self::AutomaticRestore,
        })
    }
}

impl From<RelocationEnd> for pb::RelocationEnd {
    fn from(end: RelocationEnd) -> Self {
        use pb::relocation_end::Kind;
        let kind = match end {
            RelocationEnd::Done => Kind::Done(pb::Unit {}),
            RelocationEnd::Incomplete(names) => Kind::Incomplete(names),
            RelocationEnd::Cancelled => Kind::Cancelled(pb::Unit {}),
            RelocationEnd::Interrupted => Kind::Interrupted(pb::Unit {}),
        };
        Self { kind: Some(kind) }
    }
}

impl TryFrom<pb::RelocationEnd> for RelocationEnd {
    type Error = Error;
    fn try_from(message: pb::RelocationEnd) -> Result<Self, Error> {
        use pb::relocation_end::Kind;
        Ok(match message.kind.ok_or_else(|| missing("kind"))? {
            Kind::Done(pb::Unit {}) => Self::Done,
            Kind::Incomplete(names) => Self::Incomplete(names),
            Kind::Cancelled(pb::Unit {}) => Self::Cancelled,
            Kind::Interrupted(pb::Unit {}) => Self::Interrupted,
        })
    }
}

impl From<RelocatedGuest> for pb::relocation::Guest {
    fn from(guest: RelocatedGuest) -> Self {
        use pb::relocation::guest::State;
        Self {
            instance: guest.instance.0.into(),
            name: guest.name,
            from: guest.from.into(),
            to: guest.to.into(),
            copy_files: guest.copy_files,
            deadline_ms: guest.deadline.0,
            state: Some(match guest.state {
                MoveState::UnderWay => State::UnderWay(pb::Unit {}),
                MoveState::Moved => State::Moved(pb::Unit {}),
                MoveState::Failed(why) => State::Failed(why),
            }),
        }
    }
}

impl TryFrom<pb::relocation::Guest> for RelocatedGuest {
    type Error = Error;
    fn try_from(message: pb::relocation::Guest) -> Result<Self, Error> {
        use pb::relocation::guest::State;
        Ok(Self {
            instance: InstanceId(uuid(message.instance, "instance")?),
            name: message.name,
            from: name(message.from, "from")?,
            to: name(message.to, "to")?,
            copy_files: message.copy_files,
            deadline: ClusterTime(message.deadline_ms),
            state: match message.state.ok_or_else(|| missing("state"))? {
                State::UnderWay(pb::Unit {}) => MoveState::UnderWay,
                State::Moved(pb::Unit {}) => MoveState::Moved,
                State::Failed(why) => MoveState::Failed(why),
            },
        })
    }
}

impl From<Relocation> for pb::Relocation {
    fn from(relocation: Relocation) -> Self {
        Self {
            kind: Some(relocation.kind.into()),
            options: Some(relocation.options.into()),
            began: relocation.began.0,
            boot: relocation.boot.0.into(),
            not_before_ms: relocation.not_before.0,
            guests: relocation.guests.into_iter().map(Into::into).collect(),
            is_cancelled: relocation.is_cancelled,
            end: relocation.end.map(Into::into),
        }
    }
}

impl TryFrom<pb::Relocation> for Relocation {
    type Error = Error;
    fn try_from(message: pb::Relocation) -> Result<Self, Error> {
        Ok(Self {
            kind: required(message.kind, "kind")?,
            options: message.options.ok_or_else(|| missing("options"))?.into(),
            began: LogIndex(message.began),
            boot: BootId(uuid(message.boot, "boot")?),
            not_before: ClusterTime(message.not_before_ms),
            guests: list(message.guests, "guests")?,
            is_cancelled: message.is_cancelled,
            end: optional(message.end, "end")?,
        })
    }
}
