//! Libvirt guests that crash or hang on a healthy host (rule 37 in deploy/docs/safety.md).
//!
//! The cluster answers each failure with a *remedy*: a restart in place, or an *eviction*, in which the owner stops the
//! guest and refuses to start it so that another host may. The reconciler asks for it.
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
use crate::guest::{Crashes, GuestAction, GuestEvent};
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

/// Records the failure of a protected guest.
pub(in crate::state) fn record_failure(state: &mut State, at: LogIndex, id: InstanceId, kind: FaultKind) -> Vec<Event> {
    let Some(guest) = state.instance(&id) else { return Vec::new() };
    if !guest.ha_enabled || guest.details.is_none() || guest.recovery.is_some() {
        return Vec::new();
    }
    let mut events = vec![guest.event(GuestEvent::Fault(kind))];
    let owner = guest.owner.clone();
    monitor::queue_notification(state, &owner, Failure::Guest(id, kind));
    events.extend(state.restarts().guest_failed(state, at, id, kind));
    events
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
pub(in crate::state) fn crashes_in_window(guest: &Instance, clock: ClusterTime) -> Crashes {
    let crashes = guest.tracking.crashes;
    if crashes == Crashes::default() || clock.since(crashes.since) >= RESTART_WINDOW {
        return Crashes { since: clock, ..Crashes::default() };
    }
    crashes
}

/// Returns how often a guest is restarted in place within [`RESTART_WINDOW`].
pub(in crate::state) fn restarts_max(state: &State, guest: &Instance) -> u32 {
    let own = guest.details.as_ref().and_then(|details| details.max_restarts);
    own.unwrap_or(state.settings().max_restart_attempts)
}

/// Returns the wait between a crash and its restart.
pub(in crate::state) fn backoff(earlier_restarts: u32) -> Millis {
    match earlier_restarts.checked_sub(1) {
        Some(doublings) => BACKOFF.times(1 << doublings.min(DOUBLINGS_MAX)),
        None => Millis::ZERO,
    }
}

pub(in crate::state) fn park(guest: &mut Instance) -> Event {
    guest.tracking.crashes.is_parked = true;
    guest.event(GuestEvent::KeepsCrashing(guest.tracking.crashes.restarts))
}

/// Returns whether a guest may leave its owner, and another host that is not reserved could take it.
pub(in crate::state) fn can_evict(state: &State, guest: &Instance, owner: &Host) -> bool {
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
pub(in crate::state) fn recover_evicted(state: &mut State, at: LogIndex, id: InstanceId) -> Option<Event> {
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
