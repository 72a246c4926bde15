//! Records in a guest's desired state what a later look at the state would no longer show.
//!
//! | what happens | it should | its outage |
//! | --- | --- | --- |
//! | It crashes or hangs. | as before | is restarted, unless a brake holds at that moment |
//! | Its owner is admitted in a new boot. | run, if it has autostart | is restarted, if it was to run |
//! | Its definition vanishes. | stay stopped | ends, unless the host has booted without it |
//! | An operator stops it. | stay stopped | ends |
//! | An operator's start succeeds. | run | ends |
//! | An operator's start fails. | as before | is restarted, if it has one |
//!
//! Nothing here starts a guest. The reconciler asks for that.

use super::attempts;
use super::evidence::{cause_after_boot, has_ended_with_shutdown, has_rebooted, record_run};
use crate::desired::{DesiredState, Intent, OutageCause};
use crate::event::Event;
use crate::guest::{GuestAction, RequestResult};
use crate::id::{HostId, InstanceId};
use crate::lifecycle::StopKind;
use crate::monitor::FaultKind;
use crate::outcome::InstanceState;
use crate::state::guest::restarts::Restarts;
use crate::state::guest::{crash, request};
use crate::state::{Cluster, Host, Instance, State};
use crate::token::LogIndex;

/// The restarts of cluster version 7 and later.
pub(in crate::state) struct ByDesiredState;

impl State {
    /// Changes the record of a libvirt guest.
    fn edit_guest(&mut self, id: InstanceId, edit: impl FnOnce(&Self, &Instance, &Host, &mut DesiredState)) {
        self.edit_desired(id, |state, desired| {
            if let Some(guest) = state.instance(&id)
                && let Some(owner) = state.host(&guest.owner)
            {
                edit(state, guest, owner, desired);
            }
        });
    }
}

impl Restarts for ByDesiredState {
    fn is_retried_by_agent(&self, _: &GuestAction) -> bool {
        false
    }

    fn guest_failed(&self, state: &mut State, _: LogIndex, id: InstanceId, kind: FaultKind) -> Option<Event> {
        if kind == FaultKind::IoError {
            // The guest is only paused. An operator repairs its storage and resumes it.
            return None;
        }
        state.edit_guest(id, |state, guest, owner, desired| {
            // Somebody has started a stopped guest, and it has crashed before a report of its run reached the log.
            let was_down = matches!(desired.seen, InstanceState::Stopped | InstanceState::Crashed);
            if was_down && kind == FaultKind::Crashed && !guest.is_requested_to_stop() {
                desired.set_to_run(state, Intent::Started);
                if let Some(facts) = &owner.agent {
                    record_run(state, owner, facts, desired);
                }
            }
            if desired.should_run() && !guest.is_being_evicted() {
                desired.set_outage(state, cause_of_failure(state, guest, owner, desired, kind));
            }
            if kind == FaultKind::Crashed {
                desired.seen = InstanceState::Crashed;
            }
        });
        None
    }

    fn listed_as_stopped(&self, _: &mut Instance) {}

    fn start_deferred(&self, state: &mut State, _: LogIndex, id: InstanceId) -> Option<Event> {
        state.edit_guest(id, |state, guest, owner, desired| {
            // The report of a deferred start can come late. Since then, an operator may have called off the guest's
            // recovery, or the guest may have been elsewhere and come back.
            let has_new_token = owner.agent.as_ref().is_some_and(|facts| guest.token.0 > facts.boot_at);
            let is_overtaken =
                has_new_token && (desired.intent == Intent::StopRequested || guest.tracking.ordered_elsewhere);
            if !desired.should_run() && (is_overtaken || state.is_duplicate(guest)) {
                return;
            }
            desired.set_to_run(state, Intent::Autostart);
            desired.keep_outage(state, OutageCause::Autostart);
            desired.seen = InstanceState::Stopped;
        });
        None
    }

    fn definition_vanished(&self, state: &mut State, id: InstanceId) {
        state.edit_guest(id, |state, guest, owner, desired| {
            if guest.state == InstanceState::Migrated {
                return;
            }
            // Nobody has removed a definition that the host has not had since it booted.
            let is_new_boot = owner.agent.as_ref().is_some_and(|facts| has_rebooted(facts, desired));
            let is_untried = desired.outage.as_ref().is_none_or(|outage| outage.attempts.failing_since.is_none());
            if desired.should_run() && is_new_boot && is_untried && !guest.is_saved() {
                desired.set_outage(state, OutageCause::LostDefinition);
                desired.seen = InstanceState::Stopped;
            } else {
                desired.set_to_stop(state, Intent::Undefined);
            }
        });
    }

    fn boot_ended(&self, state: &mut State, _: LogIndex, id: InstanceId, was_to_run: bool) -> Option<Event> {
        // The cluster starts nothing before it is first armed (S11 in deploy/docs/safety.md).
        let was_armed = state.cluster().is_some_and(Cluster::was_armed);
        state.edit_guest(id, |state, guest, _, desired| {
            let is_autostarted = was_armed && guest.has_autostart() && (was_to_run || !state.is_duplicate(guest));
            if is_autostarted || was_to_run {
                desired.set_to_run(state, if was_to_run { Intent::Started } else { Intent::Autostart });
                desired.set_outage(state, if was_armed { cause_after_boot(guest) } else { OutageCause::NotRecovered });
            } else if desired.should_run() && desired.outage.is_none() {
                // Only a saved guest should run without being down. Whoever was to resume it has ended with that boot.
                desired.set_outage(state, OutageCause::SavedOnLostHost);
            }
            desired.seen = InstanceState::Stopped;
        });
        None
    }

    fn request_answered(&self, state: &mut State, at: LogIndex, host: &HostId, result: &RequestResult) -> Vec<Event> {
        let id = result.instance;
        let Some(action) = request::action_answered_by(state, host, result) else { return Vec::new() };
        let has_failed = !result.failure.is_empty();
        let is_start = action.wants_running() && action != GuestAction::Evict;
        // This needs the request, so it comes before the result closes that.
        let is_repeated = is_start && has_failed && attempts::record_failed_start(state, &action, result);

        let mut events = Vec::from_iter(request::apply_result(state, at, host, result));
        if is_repeated {
            events.clear();
        }
        if action == GuestAction::Evict {
            events.extend(end_eviction(state, at, id, has_failed));
        } else if is_start && !has_failed {
            events.extend(record_start(state, at, id));
        } else if action.is_offline_migration() {
            attempts::record_move(state, host, result);
        }
        events
    }
}

fn cause_of_failure(
    state: &State,
    guest: &Instance,
    owner: &Host,
    desired: &DesiredState,
    kind: FaultKind,
) -> OutageCause {
    if kind == FaultKind::Crashed && state.may_have_left(guest) {
        return OutageCause::LostInMigration;
    }
    let is_shutting_down = owner.announced_stop() == Some(StopKind::Host)
        || owner.agent.as_ref().is_some_and(|facts| has_ended_with_shutdown(owner, facts, desired));
    if is_shutting_down && kind == FaultKind::Crashed {
        // systemd kills the guests that are left.
        return cause_after_boot(guest);
    }
    if owner.admitted_boot().is_none() || !state.is_armed_for(&owner.id) || owner.maintenance.is_some() {
        return OutageCause::NotRestarted;
    }
    if kind == FaultKind::Hung {
        return OutageCause::Hang;
    }
    // The guest may run on the target of its migration, which has not reported yet.
    let is_migrating = guest.migration().is_some_and(|migration| migration.target_ready);
    if is_migrating { OutageCause::Unexplained } else { OutageCause::Crash }
}

/// Records a start that the owner has carried out. The guest may have ended again before the owner listed it.
fn record_start(state: &mut State, at: LogIndex, id: InstanceId) -> Vec<Event> {
    state.edit_guest(id, |state, _, owner, desired| {
        desired.set_to_run(state, Intent::Started);
        desired.outage = None;
        if let Some(facts) = &owner.agent {
            record_run(state, owner, facts, desired);
        }
    });
    // The entry must count as a write of the guest, so that its record is compared with it afterwards.
    let has_crashed = state.instances.get_mut(&id).is_some_and(|guest| guest.state == InstanceState::Crashed);
    if has_crashed { crash::record_failure(state, at, id, FaultKind::Crashed) } else { Vec::new() }
}

/// Recovers a guest that its owner has evicted, or parks it if it is down and cannot be recovered.
fn end_eviction(state: &mut State, at: LogIndex, id: InstanceId, has_failed: bool) -> Option<Event> {
    if !has_failed && let Some(event) = crash::recover_evicted(state, at, id) {
        return Some(event);
    }
    if has_failed && state.instance(&id)?.state == InstanceState::Running {
        return None;
    }
    park(state, id)
}

pub(super) fn park(state: &mut State, id: InstanceId) -> Option<Event> {
    state.edit_guest(id, |state, guest, _, desired| {
        desired.set_outage(state, OutageCause::KeepsCrashing);
        if guest.state != InstanceState::Running {
            desired.seen = InstanceState::Stopped;
        }
    });
    Some(crash::park(state.instances.get_mut(&id)?))
}

/// Records the intent behind a request that the log has accepted.
pub(in crate::state) fn requested(state: &mut State, id: InstanceId, action: &GuestAction) {
    state.edit_guest(id, |state, guest, _, desired| {
        let waits_for_person = desired.outage.is_some() && !desired.awaits_start() && guest.recovery.is_none();
        if action.wants_stopped() {
            desired.set_to_stop(state, Intent::StopRequested);
        } else if *action == GuestAction::Start && desired.seen == InstanceState::Running {
            // The start takes back a stop that has not happened yet. No new run will show that.
            desired.set_to_run(state, Intent::Started);
        } else if *action == GuestAction::Start && state.is_at_rest(guest) && waits_for_person {
            // The person has decided. If this start fails, it is tried again.
            desired.set_outage(state, OutageCause::Restart);
        }
    });
}
