//! Conversions of recovery drills.

use quorumfence_machine::{ClusterTime, InstanceId, Millis, RecoveryDrill, WallMillis};

use super::{Error, name, number, plain_enum, uuid};
use crate::pb;

plain_enum!(RecoveryDrillPhase { Fencing, Recovering, Writing, Returning, Ended });

impl From<RecoveryDrill> for pb::RecoveryDrill {
    fn from(drill: RecoveryDrill) -> Self {
        Self {
            guest: drill.guest.0.into(),
            name: drill.name,
            date_ms: drill.date.0,
            began_ms: drill.began.0,
            phase: pb::RecoveryDrillPhase::from(drill.phase).into(),
            since_ms: drill.since.0,
            target: drill.target.map(Into::into),
            fenced_after_ms: drill.fenced_after.map(|time| time.0),
            started_after_ms: drill.started_after.map(|time| time.0),
            wrote_after_ms: drill.wrote_after.map(|time| time.0),
            back_after_ms: drill.back_after.map(|time| time.0),
            failure: drill.failure,
        }
    }
}

impl TryFrom<pb::RecoveryDrill> for RecoveryDrill {
    type Error = Error;

    fn try_from(message: pb::RecoveryDrill) -> Result<Self, Error> {
        Ok(Self {
            guest: InstanceId(uuid(message.guest, "guest")?),
            name: message.name,
            date: WallMillis(message.date_ms),
            began: ClusterTime(message.began_ms),
            phase: number::<pb::RecoveryDrillPhase, _>(message.phase, "phase")?,
            since: ClusterTime(message.since_ms),
            target: message.target.map(|target| name(target, "target")).transpose()?,
            fenced_after: message.fenced_after_ms.map(Millis),
            started_after: message.started_after_ms.map(Millis),
            wrote_after: message.wrote_after_ms.map(Millis),
            back_after: message.back_after_ms.map(Millis),
            failure: message.failure,
        })
    }
}
