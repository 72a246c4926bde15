//! Conversions of Nova evacuations and their results.

use quorumfence_machine::{
    Added, ClusterTime, CutOffMove, Ending, Evacuation, EvacuationStage, Evacuee, ForceDownIntent, InstanceId,
    LogIndex, NovaInstance, Outcome, Route, Stay, Token,
};

use super::outcome::outcome;
use super::{Error, list, missing, name, number, optional, plain_enum, required, sorted, uuid};
use crate::pb;

plain_enum!(NovaState { Running, Stopped, Other, Moving, OptedOut, NotOptedIn, Broken, Paused, Resized, Shelved });

outcome!(
    Vec<NovaInstance>,
    NovaOutcome,
    nova_outcome,
    |seen| pb::nova_outcome::Instances { instances: seen.into_iter().map(Into::into).collect() },
    |read| list(read.instances, "observed.instances")?
);
outcome!(bool, ConsentOutcome, consent_outcome, |seen| seen, |read| read);
outcome!(Ending, EndingOutcome, ending_outcome, |seen| seen.into(), |read| required(Some(read), "observed")?);

plain_enum!(Restore { Paused, Suspended, Error, ErrorStopped });

impl From<NovaInstance> for pb::NovaInstance {
    fn from(instance: NovaInstance) -> Self {
        let NovaInstance {
            id,
            name,
            state,
            has_local_disk,
            group,
            last_migration,
            harmless_to,
            priority,
            tags_unread,
            restore,
        } = instance;
        let (id, state) = (id.0.into(), pb::NovaState::from(state).into());
        let (priority, restore) = (priority.into(), restore.map(|restore| pb::Restore::from(restore).into()));
        Self { id, name, state, has_local_disk, group, last_migration, harmless_to, priority, tags_unread, restore }
    }
}

impl TryFrom<pb::NovaInstance> for NovaInstance {
    type Error = Error;
    fn try_from(message: pb::NovaInstance) -> Result<Self, Error> {
        let pb::NovaInstance {
            id,
            name,
            state,
            has_local_disk,
            group,
            last_migration,
            harmless_to,
            priority,
            tags_unread,
            restore,
        } = message;
        let (id, state) = (InstanceId(uuid(id, "id")?), number::<pb::NovaState, _>(state, "state")?);
        let priority = u16::try_from(priority).unwrap_or(u16::MAX);
        let restore = restore.map(|restore| number::<pb::Restore, _>(restore, "restore")).transpose()?;
        Ok(Self { id, name, state, has_local_disk, group, last_migration, harmless_to, priority, tags_unread, restore })
    }
}

impl From<Ending> for pb::Ending {
    fn from(ending: Ending) -> Self {
        use pb::ending::Kind;
        let kind = match ending {
            Ending::On(host) => Kind::On(host.into()),
            Ending::NoHost(migration) => Kind::NoHost(migration),
            Ending::Failed(migration) => Kind::Failed(migration),
            Ending::NeverBegan => Kind::NeverBegan(pb::Unit {}),
            Ending::Deleted => Kind::Deleted(pb::Unit {}),
            Ending::Unclear => Kind::Unclear(pb::Unit {}),
            Ending::HostIsUp => Kind::HostIsUp(pb::Unit {}),
            Ending::Stranded(attempt) => Kind::Stranded((*attempt).into()),
            Ending::OrderFailed(migration) => Kind::OrderFailed(migration),
            Ending::CutOff(cut_off) => Kind::CutOff(pb::CutOffMove {
                instance: Some(cut_off.instance.into()),
                other_host: cut_off.other_host.into(),
            }),
        };
        Self { kind: Some(kind) }
    }
}

impl TryFrom<pb::Ending> for Ending {
    type Error = Error;
    fn try_from(message: pb::Ending) -> Result<Self, Error> {
        use pb::ending::Kind;
        Ok(match message.kind.ok_or_else(|| missing("kind"))? {
            Kind::On(host) => Self::On(name(host, "on")?),
            Kind::NoHost(migration) => Self::NoHost(migration),
            Kind::Failed(migration) => Self::Failed(migration),
            Kind::NeverBegan(pb::Unit {}) => Self::NeverBegan,
            Kind::Deleted(pb::Unit {}) => Self::Deleted,
            Kind::Unclear(pb::Unit {}) => Self::Unclear,
            Kind::HostIsUp(pb::Unit {}) => Self::HostIsUp,
            Kind::Stranded(attempt) => Self::Stranded(Box::new(required(Some(attempt), "stranded")?)),
            Kind::OrderFailed(migration) => Self::OrderFailed(migration),
            Kind::CutOff(cut_off) => Self::CutOff(Box::new(CutOffMove {
                instance: required(cut_off.instance, "cut_off.instance")?,
                other_host: name(cut_off.other_host, "cut_off.other_host")?,
            })),
        })
    }
}

impl From<Stay> for pb::Stay {
    fn from(stay: Stay) -> Self {
        use pb::stay::Kind;
        let kind = match stay {
            Stay::LocalDisk => Kind::LocalDisk(pb::Unit {}),
            Stay::State => Kind::State(pb::Unit {}),
            Stay::Deleted => Kind::Deleted(pb::Unit {}),
            Stay::HostIsBack => Kind::HostIsBack(pb::Unit {}),
            Stay::NoHost => Kind::NoHost(pb::Unit {}),
            Stay::Failed => Kind::Failed(pb::Unit {}),
            Stay::Refused(refusal) => Kind::Refused(pb::Refusal::from(refusal).into()),
            Stay::Unclear => Kind::Unclear(pb::Unit {}),
            Stay::WouldStart => Kind::WouldStart(pb::Unit {}),
            Stay::Released => Kind::Released(pb::Unit {}),
            Stay::HostSpeaks => Kind::HostSpeaks(pb::Unit {}),
            Stay::OptedOut => Kind::OptedOut(pb::Unit {}),
            Stay::NoAnswer => Kind::NoAnswer(pb::Unit {}),
            Stay::NotOptedIn => Kind::NotOptedIn(pb::Unit {}),
            Stay::Broken => Kind::Broken(pb::Unit {}),
            Stay::Paused => Kind::Paused(pb::Unit {}),
            Stay::Resized => Kind::Resized(pb::Unit {}),
            Stay::Shelved => Kind::Shelved(pb::Unit {}),
            Stay::NoReservedHost => Kind::NoReservedHost(pb::Unit {}),
            Stay::TagsUnread => Kind::TagsUnread(pb::Unit {}),
            Stay::FailedTooOften => Kind::FailedTooOften(pb::Unit {}),
            Stay::OrderFailed => Kind::OrderFailed(pb::Unit {}),
        };
        Self { kind: Some(kind) }
    }
}

impl TryFrom<pb::Stay> for Stay {
    type Error = Error;
    fn try_from(message: pb::Stay) -> Result<Self, Error> {
        use pb::stay::Kind;
        Ok(match message.kind.ok_or_else(|| missing("kind"))? {
            Kind::LocalDisk(pb::Unit {}) => Self::LocalDisk,
            Kind::State(pb::Unit {}) => Self::State,
            Kind::Deleted(pb::Unit {}) => Self::Deleted,
            Kind::HostIsBack(pb::Unit {}) => Self::HostIsBack,
            Kind::NoHost(pb::Unit {}) => Self::NoHost,
            Kind::Failed(pb::Unit {}) => Self::Failed,
            Kind::Refused(refusal) => Self::Refused(number::<pb::Refusal, _>(refusal, "refused")?),
            Kind::Unclear(pb::Unit {}) => Self::Unclear,
            Kind::WouldStart(pb::Unit {}) => Self::WouldStart,
            Kind::Released(pb::Unit {}) => Self::Released,
            Kind::HostSpeaks(pb::Unit {}) => Self::HostSpeaks,
            Kind::OptedOut(pb::Unit {}) => Self::OptedOut,
            Kind::NoAnswer(pb::Unit {}) => Self::NoAnswer,
            Kind::NotOptedIn(pb::Unit {}) => Self::NotOptedIn,
            Kind::Broken(pb::Unit {}) => Self::Broken,
            Kind::Paused(pb::Unit {}) => Self::Paused,
            Kind::Resized(pb::Unit {}) => Self::Resized,
            Kind::Shelved(pb::Unit {}) => Self::Shelved,
            Kind::NoReservedHost(pb::Unit {}) => Self::NoReservedHost,
            Kind::TagsUnread(pb::Unit {}) => Self::TagsUnread,
            Kind::FailedTooOften(pb::Unit {}) => Self::FailedTooOften,
            Kind::OrderFailed(pb::Unit {}) => Self::OrderFailed,
        })
    }
}

impl From<Evacuation> for pb::Evacuation {
    fn from(row: Evacuation) -> Self {
        let Evacuation { fence, host, planned_at, failures, trouble, not_before, quiet_from, teller, evacuees } = row;
        Self {
            fence: fence.0.0,
            host: host.into(),
            planned_at: planned_at.map(|at| at.0),
            failures,
            trouble: trouble.map(Into::into),
            not_before_ms: not_before.0,
            quiet_from_ms: quiet_from.0,
            teller: teller.0.map(|intent| intent.0),
            evacuees: evacuees.into_values().map(Into::into).collect(),
        }
    }
}

impl TryFrom<pb::Evacuation> for Evacuation {
    type Error = Error;
    fn try_from(message: pb::Evacuation) -> Result<Self, Error> {
        let pb::Evacuation {
            fence,
            host,
            planned_at,
            failures,
            trouble,
            not_before_ms,
            evacuees,
            quiet_from_ms,
            teller,
        } = message;
        let evacuees: Vec<Evacuee> = list(evacuees, "evacuees")?;
        sorted(evacuees.iter().map(|row| row.instance.id).collect(), "evacuees")?;
        let trouble: Option<Outcome<()>> = optional(trouble, "trouble")?;
        Ok(Self {
            fence: Token(LogIndex(fence)),
            host: name(host, "host")?,
            planned_at: planned_at.map(LogIndex),
            failures,
            trouble,
            not_before: ClusterTime(not_before_ms),
            quiet_from: ClusterTime(quiet_from_ms),
            teller: ForceDownIntent(teller.map(LogIndex)),
            evacuees: evacuees.into_iter().map(|row| (row.instance.id, row)).collect(),
        })
    }
}

impl From<Evacuee> for pb::Evacuee {
    fn from(row: Evacuee) -> Self {
        let Evacuee { instance, stage, failures, not_before, quiet_from, told, route, is_wanted, target_failures } =
            row;
        Self {
            instance: Some(instance.into()),
            stage: Some(stage.into()),
            failures,
            not_before_ms: not_before.0,
            quiet_from_ms: quiet_from.0,
            told: told.map(Into::into),
            to: route.to.map(Into::into),
            tried: route.tried.into_iter().map(|way| way.map_or_else(String::new, Into::into)).collect(),
            is_wanted,
            target_failures: target_failures.into_set().map(Into::into),
        }
    }
}

impl TryFrom<pb::Evacuee> for Evacuee {
    type Error = Error;
    fn try_from(message: pb::Evacuee) -> Result<Self, Error> {
        let pb::Evacuee {
            instance,
            stage,
            failures,
            not_before_ms,
            quiet_from_ms,
            told,
            to,
            tried,
            is_wanted,
            target_failures,
        } = message;
        let way = |host: String| (!host.is_empty()).then(|| name(host, "tried")).transpose();
        let tried = sorted(tried, "tried")?.into_iter().map(way).collect::<Result<_, _>>()?;
        Ok(Self {
            instance: required(instance, "instance")?,
            stage: required(stage, "stage")?,
            failures,
            not_before: ClusterTime(not_before_ms),
            quiet_from: ClusterTime(quiet_from_ms),
            told: optional(told, "told")?,
            route: Route { to: to.map(|host| name(host, "to")).transpose()?, tried },
            is_wanted,
            target_failures: Added(optional(target_failures, "target_failures")?.unwrap_or_default()),
        })
    }
}

impl From<EvacuationStage> for pb::EvacuationStage {
    fn from(stage: EvacuationStage) -> Self {
        use pb::evacuation_stage::Kind;
        let kind = match stage {
            EvacuationStage::Waiting => Kind::Waiting(pb::Unit {}),
            EvacuationStage::Begun(intent) => Kind::Begun(intent.0),
            EvacuationStage::Stays(why) => Kind::Stays(why.into()),
            EvacuationStage::Evacuated(host) => Kind::Evacuated(host.into()),
        };
        Self { kind: Some(kind) }
    }
}

impl TryFrom<pb::EvacuationStage> for EvacuationStage {
    type Error = Error;
    fn try_from(message: pb::EvacuationStage) -> Result<Self, Error> {
        use pb::evacuation_stage::Kind;
        Ok(match message.kind.ok_or_else(|| missing("kind"))? {
            Kind::Waiting(pb::Unit {}) => Self::Waiting,
            Kind::Begun(intent) => Self::Begun(LogIndex(intent)),
            Kind::Stays(why) => Self::Stays(required(Some(why), "stays")?),
            Kind::Evacuated(host) => Self::Evacuated(name(host, "evacuated")?),
        })
    }
}
