//! Finds the guests that a migration is taking away, whoever has begun it. libvirt calls no hook on the source.

use std::collections::BTreeMap;
use std::ffi::{c_int, c_ulonglong};
use std::ptr;
use std::time::{Duration, Instant};

use quorumfence_machine::{InstanceId, InstanceState, Millis};
use virt::domain::{Domain as Guest, DomainPausedReason, DomainStateReason};
use virt::enumutil::Enum;
use virt::error::Error;
use virt::sys;

use super::inventory::Reading;

/// A guest that a migration keeps paused for this long is down. The switch of a live migration takes under a second.
const PAUSE_MAX: Duration = Duration::from_secs(30);

const LONG_PAUSE: &str = "a migration has kept it paused for more than 30 s; if 'virsh domjobinfo' shows no job and no \
    other host runs it, continue with 'virsh resume'";

/// Whether a migration is taking a guest away.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Outgoing {
    /// One has been at it for this long. The time is zero once the guest may run on the target.
    Leaving(Millis),
    /// The guest runs here, and none is.
    Staying,
    /// libvirt has not said.
    Unknown,
}

/// The guests that outgoing migrations keep paused, each with the time at which that was first seen.
///
/// libvirt never ends such a pause if the migration's client has died, because the target may run the guest.
#[derive(Debug, Default)]
pub(super) struct Pauses(BTreeMap<InstanceId, Instant>);

impl Pauses {
    /// Marks a guest that has been paused for too long. `has_run` says that it was running in its last reading.
    pub(super) fn mark(&mut self, guest: &Guest, reading: &mut Reading, has_run: bool) {
        let id = reading.domain.instance;
        let for_migration = DomainStateReason::Paused(DomainPausedReason::Migration.into()).into();
        let is_paused = reading.domain.state == InstanceState::Moving
            && guest.state().is_ok_and(|(_, reason)| reason == for_migration);
        // A target is paused for the same reason.
        let is_source = has_run || matches!(reading.outgoing, Outgoing::Leaving(_)) || self.0.contains_key(&id);
        if !is_paused || !is_source {
            self.0.remove(&id);
        } else if self.0.entry(id).or_insert_with(Instant::now).elapsed() >= PAUSE_MAX {
            *reading.domain.details.stall = LONG_PAUSE.into();
        }
    }

    /// Forgets the guests that libvirt no longer lists.
    pub(super) fn retain(&mut self, is_listed: impl Fn(&InstanceId) -> bool) {
        self.0.retain(|id, _| is_listed(id));
    }
}

/// Asks libvirt about a guest. Like any job, this may wait for the guest's lock.
pub(super) fn read(guest: &Guest, state: InstanceState) -> Outgoing {
    let by_job =
        |without_job| migration_time(guest).map_or(Outgoing::Unknown, |job| job.map_or(without_job, Outgoing::Leaving));
    if state == InstanceState::Running {
        return by_job(Outgoing::Staying);
    }
    let Ok((_, Enum::Known(DomainStateReason::Paused(Enum::Known(reason))))) = guest.state() else {
        return Outgoing::Unknown;
    };
    if matches!(reason, DomainPausedReason::PostCopy | DomainPausedReason::PostCopyFailed) {
        Outgoing::Leaving(Millis::ZERO)
    } else if reason == DomainPausedReason::Migration {
        // The target answers with an error. A source whose client has gone has no job, and does not know the result.
        by_job(Outgoing::Leaving(Millis::ZERO))
    } else {
        Outgoing::Unknown
    }
}

/// Returns for how long a guest's job has run, if that job is a migration to another host.
#[expect(unsafe_code, reason = "`job_stats` of virt 0.5 frees its result with the wrong allocator")]
fn migration_time(guest: &Guest) -> Result<Option<Millis>, Error> {
    let mut kind: c_int = 0;
    let mut parameters = ptr::null_mut();
    let mut count: c_int = 0;
    let mut operation: c_int = 0;
    let mut elapsed: c_ulonglong = 0;
    // SAFETY: `guest` holds a reference to the domain during the calls. On success libvirt has allocated `count`
    // parameters, or none, and they are freed once, by libvirt.
    unsafe {
        if sys::virDomainGetJobStats(guest.as_ptr(), &raw mut kind, &raw mut parameters, &raw mut count, 0) != 0 {
            return Err(Error::last_error());
        }
        if count > 0 {
            sys::virTypedParamsGetInt(parameters, count, sys::VIR_DOMAIN_JOB_OPERATION.as_ptr(), &raw mut operation);
            sys::virTypedParamsGetULLong(
                parameters,
                count,
                sys::VIR_DOMAIN_JOB_TIME_ELAPSED.as_ptr(),
                &raw mut elapsed,
            );
        }
        sys::virTypedParamsFree(parameters, count);
    }
    Ok((operation.cast_unsigned() == sys::VIR_DOMAIN_JOB_OPERATION_MIGRATION_OUT).then_some(Millis(elapsed)))
}
