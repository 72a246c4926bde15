//! Libvirt guests that crash or hang on a healthy host (rule 37 in deploy/docs/safety.md).
//!
//! The cluster answers each failure with a *remedy*: a restart in place, or an *eviction*, in which the owner stops the
//! guest and refuses to start it so that another host may.
//!
//! | event | condition | next stage |
//! | --- | --- | --- |
//! | The guest fails. | It has restarts left. | It is restarted in place (`AfterCrash` or `Reset`). |
//! | The guest fails. | It has none, can move, and was not evicted yet. | It is evicted (`Evict`). |
//! | The guest fails. | Neither applies. | It is parked, and waits for an operator. |
//! | The eviction succeeds. | No host may run the guest. | It is recovered, and its restarts count from zero. |
//! | The eviction succeeds. | Some host may run it. | It is parked. |
//!
//! Invariant: no host is fenced here, so a recovery opens only after the owner has confirmed the eviction (S2).

use crate::event::Event;
use crate::guest::{Crashes, GuestAction, GuestEvent, RequestResult};
use crate::id::InstanceId;
use crate::monitor::{Failure, FaultKind};
use crate::openstack::service::Reserve;
use crate::outcome::InstanceState;
use crate::state::{Host, Instance, State, may_run_on, monitor, obstacle, pinned, recovery};
use crate::time::{ClusterTime, Millis};
use crate::token::{LogIndex, Token};

/// Restarts are counted for this long from the first.
pub(in crate::state) const RESTART_WINDOW: Millis = Millis(3_600_000);

/// Wait before the second restart. It doubles with each further one, up to [`DOUBLINGS_MAX`] times.
const BACKOFF: Millis = Millis(10_000);
const DOUBLINGS_MAX: u32 = 4;

impl Instance {
    /// Returns whether the guest's recovery rests on its owner's proof that it is stopped, and not on a fence.
    pub fn is_relocated(&self) -> bool {
        self.recovery.as_ref().is_some_and(|recovery| self.tracking.crashes.stopped == Some(recovery.fence))
    }

    pub(crate) fn is_being_evicted(&self) -> bool {
        self.has_open_request(&GuestAction::Evict)
    }

    /// Returns whether a request about its power or its migration is open.
    pub(in crate::state) fn has_power_request(&self) -> bool {
        self.tracking.requests.iter().any(|request| !request.action.is_tag())
    }
}

impl State {
    /// Returns the fault of a guest that still has a process on its owner: a hang, or a pause after an I/O error.
    pub fn guest_fault(&self, guest: &Instance) -> Option<FaultKind> {
        let owner = self.host(&guest.owner)?;
        if owner.up_boot().is_none() || guest.recovery.is_some() {
            return None;
        }
        let fault = owner.monitors()?.guests.get(&guest.id)?;
        match fault.kind {
            FaultKind::Hung | FaultKind::IoError => Some(fault.kind),
            FaultKind::Crashed => None,
        }
    }
}

/// Returns whether the cluster may restart guests and services on a host now.
pub(crate) fn may_restart_on(state: &State, host: &Host) -> bool {
    state.is_armed_for(&host.id) && host.maintenance.is_none() && host.announced_stop().is_none()
}

/// Records the failure of a protected guest, and requests the remedy.
pub(in crate::state) fn record_failure(state: &mut State, at: LogIndex, id: InstanceId, kind: FaultKind) -> Vec<Event> {
    let Some(guest) = state.instance(&id) else { return Vec::new() };
    if !guest.ha_enabled || guest.details.is_none() || guest.recovery.is_some() {
        return Vec::new();
    }
    let mut events = vec![guest.event(GuestEvent::Fault(kind))];
    let owner = guest.owner.clone();
    monitor::queue_notification(state, &owner, Failure::Guest(id, kind));
    events.extend(request_remedy(state, at, id, kind));
    events
}

/// Takes the next step if a guest is down after its owner has answered a request for `action`.
pub(super) fn continue_after_result(
    state: &mut State,
    at: LogIndex,
    action: &GuestAction,
    result: &RequestResult,
) -> Vec<Event> {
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

    let restarts_max = guest.details.as_ref()?.max_restarts.unwrap_or(state.settings().max_restart_attempts);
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

/// Requests the eviction of a guest that is stalled on storage which its host has lost.
pub(in crate::state) fn evict_stalled(state: &mut State, at: LogIndex, id: InstanceId) -> Option<Event> {
    // The host cannot reach Ceph to remove its QEMU's locks, so the target does that before the start.
    let owner = state.host(&state.instance(&id)?.owner)?;
    let clients = owner.storage().and_then(|report| report.ceph.guests.get(&id));
    let sessions = clients.map(|clients| clients.sessions.clone()).unwrap_or_default();
    let guest = state.instances.get_mut(&id)?;
    guest.tracking.dead_sessions = sessions;
    if guest.is_being_evicted() {
        return None;
    }
    Some(guest.open_request(at, GuestAction::Evict))
}

/// Returns a guest's record of crashes, or a new one that begins now if it has none within [`RESTART_WINDOW`].
fn crashes_in_window(guest: &Instance, clock: ClusterTime) -> Crashes {
    let crashes = guest.tracking.crashes;
    if crashes == Crashes::default() || clock.since(crashes.since) >= RESTART_WINDOW {
        return Crashes { since: clock, ..Crashes::default() };
    }
    crashes
}

fn restart_action(kind: FaultKind, earlier_restarts: u32) -> GuestAction {
    if kind == FaultKind::Hung {
        // Detecting a hang takes long enough to serve as the backoff.
        return GuestAction::Reset;
    }
    if earlier_restarts == 0 {
        return GuestAction::AfterCrash(Millis::ZERO);
    }
    let doublings = (earlier_restarts - 1).min(DOUBLINGS_MAX);
    GuestAction::AfterCrash(BACKOFF.times(1 << doublings))
}

fn park(guest: &mut Instance) -> Event {
    guest.tracking.crashes.is_parked = true;
    guest.event(GuestEvent::KeepsCrashing(guest.tracking.crashes.restarts))
}

/// Returns whether a guest may leave its owner, and another host that is not reserved could take it.
fn can_evict(state: &State, guest: &Instance, owner: &Host) -> bool {
    let Some(segment) = state.segment_of(&owner.id) else { return false };
    if !owner.runs_start_guard() {
        // The owner stays up, and nothing else would keep it from starting the guest again.
        return false;
    }
    if !segment.evacuation_enabled || pinned(guest, &segment.placement).is_some() {
        return false;
    }
    let mut peers = state.hosts().filter(|host| host.id != owner.id && host.segment() == owner.segment());
    peers.any(|peer| peer.service.reserve != Reserve::Reserved && obstacle(state, segment, guest, peer).is_none())
}

/// Opens the recovery of a guest that its owner has stopped and will not start. Returns `None` if the guest may be on
/// some host after all, or is no longer protected.
fn recover_evicted(state: &mut State, at: LogIndex, id: InstanceId) -> Option<Event> {
    if may_run_on(state, id).next().is_some() || state.may_be_recovered(id) {
        return None;
    }
    let guest = state.instances.get_mut(&id)?;
    if !guest.ha_enabled || guest.state == InstanceState::Migrated {
        return None;
    }
    // This entry takes the place of the fence on which other recoveries rest.
    let proof = Token(at);
    guest.state = InstanceState::Crashed;
    guest.token = proof;
    guest.tracking.crashes.restarts = 0;
    guest.tracking.crashes.stopped = Some(proof);
    // The owner counts as having refused the guest, so that every other host is tried first.
    guest.tracking.refused_by = [guest.owner.clone()].into();
    let event = guest.event(GuestEvent::ProvenStopped);
    recovery::wait_for_target(state, id, proof);
    Some(event)
}
