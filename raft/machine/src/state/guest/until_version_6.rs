//! How cluster versions 4 to 6 restart libvirt guests. It must not change: `tests/journal/pinned.rs` replays their logs.
//!
//! These versions have no desired state. The entry that brings the news of a crash or a boot also requests the start, and
//! only that open request says that a guest is to run. An agent repeats a start after a boot until it works. Any other
//! failed start counts as a crash, or ends the request.

use super::crash::{
    backoff, can_evict, crashes_in_window, may_restart_on, park, record_failure, recover_evicted, restarts_max,
};
use super::request;
use super::restarts::Restarts;
use crate::event::Event;
use crate::guest::{Crashes, GuestAction, GuestEvent, RequestResult};
use crate::id::{HostId, InstanceId};
use crate::monitor::FaultKind;
use crate::outcome::InstanceState;
use crate::state::{Cluster, Instance, State};
use crate::token::LogIndex;

pub(super) struct ByEvents;

impl Restarts for ByEvents {
    fn is_retried_by_agent(&self, action: &GuestAction) -> bool {
        action.is_automatic()
    }

    fn guest_failed(&self, state: &mut State, at: LogIndex, id: InstanceId, kind: FaultKind) -> Option<Event> {
        request_remedy(state, at, id, kind)
    }

    fn listed_as_stopped(&self, guest: &mut Instance) {
        // A guest that somebody has stopped stays down. A reset or an eviction remains open, because the agent itself
        // stops the guest for those.
        guest.tracking.requests.retain(|request| !matches!(request.action, GuestAction::AfterCrash(_)));
        guest.tracking.crashes.is_parked = false;
    }

    fn start_deferred(&self, state: &mut State, at: LogIndex, id: InstanceId) -> Option<Event> {
        let guest = state.instances.get_mut(&id)?;
        if guest.has_open_request(&GuestAction::Autostart) {
            return None;
        }
        Some(guest.open_request(at, GuestAction::Autostart))
    }

    fn definition_vanished(&self, _: &mut State, _: InstanceId) {}

    fn boot_ended(&self, state: &mut State, at: LogIndex, id: InstanceId, was_to_run: bool) -> Option<Event> {
        let was_armed = state.cluster().is_some_and(Cluster::was_armed);
        let guest = state.instances.get_mut(&id).filter(|guest| was_armed && guest.ha_enabled)?;
        if guest.has_autostart() {
            Some(guest.open_request(at, GuestAction::Autostart))
        } else if was_to_run {
            Some(guest.open_request(at, GuestAction::Restart))
        } else {
            None
        }
    }

    fn request_answered(&self, state: &mut State, at: LogIndex, host: &HostId, result: &RequestResult) -> Vec<Event> {
        // The action is read first, because applying the result may remove the request.
        let Some(action) = request::action_answered_by(state, host, result) else { return Vec::new() };
        if self.is_retried_by_agent(&action) && !result.failure.is_empty() {
            return Vec::from_iter(keep_open(state, result));
        }
        let mut events = Vec::from_iter(request::apply_result(state, at, host, result));
        events.extend(continue_after_result(state, at, &action, result));
        events
    }
}

/// Records why a start has failed that its agent will try again.
fn keep_open(state: &mut State, result: &RequestResult) -> Option<Event> {
    let guest = state.instances.get_mut(&result.instance)?;
    let earlier = std::mem::replace(&mut guest.tracking.failure, result.failure.clone());
    // Only the first failure is an event. QEMU's messages contain the time, so each retry would look new.
    earlier.is_empty().then(|| guest.event(GuestEvent::Failed(result.failure.clone())))
}

/// Takes the next step if a guest is down after its owner has answered a request for `action`.
fn continue_after_result(state: &mut State, at: LogIndex, action: &GuestAction, result: &RequestResult) -> Vec<Event> {
    let id = result.instance;
    let Some(guest) = state.instance(&id) else { return Vec::new() };
    let succeeded = result.failure.is_empty();
    if !action.is_remedy() {
        if action.wants_running() && succeeded && guest.state == InstanceState::Crashed {
            // The guest crashed so soon after its start that no inventory has shown it running.
            return record_failure(state, at, id, FaultKind::Crashed);
        }
        return Vec::new();
    }

    let next_step = if *action == GuestAction::Evict && succeeded {
        recover_evicted(state, at, id)
    } else if guest.state == InstanceState::Crashed || (guest.state == InstanceState::Stopped && !succeeded) {
        // A remedy that leaves the guest down counts as another crash.
        request_remedy(state, at, id, FaultKind::Crashed)
    } else {
        return Vec::new();
    };
    if let Some(event) = next_step {
        return vec![event];
    }
    // No step is possible. The remedy may have destroyed the guest, which must not pass for a stop on purpose.
    let Some(guest) = state.instances.get_mut(&id) else { return Vec::new() };
    vec![park(guest)]
}

/// Requests a guest's next restart or its eviction, or parks it. Returns `None` if the cluster must leave it alone.
fn request_remedy(state: &mut State, at: LogIndex, id: InstanceId, kind: FaultKind) -> Option<Event> {
    if kind == FaultKind::IoError {
        // The guest is only paused. An operator repairs its storage and resumes it.
        return None;
    }
    let guest = state.instance(&id)?;
    // An open request wins: the guest may be wanted stopped, or may run on the target of its migration.
    if !guest.ha_enabled || guest.has_power_request() {
        return None;
    }
    let owner = state.host(&guest.owner)?;
    if owner.admitted_boot().is_none() || !may_restart_on(state, owner) {
        return None;
    }

    guest.details.as_ref()?;
    let restarts_max = restarts_max(state, guest);
    let mut crashes = crashes_in_window(guest, state.clock());
    let remedy = if crashes.restarts < restarts_max {
        let restart = restart_action(kind, crashes.restarts);
        crashes.restarts += 1;
        Some(restart)
    } else if !crashes.was_evicted && can_evict(state, guest, owner) {
        crashes.was_evicted = true;
        Some(GuestAction::Evict)
    } else {
        None
    };

    let guest = state.instances.get_mut(&id)?;
    guest.tracking.crashes = Crashes { is_parked: false, ..crashes };
    match remedy {
        Some(action) => Some(guest.open_request(at, action)),
        None => Some(park(guest)),
    }
}

fn restart_action(kind: FaultKind, earlier_restarts: u32) -> GuestAction {
    // Detecting a hang takes long enough to serve as the backoff.
    if kind == FaultKind::Hung { GuestAction::Reset } else { GuestAction::AfterCrash(backoff(earlier_restarts)) }
}
