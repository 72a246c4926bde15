//! Conversions of desired states, and of the reconciler's steps.

use quorumfence_machine::desired::{AnnouncedStop, DesiredState, GuestOutage, GuestRun, ReconcileStep, StartAttempts};
use quorumfence_machine::{BootId, ClusterTime, InstanceId, Millis, WallMillis};

use super::{Error, each, missing, name, number, optional, plain_enum, required, sorted_map, uuid};
use crate::pb;
use crate::pb::desired_state as message;
use crate::pb::reconcile::step::Kind;

plain_enum!(Intent { FoundRunning, Started, Autostart, FoundStopped, StopRequested, ShutDown, Undefined });
plain_enum!(OutageCause {
    Crash,
    Hang,
    HostBoot,
    Autostart,
    Restart,
    Recovery,
    IoError,
    Stall,
    LostStorage,
    LostUplink,
    NotRestarted,
    KeepsCrashing,
    NotRecovered,
    SavedOnLostHost,
    Unexplained,
    MigratedAway,
    LostDefinition,
    Unconfirmed,
    LostInMigration
});

impl From<DesiredState> for pb::DesiredState {
    fn from(desired: DesiredState) -> Self {
        let DesiredState { instance, is_server, intent, since, seen, last_run, announced_stop, outage } = desired;
        Self {
            instance: instance.0.into(),
            is_server,
            intent: pb::Intent::from(intent).into(),
            since_wall_ms: since.0,
            seen: pb::InstanceState::from(seen).into(),
            last_run: last_run.map(Into::into),
            announced_stop: announced_stop.map(Into::into),
            outage: outage.map(Into::into),
        }
    }
}

impl TryFrom<pb::DesiredState> for DesiredState {
    type Error = Error;
    fn try_from(message: pb::DesiredState) -> Result<Self, Error> {
        Ok(Self {
            instance: InstanceId(uuid(message.instance, "instance")?),
            is_server: message.is_server,
            intent: number::<pb::Intent, _>(message.intent, "intent")?,
            since: WallMillis(message.since_wall_ms),
            seen: number::<pb::InstanceState, _>(message.seen, "seen")?,
            last_run: optional(message.last_run, "last_run")?,
            announced_stop: optional(message.announced_stop, "announced_stop")?,
            outage: optional(message.outage, "outage")?,
        })
    }
}

impl From<GuestRun> for message::Run {
    fn from(GuestRun { host, boot, libvirt_run, began }: GuestRun) -> Self {
        Self { host: host.into(), boot: boot.0.into(), libvirt_run, began_wall_ms: began.0 }
    }
}

impl TryFrom<message::Run> for GuestRun {
    type Error = Error;
    fn try_from(message: message::Run) -> Result<Self, Error> {
        Ok(Self {
            host: name(message.host, "host")?,
            boot: BootId(uuid(message.boot, "boot")?),
            libvirt_run: message.libvirt_run,
            began: WallMillis(message.began_wall_ms),
        })
    }
}

impl From<AnnouncedStop> for message::AnnouncedStop {
    fn from(AnnouncedStop { kind, sent, logged }: AnnouncedStop) -> Self {
        Self { kind: pb::StopKind::from(kind).into(), sent_ms: sent.0, logged_wall_ms: logged.0 }
    }
}

impl TryFrom<message::AnnouncedStop> for AnnouncedStop {
    type Error = Error;
    fn try_from(message: message::AnnouncedStop) -> Result<Self, Error> {
        Ok(Self {
            kind: number::<pb::StopKind, _>(message.kind, "kind")?,
            sent: Millis(message.sent_ms),
            logged: WallMillis(message.logged_wall_ms),
        })
    }
}

impl From<GuestOutage> for message::Outage {
    fn from(GuestOutage { cause, began, noticed, attempts, moves_tried, moves }: GuestOutage) -> Self {
        Self {
            cause: pb::OutageCause::from(cause).into(),
            began_wall_ms: began.0,
            noticed_ms: noticed.0,
            attempts: Some(attempts.into()),
            moves_tried,
            moves,
        }
    }
}

impl TryFrom<message::Outage> for GuestOutage {
    type Error = Error;
    fn try_from(message: message::Outage) -> Result<Self, Error> {
        Ok(Self {
            cause: number::<pb::OutageCause, _>(message.cause, "cause")?,
            began: WallMillis(message.began_wall_ms),
            noticed: ClusterTime(message.noticed_ms),
            attempts: required(message.attempts, "attempts")?,
            moves_tried: message.moves_tried,
            moves: message.moves,
        })
    }
}

impl From<StartAttempts> for message::Attempts {
    fn from(attempts: StartAttempts) -> Self {
        let StartAttempts { asked, last, failing_since, is_blocked, has_host_changed, targets } = attempts;
        let targets = targets.into_iter().map(|(host, since)| message::Target { host: host.into(), since_ms: since.0 });
        Self {
            asked,
            last_ms: last.0,
            failing_since_ms: failing_since.map(|since| since.0),
            is_blocked,
            has_host_changed,
            targets: targets.collect(),
        }
    }
}

impl TryFrom<message::Attempts> for StartAttempts {
    type Error = Error;
    fn try_from(message: message::Attempts) -> Result<Self, Error> {
        let target = |target: message::Target| Ok((name(target.host, "host")?, ClusterTime(target.since_ms)));
        Ok(Self {
            asked: message.asked,
            last: ClusterTime(message.last_ms),
            failing_since: message.failing_since_ms.map(ClusterTime),
            is_blocked: message.is_blocked,
            has_host_changed: message.has_host_changed,
            targets: sorted_map(each(message.targets, "targets", target)?, "targets")?,
        })
    }
}

impl From<(InstanceId, ReconcileStep)> for pb::reconcile::Step {
    fn from((instance, step): (InstanceId, ReconcileStep)) -> Self {
        let kind = match step {
            ReconcileStep::Start => Kind::Start(pb::Unit {}),
            ReconcileStep::Evict => Kind::Evict(pb::Unit {}),
            ReconcileStep::Park => Kind::Park(pb::Unit {}),
            ReconcileStep::GiveUp(target) => Kind::GiveUp(target.into()),
            ReconcileStep::Report => Kind::Report(pb::Unit {}),
            ReconcileStep::ListServer(name) => Kind::ListServer(name),
            ReconcileStep::DismissServer => Kind::DismissServer(pb::Unit {}),
        };
        Self { instance: instance.0.into(), kind: Some(kind) }
    }
}

impl TryFrom<pb::reconcile::Step> for (InstanceId, ReconcileStep) {
    type Error = Error;
    fn try_from(message: pb::reconcile::Step) -> Result<Self, Error> {
        let step = match message.kind.ok_or_else(|| missing("kind"))? {
            Kind::Start(pb::Unit {}) => ReconcileStep::Start,
            Kind::Evict(pb::Unit {}) => ReconcileStep::Evict,
            Kind::Park(pb::Unit {}) => ReconcileStep::Park,
            Kind::GiveUp(target) => ReconcileStep::GiveUp(name(target, "give_up")?),
            Kind::Report(pb::Unit {}) => ReconcileStep::Report,
            Kind::ListServer(name) => ReconcileStep::ListServer(name),
            Kind::DismissServer(pb::Unit {}) => ReconcileStep::DismissServer,
        };
        Ok((InstanceId(uuid(message.instance, "instance")?), step))
    }
}

impl From<Vec<(u64, WallMillis)>> for pb::LastHeard {
    fn from(heartbeats: Vec<(u64, WallMillis)>) -> Self {
        let message = |(incident, at): (u64, WallMillis)| pb::last_heard::Heartbeat { incident, wall_ms: at.0 };
        Self { heartbeats: heartbeats.into_iter().map(message).collect() }
    }
}

impl From<pb::LastHeard> for Vec<(u64, WallMillis)> {
    fn from(message: pb::LastHeard) -> Self {
        message.heartbeats.into_iter().map(|heard| (heard.incident, WallMillis(heard.wall_ms))).collect()
    }
}
