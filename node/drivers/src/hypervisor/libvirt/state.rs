//! Reads the state of a libvirt domain.

use quorumfence_machine::{InstanceId, InstanceState};
use virt::connect::Connect;
use virt::domain::{
    Domain as Guest, DomainPausedReason, DomainRunningReason, DomainShutoffReason, DomainState, DomainStateReason,
    DomainStateReasonEnum,
};
use virt::enumutil::Enum;
use virt::error::ErrorNumber;

use super::Failure;

pub(super) fn find(connect: &Connect, instance: InstanceId) -> Result<Option<Guest>, Failure> {
    match connect.lookup_domain_by_uuid_string(&instance.to_string()) {
        Ok(guest) => Ok(Some(guest)),
        Err(error) if error.code() == ErrorNumber::NoDomain.into() => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// Returns whether the domain has a process; false if it has vanished meanwhile.
pub(super) fn runs(guest: &Guest) -> Result<bool, Failure> {
    match guest.is_active() {
        Ok(active) => Ok(active),
        Err(error) if error.code() == ErrorNumber::NoDomain.into() => Ok(false),
        Err(error) => Err(error.into()),
    }
}

/// The state of an instance's process, as a start order sees it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ProcessState {
    /// It has no process.
    Absent,
    /// It has a process that may exit before the instance ever runs, so it must be checked again.
    Unsettled,
    /// It runs, or is paused with its memory in place.
    Settled,
}

pub(super) fn process_state(guest: &Guest) -> Result<ProcessState, Failure> {
    if !runs(guest)? {
        return Ok(ProcessState::Absent);
    }
    match guest.state() {
        Ok((_, reason)) => Ok(ProcessState::of_active(reason)),
        Err(error) if error.code() == ErrorNumber::NoDomain.into() => Ok(ProcessState::Absent),
        Err(error) => Err(error.into()),
    }
}

impl ProcessState {
    /// Classifies the state of a domain that has a process.
    ///
    /// A copy that a live migration brings is paused, or runs on memory that is still elsewhere, until its source lets
    /// go; when the source was fenced first, it vanishes. libvirt does not say on which side of a migration a domain is,
    /// and the outgoing side may vanish just as well. A reason that this driver does not know settles nothing.
    fn of_active(reason: DomainStateReasonEnum) -> Self {
        let Enum::Known(reason) = reason else { return Self::Unsettled };
        match reason {
            DomainStateReason::Paused(Enum::Known(reason)) => match reason {
                DomainPausedReason::Migration
                | DomainPausedReason::PostCopy
                | DomainPausedReason::PostCopyFailed
                | DomainPausedReason::StartingUp
                | DomainPausedReason::ShuttingDown => Self::Unsettled,
                DomainPausedReason::Unknown
                | DomainPausedReason::User
                | DomainPausedReason::Save
                | DomainPausedReason::Dump
                | DomainPausedReason::IOError
                | DomainPausedReason::Watchdog
                | DomainPausedReason::FromSnapshot
                | DomainPausedReason::Snapshot
                | DomainPausedReason::Crashed
                | DomainPausedReason::APIError => Self::Settled,
            },
            DomainStateReason::Running(Enum::Known(
                DomainRunningReason::PostCopy | DomainRunningReason::PostCopyFailed,
            ))
            | DomainStateReason::Paused(Enum::Unknown(_))
            | DomainStateReason::Shutdown(_)
            | DomainStateReason::Shutoff(_) => Self::Unsettled,
            DomainStateReason::Running(_)
            | DomainStateReason::NoState(_)
            | DomainStateReason::Blocked(_)
            | DomainStateReason::Crashed(_)
            | DomainStateReason::PMSuspended(_) => Self::Settled,
        }
    }
}

/// Returns whether a domain is the target of a migration in its post-copy phase. The source is paused then.
pub(super) fn is_in_post_copy(guest: &Guest) -> Result<bool, Failure> {
    let reason = guest.state()?.1;
    // Before libvirt 8.5 a failure pauses the target too.
    Ok(reason == DomainStateReason::Running(DomainRunningReason::PostCopy.into()).into()
        || has_failed_post_copy(reason))
}

/// Returns whether a domain's memory is split between two hosts that have lost each other. It then runs on neither.
pub(super) fn has_failed_post_copy(reason: DomainStateReasonEnum) -> bool {
    reason == DomainStateReason::Paused(DomainPausedReason::PostCopyFailed.into()).into()
        || reason == DomainStateReason::Running(DomainRunningReason::PostCopyFailed.into()).into()
}

/// Returns whether a domain was booted or restored on this host, as opposed to migrated here.
pub(super) fn was_booted(reason: DomainStateReasonEnum) -> bool {
    let here = [DomainRunningReason::Booted, DomainRunningReason::Restored, DomainRunningReason::FromSnapshot];
    here.into_iter().any(|here| reason == DomainStateReason::Running(here.into()).into())
}

/// Returns the state for the inventory.
///
/// A copy that a migration brings is listed, and so is the one that it comes from: one that is not listed could be resumed
/// while the instance is started on a third host.
pub(super) fn state(guest: &Guest) -> Result<InstanceState, Failure> {
    let (state, reason) = guest.state()?;
    let Enum::Known(state) = state else { return Err(Failure::Ambiguous) };
    Ok(match state {
        DomainState::Running
        | DomainState::Blocked
        | DomainState::Paused
        | DomainState::Shutdown
        | DomainState::PMSuspended => match process_state(guest)? {
            ProcessState::Unsettled => InstanceState::Moving,
            // A start that has failed between the two calls must not pass for a run.
            ProcessState::Absent if ProcessState::of_active(reason) == ProcessState::Unsettled => InstanceState::Moving,
            ProcessState::Settled | ProcessState::Absent => InstanceState::Running,
        },
        DomainState::Shutoff => after_shutoff(reason),
        DomainState::Crashed => InstanceState::Crashed,
        DomainState::NoState if runs(guest)? => InstanceState::Running,
        DomainState::NoState => InstanceState::Stopped,
    })
}

/// Only the reasons that are listed here mean that somebody wanted the guest to stop.
fn after_shutoff(reason: DomainStateReasonEnum) -> InstanceState {
    let Enum::Known(DomainStateReason::Shutoff(Enum::Known(reason))) = reason else { return InstanceState::Crashed };
    match reason {
        DomainShutoffReason::Shutdown
        | DomainShutoffReason::Destroyed
        | DomainShutoffReason::Saved
        | DomainShutoffReason::FromSnapshot
        // libvirt says this of every guest that has not run since the daemon started.
        | DomainShutoffReason::Unknown => InstanceState::Stopped,
        DomainShutoffReason::Migrated => InstanceState::Migrated,
        DomainShutoffReason::Crashed | DomainShutoffReason::Failed | DomainShutoffReason::Daemon => InstanceState::Crashed,
    }
}

/// Returns whether a guest has stopped because somebody saved its memory.
pub(super) fn is_saved(reason: DomainStateReasonEnum) -> bool {
    reason == DomainStateReason::Shutoff(DomainShutoffReason::Saved.into()).into()
}

/// Returns whether somebody has suspended a guest, or it has put itself to sleep.
pub(super) fn is_suspended(reason: DomainStateReasonEnum) -> bool {
    let on_purpose = [DomainPausedReason::User, DomainPausedReason::FromSnapshot];
    matches!(reason, Enum::Known(DomainStateReason::PMSuspended(_)))
        || on_purpose.into_iter().any(|why| reason == DomainStateReason::Paused(why.into()).into())
}

#[cfg(test)]
mod tests {
    use virt::domain::{
        DomainPausedReason, DomainRunningReason, DomainShutdownReason, DomainShutoffReason, DomainStateReason,
    };
    use virt::enumutil::Enum;

    use super::{InstanceState, ProcessState, after_shutoff};

    #[test]
    fn a_copy_that_a_migration_brings_is_not_there_yet() {
        let paused = |reason: DomainPausedReason| DomainStateReason::Paused(reason.into());
        let running = |reason: DomainRunningReason| DomainStateReason::Running(reason.into());
        for (reason, process_state) in [
            (paused(DomainPausedReason::Migration), ProcessState::Unsettled),
            (paused(DomainPausedReason::PostCopy), ProcessState::Unsettled),
            (paused(DomainPausedReason::PostCopyFailed), ProcessState::Unsettled),
            (paused(DomainPausedReason::StartingUp), ProcessState::Unsettled),
            (paused(DomainPausedReason::ShuttingDown), ProcessState::Unsettled),
            (paused(DomainPausedReason::User), ProcessState::Settled),
            (paused(DomainPausedReason::IOError), ProcessState::Settled),
            (paused(DomainPausedReason::Unknown), ProcessState::Settled),
            (DomainStateReason::Paused(Enum::Unknown(99)), ProcessState::Unsettled),
            (running(DomainRunningReason::PostCopy), ProcessState::Unsettled),
            (running(DomainRunningReason::PostCopyFailed), ProcessState::Unsettled),
            (running(DomainRunningReason::Booted), ProcessState::Settled),
            (running(DomainRunningReason::Migrated), ProcessState::Settled),
            (DomainStateReason::Running(Enum::Unknown(99)), ProcessState::Settled),
            (DomainStateReason::Shutdown(DomainShutdownReason::User.into()), ProcessState::Unsettled),
            (DomainStateReason::Shutoff(DomainShutoffReason::Destroyed.into()), ProcessState::Unsettled),
        ] {
            assert_eq!(ProcessState::of_active(reason.into()), process_state, "{reason:?}");
        }
        assert_eq!(ProcessState::of_active(Enum::Unknown(99)), ProcessState::Unsettled);
    }

    #[test]
    fn a_guest_that_libvirt_ended_or_that_ended_for_an_unfamiliar_reason_has_crashed() {
        let reasons = [DomainShutoffReason::Destroyed.into(), DomainShutoffReason::Daemon.into(), Enum::Unknown(99)];
        let states = reasons.map(|reason| after_shutoff(DomainStateReason::Shutoff(reason).into()));
        assert_eq!(states, [InstanceState::Stopped, InstanceState::Crashed, InstanceState::Crashed]);
    }
}
