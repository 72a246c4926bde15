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

/// A guest that a migration holds up for this long is down. The switch of a live migration takes under a second.
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// libvirt gives the same reason for a guest that it has restored from an image and left paused.
const LONG_PAUSE: &str = "a migration or a restore has kept it paused for more than 30 s; if 'virsh domjobinfo' shows a \
    job, wait or run 'virsh domjobabort', or else run 'virsh resume' once no other host runs it";

const STUCK_POST_COPY: &str = "its post-copy migration has sent no memory for more than 30 s; repair the network between \
    its two hosts";

/// Whether a migration is taking a guest away.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Outgoing {
    /// One is. Its figures are zero if libvirt no longer has the job.
    Leaving(Progress),
    /// The guest runs here, and none is.
    Staying,
    /// libvirt has not said.
    Unknown,
}

/// How far an outgoing migration has come.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Progress {
    pub(super) elapsed: Millis,
    bytes_sent: u64,
}

/// How a migration keeps a guest from running.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Pause {
    /// It runs on neither host. libvirt never ends this if the migration's client has died.
    Switch,
    /// It runs on the target only while its memory follows, of which this many bytes have been sent.
    PostCopy(u64),
}

/// The guests that migrations keep paused, each with the time since which nothing has changed.
///
/// A target is paused for the same reason as a source. It is marked too, and the controllers heed only the guest's owner.
#[derive(Debug, Default)]
pub(super) struct Pauses(BTreeMap<InstanceId, (Pause, Instant)>);

impl Pauses {
    /// Marks a guest that has been held up for too long.
    pub(super) fn mark(&mut self, guest: &Guest, reading: &mut Reading) {
        // A guest without memory has not been read, and may be protected.
        let may_be_protected = reading.domain.ha_enabled || reading.domain.memory_mib == 0;
        let is_moving = may_be_protected && reading.domain.state == InstanceState::Moving;
        let reason = if is_moving { paused_reason(guest).map_err(drop) } else { Ok(None) };
        if let Some(stall) = self.stall(reading.domain.instance, reason, reading.outgoing, Instant::now()) {
            *reading.domain.details.stall = stall.into();
        }
    }

    /// If libvirt has not given the `reason`, what was last seen still holds.
    fn stall(
        &mut self,
        id: InstanceId,
        reason: Result<Option<DomainPausedReason>, ()>,
        outgoing: Outgoing,
        now: Instant,
    ) -> Option<&'static str> {
        let known = self.0.remove(&id);
        let last = known.map(|(pause, _)| pause);
        let pause = match (reason, outgoing) {
            (Err(()), _) => last?,
            (Ok(Some(DomainPausedReason::Migration)), _) => Pause::Switch,
            (Ok(Some(DomainPausedReason::PostCopy)), Outgoing::Leaving(job)) => Pause::PostCopy(job.bytes_sent),
            (Ok(Some(DomainPausedReason::PostCopy)), _) => {
                last.filter(|last| *last != Pause::Switch).unwrap_or(Pause::PostCopy(0))
            }
            (Ok(_), _) => return None,
        };
        let since = known.filter(|_| last == Some(pause)).map_or(now, |(_, since)| since);
        self.0.insert(id, (pause, since));
        (now - since >= PAUSE_MAX).then_some(if pause == Pause::Switch { LONG_PAUSE } else { STUCK_POST_COPY })
    }

    /// Forgets the guests that libvirt no longer lists.
    pub(super) fn retain(&mut self, is_listed: impl Fn(&InstanceId) -> bool) {
        self.0.retain(|id, _| is_listed(id));
    }
}

/// Returns why a guest is paused, if it is.
fn paused_reason(guest: &Guest) -> Result<Option<DomainPausedReason>, Error> {
    let (_, Enum::Known(DomainStateReason::Paused(Enum::Known(reason)))) = guest.state()? else { return Ok(None) };
    Ok(Some(reason))
}

/// Asks libvirt about a guest. Like any job, this may wait for the guest's lock.
pub(super) fn read(guest: &Guest, state: InstanceState) -> Outgoing {
    let by_job =
        |without_job| progress(guest).map_or(Outgoing::Unknown, |job| job.map_or(without_job, Outgoing::Leaving));
    if state == InstanceState::Running {
        return by_job(Outgoing::Staying);
    }
    match paused_reason(guest) {
        Ok(Some(DomainPausedReason::PostCopy | DomainPausedReason::PostCopyFailed)) => {
            Outgoing::Leaving(progress(guest).ok().flatten().unwrap_or_default())
        }
        // The target answers with an error. A source whose client has gone has no job, and does not know the result.
        Ok(Some(DomainPausedReason::Migration)) => by_job(Outgoing::Leaving(Progress::default())),
        Ok(_) | Err(_) => Outgoing::Unknown,
    }
}

/// Returns how far a guest's job has come, if that job is a migration to another host.
#[expect(unsafe_code, reason = "`job_stats` of virt 0.5 frees its result with the wrong allocator")]
fn progress(guest: &Guest) -> Result<Option<Progress>, Error> {
    let mut kind: c_int = 0;
    let mut parameters = ptr::null_mut();
    let mut count: c_int = 0;
    let mut operation: c_int = 0;
    let mut elapsed: c_ulonglong = 0;
    let mut bytes_sent: c_ulonglong = 0;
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
            sys::virTypedParamsGetULLong(
                parameters,
                count,
                sys::VIR_DOMAIN_JOB_DATA_PROCESSED.as_ptr(),
                &raw mut bytes_sent,
            );
        }
        sys::virTypedParamsFree(parameters, count);
    }
    let is_migration = operation.cast_unsigned() == sys::VIR_DOMAIN_JOB_OPERATION_MIGRATION_OUT;
    Ok(is_migration.then_some(Progress { elapsed: Millis(elapsed), bytes_sent }))
}

#[cfg(test)]
mod tests {
    use super::DomainPausedReason::{Migration, PostCopy};
    use super::{Duration, InstanceId, Instant, LONG_PAUSE, Outgoing, Pauses, Progress, STUCK_POST_COPY};

    const DB: InstanceId = InstanceId([1; 16]);

    #[test]
    fn a_pause_counts_while_libvirt_does_not_answer_and_until_the_guest_runs() {
        let mut pauses = Pauses::default();
        let began = Instant::now();
        let mut at =
            |seconds, reason| pauses.stall(DB, reason, Outgoing::Unknown, began + Duration::from_secs(seconds));
        assert_eq!(at(0, Ok(Some(Migration))), None);
        assert_eq!(at(10, Err(())), None);
        assert_eq!(at(30, Ok(Some(Migration))), Some(LONG_PAUSE));
        assert_eq!(at(40, Err(())), Some(LONG_PAUSE));
        assert_eq!(at(50, Ok(None)), None);
        assert_eq!(at(90, Err(())), None);
    }

    #[test]
    fn post_copy_may_take_any_time_as_long_as_memory_is_sent() {
        let mut pauses = Pauses::default();
        let began = Instant::now();
        let mut at = |seconds, job| pauses.stall(DB, Ok(Some(PostCopy)), job, began + Duration::from_secs(seconds));
        let sent = |bytes_sent| Outgoing::Leaving(Progress { bytes_sent, ..Progress::default() });
        assert_eq!(at(0, sent(1)), None);
        assert_eq!(at(40, sent(2)), None);
        assert_eq!(at(60, Outgoing::Unknown), None);
        assert_eq!(at(70, sent(2)), Some(STUCK_POST_COPY));
        assert_eq!(at(80, sent(3)), None);
    }
}
