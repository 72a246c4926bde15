//! Conversions of what happens to a guest, and of its problems.

use quorumfence_machine::{GuestEvent, GuestProblem, InstanceId};

use super::{Error, missing, name, number, required, uuid};
use crate::pb;

impl From<GuestEvent> for pb::GuestEvent {
    fn from(event: GuestEvent) -> Self {
        use pb::guest_event::Kind;
        let kind = match event {
            GuestEvent::Requested(action) => Kind::Requested(action.into()),
            GuestEvent::Done(action) => Kind::Done(action.into()),
            GuestEvent::Failed(reason) => Kind::Failed(reason),
            GuestEvent::KeepsCrashing(restarts) => Kind::KeepsCrashing(restarts),
            GuestEvent::Fault(kind) => Kind::Fault(pb::FaultKind::from(kind).into()),
            GuestEvent::ProvenStopped => Kind::ProvenStopped(pb::Unit {}),
            GuestEvent::ProtectionLost => Kind::ProtectionLost(pb::Unit {}),
            GuestEvent::MigrationAsked => Kind::MigrationAsked(pb::Unit {}),
            GuestEvent::EvacuationFailed(why) => Kind::EvacuationFailed(why),
            GuestEvent::WaitTimedOut(rule) => Kind::WaitTimedOut(rule.into()),
            GuestEvent::RecordsLeftBehind(records) => Kind::RecordsLeftBehind(records),
            GuestEvent::StartedTwice => Kind::StartedTwice(pb::Unit {}),
            GuestEvent::Down(cause) => Kind::Down(pb::OutageCause::from(cause).into()),
            GuestEvent::Forgotten(name) => Kind::Forgotten(name),
            GuestEvent::CopyStopped { was_only } => Kind::CopyStopped(was_only),
            GuestEvent::StateLeftBehind(kinds) => Kind::StateLeftBehind(kinds.into()),
        };
        Self { kind: Some(kind) }
    }
}

impl TryFrom<pb::GuestEvent> for GuestEvent {
    type Error = Error;
    fn try_from(message: pb::GuestEvent) -> Result<Self, Error> {
        use pb::guest_event::Kind;
        Ok(match message.kind.ok_or_else(|| missing("kind"))? {
            Kind::Requested(action) => Self::Requested(required(Some(action), "requested")?),
            Kind::Done(action) => Self::Done(required(Some(action), "done")?),
            Kind::Failed(reason) => Self::Failed(reason),
            Kind::KeepsCrashing(restarts) => Self::KeepsCrashing(restarts),
            Kind::Fault(kind) => Self::Fault(number::<pb::FaultKind, _>(kind, "fault")?),
            Kind::ProvenStopped(pb::Unit {}) => Self::ProvenStopped,
            Kind::ProtectionLost(pb::Unit {}) => Self::ProtectionLost,
            Kind::MigrationAsked(pb::Unit {}) => Self::MigrationAsked,
            Kind::EvacuationFailed(why) => Self::EvacuationFailed(why),
            Kind::WaitTimedOut(rule) => Self::WaitTimedOut(name(rule, "wait_timed_out")?),
            Kind::RecordsLeftBehind(records) => Self::RecordsLeftBehind(records),
            Kind::StartedTwice(pb::Unit {}) => Self::StartedTwice,
            Kind::Down(cause) => Self::Down(number::<pb::OutageCause, _>(cause, "down")?),
            Kind::Forgotten(name) => Self::Forgotten(name),
            Kind::CopyStopped(was_only) => Self::CopyStopped { was_only },
            Kind::StateLeftBehind(kinds) => Self::StateLeftBehind(required(Some(kinds), "state_left_behind")?),
        })
    }
}

impl From<GuestProblem> for pb::GuestProblem {
    fn from(problem: GuestProblem) -> Self {
        Self {
            instance: problem.instance.0.into(),
            name: problem.name,
            kind: pb::ProblemKind::from(problem.kind).into(),
            text: problem.text,
        }
    }
}

impl TryFrom<pb::GuestProblem> for GuestProblem {
    type Error = Error;
    fn try_from(message: pb::GuestProblem) -> Result<Self, Error> {
        Ok(Self {
            instance: InstanceId(uuid(message.instance, "instance")?),
            name: message.name,
            kind: number::<pb::ProblemKind, _>(message.kind, "kind")?,
            text: message.text,
        })
    }
}
