//! The reconciler: the next step of each guest that should run and does not (L6 in deploy/docs/safety.md).
//!
//! It goes by the state alone, and looks only at guests that have an outage. The first line that applies gives the step:
//!
//! | the guest | next step |
//! | --- | --- |
//! | is in recovery | `policy/recovery.rs` finds it a host. |
//! | has a process that does not work, or has ended in a way that is left to a person | A person decides. |
//! | is held by its owner's absence, an open request, a brake or a start order | It waits for that. |
//! | has just crashed or hung | It is restarted after a backoff, evicted, or parked. |
//! | keeps failing to start, while a target has said yes throughout | Its owner gives it up. |
//! | otherwise | It is started on its owner, after a pause if the last start has failed. |
//!
//! Beside that, each outage becomes an incident, at once or after a grace.
//!
//! Invariant: the reconciler only asks. `state/desired/steps.rs` checks each step again.

pub(crate) mod servers;

pub use self::servers::ServerStanding;
use super::drain::{DrainStep, plan_move};
use super::report::Decision;
use crate::command::Change;
use crate::desired::{GuestOutage, OutageCause, ReconcileStep};
use crate::id::{HostId, InstanceId};
use crate::state::desired::{CrashRemedy, StartHold, retry_pause};
use crate::state::{Host, Instance, State};
use crate::time::{ClusterTime, Millis};

/// The most steps that one log entry carries. Further guests follow in the next decision.
const STEPS_MAX: usize = 256;
/// An owner gives a guest up within this time of a failed start. Later, it may be able to start the guest again.
const FAILURE_LIFE: Millis = Millis(10_000);
/// An outage that the cluster or a migration is expected to end becomes an incident after this time.
const START_GRACE: Millis = Millis(120_000);
/// Any other outage does after this time, which outlasts a restart of an agent or a link.
const REPORT_GRACE: Millis = Millis(15_000);

/// What happens next to a guest that has an outage.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum NextStep {
    Recover,
    Person,
    Wait(StartHold),
    Start(ClusterTime),
    Evict,
    Park,
}

/// Proposes the steps that are due, as one change.
pub(crate) fn decide(
    state: &State,
    healthy: &dyn Fn(&Host) -> bool,
    standing: &dyn Fn(InstanceId) -> ServerStanding,
    clock: ClusterTime,
    decision: &mut Decision,
) {
    let mut steps = Vec::new();
    // One move at a time, so that no two count on the same room.
    let mut has_move = false;
    for desired in state.unmet_desired_states() {
        let id = desired.instance;
        let Some(outage) = &desired.outage else { continue };
        if steps.len() >= STEPS_MAX {
            break;
        }
        if desired.is_server {
            steps.extend(servers::due_step(state, desired, outage, standing(id), clock).map(|step| (id, step)));
            continue;
        }
        let Some(guest) = state.instance(&id).filter(|guest| guest.ha_enabled) else { continue };
        let next = next_step(state, guest, outage, clock);
        if state.incident_of_guest(id).is_none() && clock.since(outage.noticed) >= report_grace(outage, &next) {
            steps.push((id, ReconcileStep::Report));
        }
        let step = match next {
            NextStep::Evict => ReconcileStep::Evict,
            NextStep::Park => ReconcileStep::Park,
            NextStep::Start(_) if has_move && is_due_to_leave(state, guest, outage, clock) => continue,
            NextStep::Start(at) => match target_to_give_up_to(state, guest, outage, healthy, clock) {
                Some(target) => ReconcileStep::GiveUp(target),
                None if at <= clock => ReconcileStep::Start,
                None => continue,
            },
            NextStep::Recover | NextStep::Person | NextStep::Wait(_) => continue,
        };
        has_move |= matches!(step, ReconcileStep::GiveUp(_));
        steps.push((id, step));
    }
    if !steps.is_empty() {
        decision.propose(Change::Reconcile(steps));
    }
}

/// Returns the next step of a libvirt guest. A start may give way to a move when its time has come.
pub(crate) fn next_step(state: &State, guest: &Instance, outage: &GuestOutage, clock: ClusterTime) -> NextStep {
    if guest.recovery.is_some() {
        return NextStep::Recover;
    }
    if !outage.cause.is_restarted() {
        return NextStep::Person;
    }
    if let Some(hold) = state.start_hold(guest, outage.cause, clock) {
        return NextStep::Wait(hold);
    }
    if !outage.is_new_failure() {
        return NextStep::Start(time_of_next_start(outage));
    }
    match state.crash_remedy(guest, outage.cause, clock) {
        CrashRemedy::Restart(backoff) => NextStep::Start(outage.noticed.after(backoff)),
        CrashRemedy::Evict => NextStep::Evict,
        CrashRemedy::Park => NextStep::Park,
    }
}

fn time_of_next_start(outage: &GuestOutage) -> ClusterTime {
    let attempts = &outage.attempts;
    if attempts.asked == 0 && attempts.failing_since.is_none() {
        return outage.noticed;
    }
    // The host may have been repaired.
    let failing_since = attempts.failing_since.filter(|_| !attempts.has_host_changed);
    let next = attempts.last.after(retry_pause(attempts.last.since(failing_since.unwrap_or(attempts.last))));
    // The owner gets a last attempt when a target's wait is over.
    match attempts.end_of_wait() {
        Some(end) if end > attempts.last => next.min(end),
        Some(_) | None => next,
    }
}

fn report_grace(outage: &GuestOutage, next: &NextStep) -> Millis {
    if outage.attempts.failing_since.is_some() {
        return Millis::ZERO;
    }
    match next {
        NextStep::Person if matches!(outage.cause, OutageCause::MigratedAway | OutageCause::Unconfirmed) => START_GRACE,
        NextStep::Person | NextStep::Wait(StartHold::Disarmed | StartHold::Maintenance) => REPORT_GRACE,
        NextStep::Recover | NextStep::Wait(_) | NextStep::Start(_) | NextStep::Evict | NextStep::Park => START_GRACE,
    }
}

fn is_due_to_leave(state: &State, guest: &Instance, outage: &GuestOutage, clock: ClusterTime) -> bool {
    let attempts = &outage.attempts;
    let has_just_failed = clock.since(attempts.last) < FAILURE_LIFE && !attempts.has_host_changed;
    has_just_failed && attempts.proven_targets().next().is_some() && state.why_owner_keeps(guest, outage).is_none()
}

/// Returns the host to which a guest's owner is to give it up now.
fn target_to_give_up_to(
    state: &State,
    guest: &Instance,
    outage: &GuestOutage,
    healthy: &dyn Fn(&Host) -> bool,
    clock: ClusterTime,
) -> Option<HostId> {
    if !is_due_to_leave(state, guest, outage, clock) {
        return None;
    }
    let excluded = |target: &HostId| {
        let is_proven = outage.attempts.proven_targets().any(|proven| proven == target);
        if is_proven && state.host(target).is_some_and(healthy) { None } else { Some("has not said yes throughout") }
    };
    let Ok(DrainStep::Move { to, .. }) = plan_move(state, guest, excluded) else { return None };
    Some(to)
}

impl State {
    /// Returns whether the reconciler may have to choose a target.
    pub(super) fn may_give_up_a_guest(&self) -> bool {
        let mut outages = self.unmet_desired_states().filter_map(|desired| desired.outage.as_ref());
        outages.any(|outage| outage.attempts.proven_targets().next().is_some())
    }
}
