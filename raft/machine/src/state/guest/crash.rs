//! Libvirt guests that crash or hang on a healthy host (rule 37 in deploy/docs/safety.md).
//!
//! ```text
//! restarts in place ─▶ proven stopped ─▶ recovered elsewhere ─▶ restarts there ─▶ parked
//! ```

use crate::state::{Host, Instance, State, may_run_on, monitor, recovery};
use crate::{
    Crashes, Event, Failure, FaultKind, GuestAction, GuestEvent, InstanceId, InstanceState, LogIndex, Millis,
    RequestResult, Reserve, Token, obstacle, pinned,
};

/// Restarts are counted for this long from the first.
pub(in crate::state) const RESTART_WINDOW: Millis = Millis(3_600_000);

/// Wait before the second restart. It doubles with each further one, up to [`DOUBLINGS_MAX`] times.
const BACKOFF: Millis = Millis(10_000);
const DOUBLINGS_MAX: u32 = 4;

impl Instance {
    /// Returns whether its recovery rests on its owner's proof that it is stopped, and not on a fence.
    pub fn is_relocated(&self) -> bool {
        self.recovery.as_ref().is_some_and(|recovery| self.tracking.crashes.stopped == Some(recovery.fence))
    }

    pub(super) fn is_being_evicted(&self) -> bool {
        self.tracking.requests.iter().any(|open| open.action == GuestAction::Evict)
    }
}

impl State {
    /// Returns the fault of a guest that has a process on its owner.
    pub fn guest_fault(&self, row: &Instance) -> Option<FaultKind> {
        let owner = self.host(&row.owner).filter(|owner| owner.up_boot().is_some() && row.recovery.is_none())?;
        Some(owner.monitors()?.guests.get(&row.id)?.kind).filter(|kind| *kind != FaultKind::Crashed)
    }
}

/// Returns whether the cluster restarts guests and services on a host now.
pub(in crate::state) fn restarts_on(state: &State, host: &Host) -> bool {
    state.is_armed_for(&host.id) && host.maintenance.is_none() && host.announced_stop().is_none()
}

/// Records the failure of a protected guest, and requests the remedy.
pub(in crate::state) fn failed(state: &mut State, at: LogIndex, id: InstanceId, kind: FaultKind) -> Vec<Event> {
    let is_protected = |row: &&Instance| row.ha_enabled && row.details.is_some() && row.recovery.is_none();
    let Some(row) = state.instance(&id).filter(is_protected) else { return Vec::new() };
    let (event, owner) = (row.event(GuestEvent::Fault(kind)), row.owner.clone());
    monitor::queue(state, &owner, Failure::Guest(id, kind));
    std::iter::once(event).chain(remedy(state, at, id, kind)).collect()
}

/// Goes on after the result of a request, if that has left the guest down.
pub(super) fn answered(state: &mut State, at: LogIndex, action: &GuestAction, result: &RequestResult) -> Vec<Event> {
    let (id, has_failed) = (result.instance, !result.failure.is_empty());
    let Some(now) = state.instance(&id).map(|row| row.state) else { return Vec::new() };
    if !action.is_remedy() {
        // No inventory has shown it running between its start and its crash.
        let has_crashed = action.power() == Some(true) && !has_failed && now == InstanceState::Crashed;
        return if has_crashed { failed(state, at, id, FaultKind::Crashed) } else { Vec::new() };
    }
    let next = if *action == GuestAction::Evict && !has_failed {
        evicted(state, at, id)
    } else if now == InstanceState::Crashed || (now == InstanceState::Stopped && has_failed) {
        remedy(state, at, id, FaultKind::Crashed)
    } else {
        return Vec::new();
    };
    // The cluster may have destroyed it, and it must not pass for a guest that its owner stopped.
    Vec::from_iter(next.or_else(|| {
        let row = state.instances.get_mut(&id)?;
        row.tracking.crashes.is_parked = true;
        Some(row.event(GuestEvent::KeepsCrashing(row.tracking.crashes.restarts)))
    }))
}

/// Requests the next restart, or the move, or parks the guest.
///
/// An open request wins: its owner wants it stopped, or it was being migrated and may run on the target.
fn remedy(state: &mut State, at: LogIndex, id: InstanceId, kind: FaultKind) -> Option<Event> {
    let is_free = |row: &&Instance| row.ha_enabled && row.tracking.requests.iter().all(|open| open.action.is_tag());
    let row = state.instance(&id).filter(|_| kind != FaultKind::IoError).filter(is_free)?;
    let owner = state.host(&row.owner).filter(|host| host.admitted_boot().is_some() && restarts_on(state, host))?;
    let most = row.details.as_ref()?.max_restarts.unwrap_or(state.settings().max_restart_attempts);
    let (clock, mut crashes) = (state.clock(), row.tracking.crashes);
    if crashes == Crashes::default() || clock.since(crashes.since) >= RESTART_WINDOW {
        crashes = Crashes { since: clock, ..Crashes::default() };
    }
    let restarts = crashes.restarts;
    let action = if restarts < most {
        crashes.restarts += 1;
        let delay = restarts.checked_sub(1).map_or(Millis::ZERO, |more| BACKOFF.times(1 << more.min(DOUBLINGS_MAX)));
        // A hang takes longer to detect than any backoff.
        Some(if kind == FaultKind::Hung { GuestAction::Reset } else { GuestAction::AfterCrash(delay) })
    } else if !crashes.was_evicted && can_move(state, row, owner) {
        crashes.was_evicted = true;
        Some(GuestAction::Evict)
    } else {
        None
    };
    let row = state.instances.get_mut(&id)?;
    row.tracking.crashes = Crashes { is_parked: action.is_none(), ..crashes };
    Some(match action {
        Some(action) => row.open_request(at, action),
        None => row.event(GuestEvent::KeepsCrashing(restarts)),
    })
}

/// Returns whether another host could take a guest. Only the start guard keeps its owner from starting it again.
fn can_move(state: &State, row: &Instance, owner: &Host) -> bool {
    let Some(segment) = state.segment_of(&owner.id).filter(|segment| segment.evacuation_enabled) else { return false };
    let is_guarded = owner.agent.iter().flat_map(|agent| agent.details.iter()).any(|details| !details.guard_missing);
    let takes_it = |host: &Host| {
        let is_peer = host.id != owner.id && host.segment() == owner.segment();
        is_peer && host.service.reserve != Reserve::Reserved && obstacle(state, segment, row, host).is_none()
    };
    is_guarded && pinned(row, &segment.placement).is_none() && state.hosts().any(takes_it)
}

/// Opens the recovery of a guest that its owner has stopped and will not start; `None` if it may run anywhere.
fn evicted(state: &mut State, at: LogIndex, id: InstanceId) -> Option<Event> {
    if may_run_on(state, id).next().is_some() || state.may_be_recovered(id) {
        return None;
    }
    let row = state.instances.get_mut(&id).filter(|row| row.ha_enabled && row.state != InstanceState::Migrated)?;
    (row.state, row.token) = (InstanceState::Crashed, Token(at));
    row.tracking.crashes = Crashes { restarts: 0, stopped: Some(Token(at)), ..row.tracking.crashes };
    // Every other host is tried before its owner.
    let owner = row.owner.clone();
    row.tracking.refused_by = [owner].into();
    let event = row.event(GuestEvent::ProvenStopped);
    recovery::wait(state, id, Token(at));
    Some(event)
}
