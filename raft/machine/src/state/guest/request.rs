//! Operators' requests about a guest: start, stop, set, migrate and forget.

use std::sync::Arc;

use super::{ForgottenGuest, is_in_service, migration};
use crate::state::apply::Effect;
use crate::state::openstack::servers;
use crate::state::{HostState, Instance, State, may_run_on, placement, recovery};
use crate::{
    Crashes, Event, GuestAction, GuestEvent, GuestRequest, HostId, InstanceId, InstanceState, LogIndex, PRIORITY_MAX,
    RESTARTS_MAX, Rejected, Reply, RequestResult, TagChange, Token, Version,
};

impl Instance {
    /// Opens a request. It replaces an open one about power or a migration, and includes an open one about the tag.
    pub(super) fn open_request(&mut self, at: LogIndex, mut action: GuestAction) -> Event {
        let event = self.event(GuestEvent::Requested(action.clone()));
        self.tracking.left_down &= action.power() != Some(false);
        if action == GuestAction::Start {
            self.tracking.crashes = Crashes::default();
        }
        let requests = &mut self.tracking.requests;
        let earlier = requests.iter().position(|open| open.action.is_tag() == action.is_tag());
        if let (Some(GuestAction::Tag(earlier)), GuestAction::Tag(change)) =
            (earlier.map(|place| requests.remove(place).action), &mut action)
        {
            *change = change.clone().after(earlier);
        }
        requests.push(GuestRequest { token: Token(at), action });
        self.tracking.failure.clear();
        event
    }
}

pub(in crate::state) fn request(state: &mut State, at: LogIndex, id: InstanceId, action: &GuestAction) -> Effect {
    check(action)?;
    let may_cancel = action.power() == Some(false) && state.version() >= Version::CANCELS_STARTS;
    if may_cancel && state.instance(&id).and_then(Instance::assignment).is_some() {
        // Only the target knows whether the start takes effect, so the request waits for its answer.
        let event = state.instances.get_mut(&id).map(|row| row.open_request(at, action.clone()));
        return Ok((Reply::Done, event.into_iter().collect()));
    }
    let row = unassigned(state, id)?;
    let owner = state.host(&row.owner).ok_or_else(|| Rejected::UnknownHost(row.owner.clone()))?;
    let (name, host) = (&row.name, &row.owner);
    let other = may_run_on(state, id).find(|other| other.id != *host || row.recovery.is_some());
    if let Some(other) = other.filter(|_| !action.is_tag()) {
        return Err(Rejected::Conflict(format!(
            "{name} belongs to {host}, and {} reports a copy of it; wait until its migration or recovery has ended, or stop \
             that copy with virsh",
            other.id
        )));
    }
    let accepted = action.migration().map(|asked| migration::accept(state, row, asked)).transpose()?;
    let action = &accepted.map_or_else(|| action.clone(), |migration| GuestAction::Migrate(Box::new(migration)));
    let fence = if let HostState::Fenced { token } = owner.state { Some(token) } else { None };
    if let Some(fence) = row.recovery.as_ref().map(|recovery| recovery.fence).or(fence) {
        return request_without_host(state, at, id, action, fence);
    }
    if !is_in_service(owner) {
        return Err(Rejected::Conflict(format!(
            "{name} belongs to {host}, which is lost; try again when 'quorumfence host show {host}' says up or fenced"
        )));
    }
    if owner.agent.as_ref().is_none_or(|agent| agent.details.is_none()) {
        return Err(Rejected::Conflict(format!("the agent of {host} is too old for this; upgrade and restart it")));
    }
    let event = state.instances.get_mut(&id).map(|row| row.open_request(at, action.clone()));
    Ok((Reply::Done, event.into_iter().collect()))
}

/// Applies an operator's request. A guest that an operator moves has its home where it goes.
pub(in crate::state) fn request_by_operator(
    state: &mut State,
    at: LogIndex,
    id: InstanceId,
    action: &GuestAction,
) -> Effect {
    let effect = request(state, at, id, action)?;
    if let Some(row) = action.migration().and_then(|_| state.instances.get_mut(&id)) {
        *row.tracking.home = None;
    }
    Ok(effect)
}

fn check(action: &GuestAction) -> Result<(), Rejected> {
    if action.is_automatic() || action.is_remedy() {
        return Err(Rejected::Invalid(format!("only the cluster itself requests {action}; ask for a start")));
    }
    let GuestAction::Tag(change) = action else { return Ok(()) };
    if *change == TagChange::default() {
        return Err(Rejected::Invalid("the request changes nothing; name a value to set".into()));
    }
    if change.priority > Some(PRIORITY_MAX) {
        return Err(Rejected::Invalid(format!("a priority is a number from 0 to {PRIORITY_MAX}")));
    }
    if change.max_restarts.is_some() && *change.unset_max_restarts {
        return Err(Rejected::Invalid("the limit of restarts is either set or unset; ask for one of the two".into()));
    }
    if change.max_restarts > Some(RESTARTS_MAX) {
        return Err(Rejected::Invalid(format!("the limit of restarts is a number from 0 to {RESTARTS_MAX}")));
    }
    Ok(())
}

/// Returns a guest for which no start order is in flight.
fn unassigned(state: &State, id: InstanceId) -> Result<&Instance, Rejected> {
    let unknown = || Rejected::Invalid(format!("instance {id} is not known; 'quorumfence instance list' shows all"));
    let row = state.instance(&id).ok_or_else(unknown)?;
    match row.assignment() {
        None => Ok(row),
        Some(to) => Err(Rejected::Conflict(format!(
            "{} is being started on {}; try again when that has ended",
            row.name, to.host
        ))),
    }
}

/// Applies a request to a guest that is proven down. A change of its tag counts at once, and is written when it has a
/// host again.
fn request_without_host(state: &mut State, at: LogIndex, id: InstanceId, action: &GuestAction, fence: Token) -> Effect {
    let row = state.instances.get_mut(&id).ok_or(Rejected::NoAssignment(id))?;
    let (name, host) = (&row.name, &row.owner);
    if !row.ha_enabled {
        // No guard would keep its host from starting it at boot.
        return Err(Rejected::Conflict(format!(
            "{name} is not protected and {host} is fenced; bring {host} back first"
        )));
    }
    if row.state == InstanceState::Migrated && action.power().is_some() {
        return Err(Rejected::Conflict(format!(
            "{name} left {host} by live migration, and no host has reported it since; look for it with 'virsh list'"
        )));
    }
    let mut events = Vec::new();
    if let GuestAction::Tag(change) = action {
        row.ha_enabled = change.enabled.unwrap_or(row.ha_enabled);
        row.priority = change.priority.unwrap_or(row.priority);
        if let Some(details) = row.details.as_mut().map(Arc::make_mut) {
            details.may_lose = change.may_lose.as_ref().unwrap_or(&details.may_lose).clone();
            details.autostart = change.autostart.unwrap_or(details.autostart);
        }
        events.push(row.open_request(at, action.clone()));
    } else {
        row.tracking.left_down = false;
        row.tracking.failure.clear();
        events.push(row.event(GuestEvent::Requested(action.clone())));
    }
    if action.power() == Some(true) {
        (row.state, row.recovery) = (InstanceState::Crashed, None);
        row.tracking.refused_by.clear();
        recovery::wait(state, id, fence);
    } else if (action.power() == Some(false) || !row.ha_enabled) && row.recovery.take().is_some() {
        (row.state, row.token) = (InstanceState::Stopped, Token(at));
        events.extend(recovery::finished(state, fence));
    }
    Ok((Reply::Done, events))
}

/// Ends the recovery of a guest whose cancelled start is known to be over; `None` if the start was not cancelled.
pub(in crate::state) fn end_cancelled_start(state: &mut State, id: InstanceId) -> Option<Vec<Event>> {
    state.instance(&id).filter(|row| row.is_start_cancelled())?;
    let row = state.instances.get_mut(&id)?;
    let stop = row.tracking.requests.iter().find(|open| !open.action.is_tag())?.clone();
    let fence = row.recovery.take()?.fence;
    row.drop_power_request();
    row.state = InstanceState::Stopped;
    row.token = stop.token;
    let done = row.event(GuestEvent::Done(stop.action));
    Some(std::iter::once(done).chain(recovery::finished(state, fence)).collect())
}

/// Closes the request that a result is about. An automatic one that failed stays open, and so does a migration after its
/// first step.
pub(super) fn finish(state: &mut State, at: LogIndex, host: &HostId, result: &RequestResult) -> Option<Event> {
    let row = state.instance(&result.instance)?;
    let place =
        row.tracking.requests.iter().position(|open| open.token == result.token && row.addressee(open) == host)?;
    let row = state.instances.get_mut(&result.instance)?;
    let is_stopped = row.recovery.is_none() && row.state == InstanceState::Stopped;
    if let GuestAction::Migrate(migration) = &mut row.tracking.requests[place].action
        && result.failure.is_empty()
    {
        if *migration.is_released {
            row.drop_power_request();
            return is_stopped.then(|| row.hand_over(host.clone(), at));
        }
        if *migration.is_offline {
            *migration.is_released = true;
            return None;
        }
        if !migration.target_ready {
            migration.target_ready = true;
            return None;
        }
    }
    let action = row.tracking.requests[place].action.clone();
    if result.failure.is_empty() || !action.is_automatic() {
        row.tracking.requests.remove(place);
    }
    let earlier = std::mem::replace(&mut row.tracking.failure, result.failure.clone());
    if result.failure.is_empty() {
        return Some(row.event(GuestEvent::Done(action)));
    }
    // QEMU's messages contain the time, so each retry would otherwise be an event.
    (earlier.is_empty() || !action.is_automatic()).then(|| row.event(GuestEvent::Failed(result.failure.clone())))
}

pub(in crate::state) fn forget(state: &mut State, at: LogIndex, id: InstanceId) -> Effect {
    if let Some(event) = servers::dismiss(state, id) {
        return Ok((Reply::Done, vec![event]));
    }
    let row = unassigned(state, id)?;
    let (name, host) = (&row.name, &row.owner);
    if let Some(runs) = may_run_on(state, id).next() {
        return Err(Rejected::Conflict(format!("{name} may be running on {}; stop and undefine it first", runs.id)));
    }
    let is_fenced = state.host(host).is_some_and(|owner| matches!(owner.state, HostState::Fenced { .. }));
    if !(is_fenced || row.tracking.undefined || row.recovery.is_some() || row.state == InstanceState::Migrated) {
        return Err(Rejected::Conflict(format!(
            "{name} is still defined on {host}, whose agent would register it again; undefine it there first"
        )));
    }
    let mut events = vec![row.event(GuestEvent::Forgotten(name.clone()))];
    if state.records_guests() {
        state.remember_forgotten(ForgottenGuest { id, at, was_protected: row.ha_enabled });
    }
    events.extend(placement::rules::remove_guest(state, id));
    let recovery = state.remove_instance(id).and_then(|row| row.recovery);
    events.extend(recovery.and_then(|recovery| recovery::finished(state, recovery.fence)));
    Ok((Reply::Done, events))
}
