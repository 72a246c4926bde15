//! Conversions of restarts of crashed instances.

use quorumfence_machine::{Added, ClusterTime, InstanceId, LogIndex, Millis, Restart, RestartStep, WallMillis};

use super::{Error, missing, number, plain_enum, uuid};
use crate::pb;
use crate::pb::restart_step::Kind;

plain_enum!(Remedy { Reboot, Migrate });
plain_enum!(RestartEnding {
    Restarted,
    Moved,
    NotMoved,
    NotOptedIn,
    Gone,
    LeftAlone,
    Held,
    Failed,
    Refused,
    KeepsCrashing,
    TooMany,
    Expired,
    TooOld,
    HostFailed
});

impl From<Restart> for pb::Restart {
    fn from(restart: Restart) -> Self {
        let Restart { instance, moves, remedy, mark, last_step, calls, not_before, rebooted, after_host_failure } =
            restart;
        Self {
            instance: instance.0.into(),
            moves,
            remedy: pb::Remedy::from(remedy).into(),
            mark,
            last_step: last_step.0,
            calls,
            not_before_ms: not_before.0,
            rebooted_ms: rebooted.map(|wall| wall.0),
            after_host_failure: after_host_failure.0,
        }
    }
}

impl TryFrom<pb::Restart> for Restart {
    type Error = Error;
    fn try_from(message: pb::Restart) -> Result<Self, Error> {
        let pb::Restart {
            instance,
            moves,
            remedy,
            mark,
            last_step,
            calls,
            not_before_ms,
            rebooted_ms,
            after_host_failure,
        } = message;
        Ok(Self {
            instance: InstanceId(uuid(instance, "instance")?),
            moves,
            remedy: number::<pb::Remedy, _>(remedy, "remedy")?,
            mark,
            last_step: LogIndex(last_step),
            calls,
            not_before: ClusterTime(not_before_ms),
            rebooted: rebooted_ms.map(WallMillis),
            after_host_failure: Added(after_host_failure),
        })
    }
}

impl From<RestartStep> for pb::RestartStep {
    fn from(step: RestartStep) -> Self {
        let kind = match step {
            RestartStep::Mark(mark) => Kind::Mark(mark),
            RestartStep::MarkWithAttempts(mark, attempts) => {
                Kind::MarkWithAttempts(pb::restart_step::MarkWithAttempts { mark, attempts })
            }
            RestartStep::Intent(life) => Kind::IntentLifeMs(life.0),
            RestartStep::NotTaken => Kind::NotTaken(pb::Unit {}),
            RestartStep::Runs(mark) => Kind::Runs(mark),
            RestartStep::End(ending) => Kind::End(pb::RestartEnding::from(ending).into()),
        };
        Self { kind: Some(kind) }
    }
}

impl TryFrom<pb::RestartStep> for RestartStep {
    type Error = Error;
    fn try_from(message: pb::RestartStep) -> Result<Self, Error> {
        Ok(match message.kind.ok_or_else(|| missing("kind"))? {
            Kind::Mark(mark) => Self::Mark(mark),
            Kind::MarkWithAttempts(step) => Self::MarkWithAttempts(step.mark, step.attempts),
            Kind::IntentLifeMs(life) => Self::Intent(Millis(life)),
            Kind::NotTaken(pb::Unit {}) => Self::NotTaken,
            Kind::Runs(mark) => Self::Runs(mark),
            Kind::End(ending) => Self::End(number::<pb::RestartEnding, _>(ending, "end")?),
        })
    }
}
