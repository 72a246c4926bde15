//! Failed starts of a guest on its owner, and the hosts that could take it meanwhile (rule 74 in deploy/docs/safety.md).
//!
//! An owner gives a guest up only if a start has failed after one target had said yes for [`GIVE_UP_AFTER`]. Storage
//! that returns to one host after another therefore moves nothing: the owner has it back before that time is over.

use super::Group;
use crate::desired::{GuestOutage, OutageCause, StartAttempts};
use crate::guest::{GuestAction, HostDetails, RequestResult, StartChecks, is_lock_conflict};
use crate::id::{HostId, InstanceId};
use crate::outcome::InstanceState;
use crate::state::guest::targets::remember_refusal;
use crate::state::reaction::says_yes;
use crate::state::{AgentFacts, Host, Instance, State};
use crate::time::{ClusterTime, Millis};

/// It outlasts a slow mount at boot, and the time in which storage returns to all hosts.
pub(crate) const GIVE_UP_AFTER: Millis = Millis(90_000);
const RETRY_PAUSE_MIN: Millis = Millis(5000);
const RETRY_PAUSE_MAX: Millis = Millis(180_000);
/// A retry that its owner has not answered within this time may hang.
const ANSWER_TIME: Millis = Millis(10_000);
/// Most targets that a record follows.
const TARGETS_MAX: usize = 8;

/// Returns the pause before the next attempt, when attempts have been failing for some time.
pub(crate) fn retry_pause(failing_for: Millis) -> Millis {
    Millis(failing_for.0 / 2).clamp(RETRY_PAUSE_MIN, RETRY_PAUSE_MAX)
}

impl State {
    /// Returns whether a guest's starts keep failing, and the last one was asked for or failed a moment ago.
    pub(in crate::state) fn is_just_retried(&self, guest: &Instance) -> bool {
        let Some(GuestOutage { attempts, .. }) = self.outage_of(guest.id) else { return false };
        attempts.failing_since.is_some() && self.clock().since(attempts.last) < ANSWER_TIME
    }
}

impl StartAttempts {
    /// Returns the targets that had said yes for the whole wait when the last start failed.
    pub(crate) fn proven_targets(&self) -> impl Iterator<Item = &HostId> {
        let proven = self.targets.iter().filter(|(_, since)| self.last.since(**since) >= GIVE_UP_AFTER);
        proven.map(|(target, _)| target)
    }

    /// Returns when the wait ends for the target that has said yes longest.
    pub(crate) fn end_of_wait(&self) -> Option<ClusterTime> {
        self.targets.values().min().map(|since| since.after(GIVE_UP_AFTER))
    }

    fn follow_target(&mut self, state: &State, guest: &Instance, target: &Host) {
        if !says_yes(state, target, guest) {
            self.targets.remove(&target.id);
        } else if self.targets.len() < TARGETS_MAX {
            self.targets.entry(target.id.clone()).or_insert(state.clock());
        }
    }
}

/// Records the failure of a start that is still requested. Returns whether it only repeats an earlier failure.
pub(super) fn record_failed_start(state: &mut State, action: &GuestAction, result: &RequestResult) -> bool {
    let id = result.instance;
    let Some(guest) = state.instance(&id).filter(|guest| state.awaits_start(guest)) else { return false };
    let is_blocked = is_lock_conflict(&result.failure) || state.start_conflict(guest).is_some();
    let has_failed_before = state.outage_of(id).is_some_and(|outage| outage.attempts.failing_since.is_some());
    // The guest must not be sent back to this host for its yes alone.
    if !is_blocked && guest.state != InstanceState::Running {
        remember_refusal(state, id, &guest.owner.clone(), &result.failure);
    }

    state.edit_outage(id, |state, outage| {
        let Some(guest) = state.instance(&id) else { return };
        let attempts = &mut outage.attempts;
        attempts.last = state.clock();
        attempts.failing_since.get_or_insert(state.clock());
        attempts.is_blocked = is_blocked;
        attempts.targets.retain(|target, _| !is_blocked && state.host(target).is_some());
        if !is_blocked {
            for target in state.hosts() {
                attempts.follow_target(state, guest, target);
            }
        }
    });
    has_failed_before && *action != GuestAction::Start
}

/// Records an answer about the offline migration of a guest that is down.
pub(super) fn record_move(state: &mut State, sender: &HostId, result: &RequestResult) {
    let Some(guest) = state.instance(&result.instance) else { return };
    let has_moved = result.failure.is_empty() && guest.owner == *sender && guest.migration().is_none();
    state.edit_outage(result.instance, |_, outage| {
        if has_moved {
            restart_on_new_owner(outage);
        } else if !result.failure.is_empty() {
            // The next attempt to move it needs a new wait.
            outage.attempts.targets.clear();
        }
    });
}

fn restart_on_new_owner(outage: &mut GuestOutage) {
    outage.moves += 1;
    outage.attempts = StartAttempts::default();
    // The start there is no further restart after a crash.
    if matches!(outage.cause, OutageCause::Crash | OutageCause::Hang) {
        outage.cause = OutageCause::Restart;
    }
}

/// Takes a host's new report for the guests whose starts fail. The host may be their owner, or a target.
pub(in crate::state) fn host_reported(state: &mut State, name: &HostId, before: Option<&AgentFacts>) {
    let failing = Vec::from_iter(state.desired.group(&Group::Failing).map(|desired| desired.instance));
    if failing.is_empty() {
        return;
    }
    let has_changed = state.host(name).and_then(|host| host.agent.as_ref()).zip(before).is_some_and(offers_differ);
    for id in failing {
        follow_report(state, id, name, has_changed);
    }
}

fn follow_report(state: &mut State, id: InstanceId, name: &HostId, has_changed: bool) {
    state.edit_outage(id, |state, outage| {
        let Some((guest, host)) = state.instance(&id).zip(state.host(name)) else { return };
        if guest.owner == *name {
            outage.attempts.has_host_changed |= has_changed;
        } else if !outage.attempts.is_blocked {
            outage.attempts.follow_target(state, guest, host);
        }
    });
}

/// Returns whether two reports of a host differ in what a start needs.
fn offers_differ((now, before): (&AgentFacts, &AgentFacts)) -> bool {
    let Some((now, before)) = now.details.as_ref().zip(before.details.as_ref()) else { return false };
    let statuses = |details: &HostDetails| {
        Vec::from_iter(details.storage.iter().flat_map(|report| report.stores.values().map(|reading| reading.status)))
    };
    let libvirt_run = |details: &HostDetails| {
        details.start_checks.as_ref().map(|checks| StartChecks::without_subscription(checks.libvirt_run))
    };
    now.offers != before.offers || statuses(now) != statuses(before) || libvirt_run(now) != libvirt_run(before)
}
