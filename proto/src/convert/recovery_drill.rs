//! Conversions of recovery drills.

use quorumfence_machine::{Added, ClusterTime, InstanceId, Millis, RecoveryDrill, Tour, WallMillis};

use super::{Error, each, name, number, optional, plain_enum, uuid};
use crate::pb;

plain_enum!(RecoveryDrillPhase { Fencing, Recovering, Writing, Returning, Ended, Touring });
plain_enum!(TourStep { Stopping, Moving, Starting });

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
            tour: drill.tour.0.map(Into::into),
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
            tour: Added(optional(message.tour, "tour")?),
        })
    }
}

impl From<Tour> for pb::Tour {
    fn from(tour: Tour) -> Self {
        Self {
            remaining: tour.remaining.into_iter().map(Into::into).collect(),
            step: pb::TourStep::from(tour.step).into(),
            passed: tour.passed.into_iter().map(Into::into).collect(),
        }
    }
}

impl TryFrom<pb::Tour> for Tour {
    type Error = Error;

    fn try_from(message: pb::Tour) -> Result<Self, Error> {
        Ok(Self {
            remaining: each(message.remaining, "remaining", |host| name(host, ""))?,
            step: number::<pb::TourStep, _>(message.step, "step")?,
            passed: each(message.passed, "passed", |host| name(host, ""))?,
        })
    }
}
