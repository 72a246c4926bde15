//! Fence attempt: obtains a permit, powers off every device of the level, and commits the result.
//!
//! ```text
//! not_before ─▶ t0 ─▶ PermitGrant (committed) ─▶ ensure_off on all devices ─▶ FenceResult
//!               └── the permit lives from here ──── last order ──── margin ──┤
//! ```
//!
//! The permit's life counts from before it was requested, so it expires here before it does on the cluster's clock. A
//! leader also stops when it loses leadership, and an assigned voter when it learns that its assignment has ended.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use quorumfence_drivers::fencing::sequence::{self, Expected, OffOrder, ensure_off};
use quorumfence_machine::{
    Actor, Change, Device, Event, FenceWork, LogIndex, Millis, OffSeen, Outcome, RECONNECT_TIME, Refusal, Reply,
    Settings,
};
use quorumfence_raft::{Clock, Failpoint, Runtime};

use super::assignment::ExecutorRole;
use super::{assignment, log};
use crate::controller::{Shared, TimelineKind};
use crate::environment::{Devices, Environment};

/// Answers of a device that the whole sequence may take: identity and power, off, and both again in the second session.
pub(super) const ANSWERS_MAX: u32 = 4;
/// A device that takes longer to report its power may have been unreachable when the attempt began.
const ANSWER_PROMPT: Millis = Millis(1000);

/// Permission to act, timed on this controller's clock.
#[derive(Debug, Clone, Copy)]
struct Permit {
    at: LogIndex,
    until: Millis,
    read_only: bool,
}

/// Carries out one attempt. Ends early, and changes nothing, when the permit is not granted.
pub(crate) async fn run<E: Environment>(shared: Arc<Shared<E>>, role: ExecutorRole, work: FenceWork) {
    assignment::wait(&shared, role, &work).await;
    let settings = shared.replica.read(|state| state.settings());
    E::pass(Failpoint::FenceBeforePermit).await;
    let Some(permit) = ask_permit(&shared, &work, &settings).await else { return };
    E::pass(Failpoint::FenceAfterPermit).await;
    let outcomes =
        join_all(work.devices.iter().map(|device| switch_off(&shared, role, &work, device, permit, &settings)));
    let outcomes = outcomes.await;
    tracing::info!(host = %work.host, token = %work.token, level = work.level, attempt = work.attempt, ?outcomes, "fencing devices answered");
    E::pass(Failpoint::FenceBeforeResult).await;
    let result = Change::FenceResult { token: work.token, permit: permit.at, outcomes };
    log::report_result(&shared, result).await;
}

async fn ask_permit<E: Environment>(shared: &Shared<E>, work: &FenceWork, settings: &Settings) -> Option<Permit> {
    let executor = shared.replica.id();
    let asked = shared.clock.now();
    let life = settings.permit_life;
    let grant = Change::PermitGrant { token: work.token, executor, level: work.level, life };
    match shared.replica.propose(Actor::Controller(executor), None, grant).await {
        // An order at the last moment still has its answer's deadline inside the permit.
        Ok((at, reply @ (Reply::Permit(_) | Reply::ReadPermit(_)))) => Some(Permit {
            at,
            until: asked + (life - settings.device_deadline),
            read_only: reply == Reply::ReadPermit(at),
        }),
        Ok((at, reply @ (Reply::Done | Reply::Controller(_) | Reply::Fence(_)))) => {
            tracing::error!(host = %work.host, token = %work.token, %at, ?reply, "unexpected reply to a permit request");
            None
        }
        Err(error) => {
            tracing::warn!(host = %work.host, token = %work.token, %error, "no permit was obtained, so this attempt sends nothing");
            None
        }
    }
}

async fn switch_off<E: Environment>(
    shared: &Shared<E>,
    role: ExecutorRole,
    work: &FenceWork,
    device: &Device,
    permit: Permit,
    settings: &Settings,
) -> Outcome<OffSeen> {
    let driver = match shared.devices.device(&work.host, device) {
        Outcome::Observed(driver) => driver,
        Outcome::Refused(refusal) => return Outcome::Refused(refusal),
        Outcome::Unknown(doubt) => return Outcome::Unknown(doubt),
    };
    let leadership = shared.replica.leadership();
    let holds_role = || match role {
        ExecutorRole::Leader(term) => leadership.borrow().lead_term == Some(term),
        ExecutorRole::Assignee { .. } => true,
    };
    let begun = shared.clock.now();
    let is_automatic = shared
        .replica
        .read(|state| state.protects_hosts() && state.host(&work.host).is_some_and(|host| host.life.order.is_none()));
    let has_failed = || work.attempt > 1 || shared.clock.now() - begun > ANSWER_PROMPT;
    let read_on = AtomicBool::new(false);
    let is_permitted = || async {
        E::pass(Failpoint::FenceBeforePermitCheck).await;
        let waits = !read_on.swap(true, Ordering::Relaxed) && is_automatic && has_failed();
        let is_wanted = !permit.read_only && !waits && shared.replica.read(|state| state.may_power_off(work.token));
        is_wanted && holds_role() && shared.clock.now() < permit.until
    };
    let sequence = || async {
        let answer = Duration::from(settings.device_deadline);
        let deadline = Duration::from(permit.until - shared.clock.now()).min(answer * ANSWERS_MAX);
        if deadline.is_zero() {
            return Outcome::Refused(Refusal::PermitEnded);
        }
        let order = OffOrder { expected: Expected::of(device.identity, work.identity), deadline, answer };
        let progress = |step, _| shared.note(&work.host, Some(work.token), kind(shared, work, device, step));
        ensure_off(&driver, order, &is_permitted, progress).await
    };
    let mut seen = sequence().await;
    if seen == Outcome::Refused(Refusal::PermitEnded) && read_on.load(Ordering::Relaxed) {
        if permit.read_only {
            return Outcome::Observed(OffSeen { reads: 0, sessions: 0, ordered: false });
        }
        if is_automatic {
            // A device that answers only now may share a switch with its host, whose agent is then about to reconnect.
            let left = permit.until - shared.clock.now();
            E::Runtime::sleep(RECONNECT_TIME.min(Millis(left.0 / 2)).into()).await;
            seen = sequence().await;
        }
    }
    // The sequence returns a proof only after off was read in each of two sessions.
    seen.map(|proof| OffSeen { reads: 2, sessions: 2, ordered: proof.ordered })
}

fn kind<E: Environment>(
    shared: &Shared<E>,
    work: &FenceWork,
    device: &Device,
    step: sequence::OffStep,
) -> TimelineKind {
    let device = device.address.clone();
    match step {
        sequence::OffStep::OffSent => {
            let lost = shared.timeline.committed_at(&work.host, |event| matches!(event, Event::HostLost { .. }));
            let since_lost = lost.map(|lost| shared.clock.now() - lost);
            TimelineKind::OffSent { device, since_lost }
        }
        sequence::OffStep::OffAccepted => TimelineKind::OffAccepted { device },
        sequence::OffStep::OffRead => TimelineKind::OffRead { device },
        sequence::OffStep::OffConfirmed => TimelineKind::OffConfirmed { device },
    }
}
