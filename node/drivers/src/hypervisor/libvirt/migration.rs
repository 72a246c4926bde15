//! Outgoing live migration. It is peer-to-peer, so libvirt finishes it or rolls it back even if the agent ends, and pre-copy, so
//! the guest is whole on this host until it runs on the target. The definition and the files here are kept (S11).
//!
//! Invariant: a success means that the agent has watched its own migration take the guest away (rule 90). libvirt does not
//! say where a guest has gone, and somebody may have migrated it elsewhere while the agent was not running.

use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, SystemTime};

use quorumfence_machine::{Doubt, HostId, InstanceId, InstanceState, Migration, Outcome, StateKind};
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};
use virt::connect::Connect;
use virt::domain::{Domain as Guest, MigrateParameters};
use virt::error::ErrorDomain;
use virt::sys;

use super::session::{Call, ConnectionManager, Session};
use super::state::{find, state};
use super::{Failure, Libvirt, host, lock, operations, snapshots};
use crate::hypervisor::guard::GuardFiles;
use crate::hypervisor::needs;
use crate::order::MigrationPlan;

/// Pause between two checks of a migration that is under way.
const POLL: Duration = Duration::from_millis(200);

/// libvirt begins a job within this time of the call.
const JOB_DELAY_MAX: Duration = Duration::from_secs(5);

const TIMED_OUT: &str =
    "it did not finish in time and was aborted; allow more with --migration-timeout, or with --migrate-at-reboot";

impl Libvirt {
    /// Migrates on a thread and a connection of its own, so that no other call waits for it.
    pub(super) async fn migrate(
        &self,
        instance: InstanceId,
        plan: MigrationPlan,
        with_snapshots: bool,
        deadline: Duration,
    ) -> Outcome<()> {
        let Ok(permit) = Arc::clone(&self.migrating).try_acquire_owned() else { return Outcome::Unknown(Doubt::Busy) };
        let (link, remember) =
            (ConnectionManager::new(self.link.uri(), Arc::default()), self.failure_recorder(instance));
        let until = Instant::now() + deadline.min(plan.migration.timeout.into());
        let (sender, receiver) = oneshot::channel();
        let files = self.files.clone();
        let moving_records = Arc::clone(&self.moving_records);
        let started = thread::Builder::new().name("libvirt-migrate".into()).spawn(move || {
            let is_over = || sender.is_closed() || Instant::now() >= until;
            let outcome = link.execute(Call::Change, until, |session| {
                let migrate = || run(session, instance, &plan, files.as_ref(), &is_over);
                match &files {
                    Some(files) if with_snapshots => {
                        with_records(session.connect(), instance, files, &moving_records, migrate)
                    }
                    Some(_) | None => migrate(),
                }
                .inspect_err(remember)
            });
            drop(permit);
            if let Err(outcome) = sender.send(outcome) {
                tracing::info!(%instance, ?outcome, "a migration ended after its request was closed");
            }
        });
        if let Err(error) = started {
            tracing::error!(%error, "cannot start a thread for a migration");
        }
        match timeout(deadline, receiver).await {
            Ok(outcome) => outcome.unwrap_or(Outcome::Unknown(Doubt::Internal)),
            Err(_) => Outcome::Unknown(Doubt::Timeout),
        }
    }
}

/// Has a guest's snapshot records follow a migration, or stay if the guest does.
fn with_records(
    connect: &Connect,
    instance: InstanceId,
    files: &GuardFiles,
    moving_records: &Mutex<()>,
    migrate: impl FnOnce() -> Result<(), Failure>,
) -> Result<(), Failure> {
    let _inventory_keeps_out = lock(moving_records);
    // With a job, either this migration has begun before the agent restarted, or libvirt will refuse it.
    let packed = match still_here(connect, instance)? {
        Some(guest) if !has_job(&guest) => operations::keep_state(connect, &guest)
            .and_then(|()| snapshots::settle(connect, Some(&guest), instance, files))
            .and_then(|()| snapshots::pack(&guest, instance, files)),
        Some(_) | None => Ok(()),
    };
    let migrated = packed.and_then(|()| migrate());
    let settled =
        stayed(connect, instance).and_then(|guest| snapshots::settle(connect, guest.as_ref(), instance, files));
    if let Err(error) = settled {
        tracing::warn!(%instance, %error, "a guest's snapshot records are not settled yet; the next inventory tries again");
    }
    migrated
}

/// Returns the guest, unless a migration has taken it away.
pub(super) fn stayed(connect: &Connect, instance: InstanceId) -> Result<Option<Guest>, Failure> {
    let Some(guest) = find(connect, instance)? else { return Ok(None) };
    Ok((state(&guest)? != InstanceState::Migrated).then_some(guest))
}

fn run(
    session: &Session,
    instance: InstanceId,
    plan: &MigrationPlan,
    files: Option<&GuardFiles>,
    is_over: &impl Fn() -> bool,
) -> Result<(), Failure> {
    let to = &plan.migration.to;
    let Some(guest) = still_here(session.connect(), instance)? else {
        // A transient guest leaves no trace, but only a migration that has begun can have taken it away.
        if plan.has_begun || find(session.connect(), instance)?.is_some() {
            return Err(left_unwatched(to, is_over));
        }
        return Err(Failure::Refused("libvirt does not know it on this host".into()));
    };
    let sent_at = files.and_then(|files| files.noted_sending(instance, to));
    let has_own_job = || job_start(&guest).zip(sent_at).is_some_and(|(job, call)| job.abs_diff(call) <= JOB_DELAY_MAX);
    let mut is_targets_fault = false;
    let reason = if has_own_job() {
        supervise(&guest, is_over, || !has_own_job());
        if still_here(session.connect(), instance)?.is_none() {
            return Ok(());
        }
        "it failed after the agent had restarted; libvirt's log has the reason".into()
    } else if has_job(&guest) {
        "libvirt is running another job for it; see 'virsh domjobinfo'".into()
    } else if is_over() {
        TIMED_OUT.into()
    } else if plan.has_begun {
        // The target's list is about an attempt that has just ended.
        return Err(Failure::Ambiguous);
    } else {
        let Err(failure) = send(session, instance, &guest, plan, files, is_over) else { return Ok(()) };
        is_targets_fault = is_failed_start(&failure);
        failure.to_string()
    };
    let Some(guest) = still_here(session.connect(), instance)? else { return Err(left_unwatched(to, is_over)) };
    Err(Failure::Refused(if state(&guest)? == InstanceState::Moving {
        format!("{reason}. libvirt has left it paused: if it does not run on {to}, use 'virsh resume'")
    } else if is_over() {
        TIMED_OUT.into()
    } else if is_targets_fault {
        return Err(Failure::RefusedByTarget(reason));
    } else {
        reason
    }))
}

/// Waits for the target to report a guest that is gone, and returns the failure that stands if it does not.
fn left_unwatched(to: &HostId, is_over: &impl Fn() -> bool) -> Failure {
    let until = Instant::now() + MigrationPlan::REPORT_TIME;
    while !is_over() && Instant::now() < until {
        thread::sleep(POLL);
    }
    Failure::Refused(format!("it has left its host while the agent was not watching, for {to} or for another host"))
}

/// Recognises the errors of a target that would refuse a cold start too. libvirt does not say which side has failed.
fn is_failed_start(failure: &Failure) -> bool {
    let Failure::Libvirt(error) = failure else { return false };
    let parts =
        [ErrorDomain::Hook, ErrorDomain::Network, ErrorDomain::Nwfilter, ErrorDomain::Secret, ErrorDomain::Security];
    let words =
        ["process exited while connecting to monitor", "unexpectedly closed the monitor", "virtlogd", "virtlockd"];
    // A QEMU that cannot load the guest's memory has started well enough.
    !error.message().contains("load of migration failed")
        && (parts.into_iter().any(|part| error.domain() == part.into())
            || words.iter().any(|sign| error.message().contains(sign)))
}

/// Returns the guest, or `None` if it has left.
fn still_here(connect: &Connect, instance: InstanceId) -> Result<Option<Guest>, Failure> {
    let Some(guest) = find(connect, instance)? else { return Ok(None) };
    match state(&guest)? {
        InstanceState::Running | InstanceState::Moving => Ok(Some(guest)),
        InstanceState::Migrated => Ok(None),
        InstanceState::Stopped | InstanceState::Crashed => Err(Failure::Refused("it is no longer running".into())),
    }
}

fn send(
    session: &Session,
    instance: InstanceId,
    guest: &Guest,
    plan: &MigrationPlan,
    files: Option<&GuardFiles>,
    is_over: &impl Fn() -> bool,
) -> Result<(), Failure> {
    let Migration { to, uri, tls, allow_unsafe, .. } = &plan.migration;
    Migration::check_uri(uri).map_err(Failure::Refused)?;
    let migrate_disks = disks_to_copy(session.connect(), guest, plan)?;
    operations::keep_state(session.before_deadline()?, guest)?;
    let options = [
        (guest.is_persistent()?, sys::VIR_MIGRATE_PERSIST_DEST),
        // With an empty list this flag would copy every disk, the shared ones onto themselves.
        (!migrate_disks.is_empty(), sys::VIR_MIGRATE_NON_SHARED_DISK),
        (*tls, sys::VIR_MIGRATE_TLS),
        (*allow_unsafe, sys::VIR_MIGRATE_UNSAFE),
    ];
    let always = sys::VIR_MIGRATE_LIVE
        | sys::VIR_MIGRATE_PEER2PEER
        | sys::VIR_MIGRATE_AUTO_CONVERGE
        | sys::VIR_MIGRATE_ABORT_ON_ERROR;
    let flags = options.iter().filter(|(is_on, _)| *is_on).fold(always, |flags, (_, flag)| flags | flag);
    // Before the first arm no guard would keep this host from starting the definition that stays here when it boots.
    let autostarts = guest.autostart()?;
    if autostarts {
        operations::take_autostart(session, instance)?;
    }
    let parameters = MigrateParameters { migrate_disks, ..MigrateParameters::default() };
    if let Some(files) = files {
        files.note_sending(instance, to, wall_time());
    }
    let sent = thread::scope(|scope| {
        let call = thread::Builder::new().spawn_scoped(scope, || guest.migrate_to_uri3(Some(uri), parameters, flags));
        let call = call.map_err(|error| Failure::Refused(format!("the agent cannot start a thread: {error}")))?;
        supervise(guest, is_over, || call.is_finished());
        Ok(call.join().map_err(|_| Failure::Ambiguous)??)
    });
    if autostarts && sent.is_err() && state(guest)? == InstanceState::Running {
        operations::set_autostart(guest, true)?;
    }
    sent
}

/// Returns the devices to copy. The plan and the target's check cover only the record, so the live definition must agree.
fn disks_to_copy(connect: &Connect, guest: &Guest, plan: &MigrationPlan) -> Result<Vec<String>, Failure> {
    let live = guest.xml_desc(0)?;
    let host = host::storage(connect, &live)?;
    if let Some(file) = needs::files(&live, &host)?.iter().find(|file| !plan.files.contains(file)) {
        return Err(Failure::Refused(format!(
            "its {file} is not in its persistent definition; detach it, or attach it with --config"
        )));
    }
    let mut devices = needs::copyable_disks(&live, &host)?;
    let disks = plan.copied().filter(|file| file.kind == StateKind::Disk);
    let refusal = |file| {
        Failure::Refused(format!("its local {file} cannot be copied: it is shareable, detached or no image file"))
    };
    disks.map(|file| devices.remove(&file.path).ok_or_else(|| refusal(file))).collect()
}

/// Waits for the end of a migration, and aborts it once its time is over. libvirt's keepalive ends the wait if a daemon hangs.
fn supervise(guest: &Guest, is_over: &impl Fn() -> bool, has_ended: impl Fn() -> bool) {
    while !has_ended() {
        if is_over() {
            abort(guest);
        }
        thread::sleep(POLL);
    }
}

pub(super) fn has_job(guest: &Guest) -> bool {
    job_start(guest).is_some()
}

/// Returns when a guest's job began, by the wall clock, which libvirt uses too.
///
/// `job_stats` would name the kind of job, but virt 0.5 frees its result with the wrong allocator.
fn job_start(guest: &Guest) -> Option<Duration> {
    let job = guest.job_info().ok().filter(|job| job.r#type != sys::VIR_DOMAIN_JOB_NONE.cast_signed())?;
    Some(wall_time().saturating_sub(Duration::from_millis(job.time_elapsed.unwrap_or_default())))
}

fn wall_time() -> Duration {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default()
}

#[expect(unsafe_code, reason = "virt 0.5 does not wrap virDomainAbortJob")]
fn abort(guest: &Guest) {
    // SAFETY: `guest` holds a reference to the domain during the call, and libvirt's handles may be used from any thread.
    if unsafe { sys::virDomainAbortJob(guest.as_ptr()) } < 0 {
        tracing::debug!(error = %virt::error::Error::last_error(), "a migration cannot be aborted at this moment");
    }
}
