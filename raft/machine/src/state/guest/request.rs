//! Requests to start, stop, tag or migrate a guest, and the command that forgets one.
//!
//! A request stays *open* in the log until an agent reports its result. The guest's *tag* is the cluster's metadata in
//! its definition, such as its protection and its priority.
//!
//! | stage | event | next stage |
//! | --- | --- | --- |
//! | asked | The owner is in service. | The request is open. |
//! | asked | The owner is lost. | It is rejected. |
//! | asked | The guest is proven down. | It takes effect at once; a start opens a recovery. |
//! | asked | A recovery is starting the guest. | A stop is open until the target answers. Others are rejected. |
//! | open | The agent reports success. | It is closed, except after the first step of a migration. |
//! | open | The agent reports a failure. | It is closed. The reconciler asks again if the guest should run. |
//!
//! Invariant: a guest has at most one open request about its tag, and at most one about its power or its migration.

use std::sync::Arc;

use super::{ForgottenGuest, is_in_service, migration, moved_by_hand, restored, targets, unpaired, unprotected};
use crate::event::Event;
use crate::guest::{
    Correction, Crashes, GuestAction, GuestEvent, GuestRequest, PRIORITY_MAX, RESTARTS_MAX, RequestResult, TagChange,
};
use crate::id::{HostId, InstanceId};
use crate::outcome::InstanceState;
use crate::reply::{Rejected, Reply};
use crate::state::apply::Effect;
use crate::state::openstack::servers;
use crate::state::{Host, HostState, Instance, State, desired, may_run_on, placement, recovery};
use crate::token::{LogIndex, Token};
use crate::version::Version;

impl Instance {
    /// Opens a request in place of the open one of the same kind. Two changes of the tag are merged.
    pub(in crate::state) fn open_request(&mut self, at: LogIndex, mut action: GuestAction) -> Event {
        // The event shows what was asked for, so it is made before the merge.
        let event = self.event(GuestEvent::Requested(action.clone()));
        if action.wants_stopped() {
            self.tracking.left_down = false;
        }
        if action == GuestAction::Start {
            // An operator's start ends the parking, and the guest gets all of its restarts again.
            self.tracking.crashes = Crashes::default();
        }
        let requests = &mut self.tracking.requests;
        if let Some(same_kind) = requests.iter().position(|open| open.action.is_tag() == action.is_tag()) {
            let replaced = requests.remove(same_kind);
            if let GuestAction::Tag(earlier) = replaced.action
                && let GuestAction::Tag(change) = &mut action
            {
                *change = change.clone().after(earlier);
            }
        }
        requests.push(GuestRequest { token: Token(at), action });
        self.tracking.failure.clear();
        event
    }
}

/// Accepts or rejects a request from an operator, a drain or a restore.
pub(in crate::state) fn request(state: &mut State, at: LogIndex, id: InstanceId, action: &GuestAction) -> Effect {
    let effect = accept(state, at, id, action)?;
    if *action == GuestAction::Start {
        moved_by_hand::end(state, id);
    }
    desired::requested(state, id, action);
    Ok(effect)
}

fn accept(state: &mut State, at: LogIndex, id: InstanceId, action: &GuestAction) -> Effect {
    check_action(action)?;
    let guest = known_guest(state, id)?;
    if *action == GuestAction::ConfirmDisks {
        check_no_other_copy(state, guest)?;
        return restored::confirm(state, at, &guest.clone());
    }
    if let GuestAction::Correct(correction) = action {
        return correct(state, at, id, correction);
    }
    if guest.is_unconfirmed() && !action.is_tag() {
        return restored::request_unconfirmed(state, id, action);
    }
    carry_out(state, at, id, action)
}

/// Corrects the record of a guest that is proven down, and lets its recovery begin afresh.
fn correct(state: &mut State, at: LogIndex, id: InstanceId, correction: &Correction) -> Effect {
    let guest = known_guest(state, id)?;
    check_no_start_in_flight(guest)?;
    check_no_other_copy(state, guest)?;
    let Some(fence) = state.host(&guest.owner).and_then(|owner| fence_that_proves_down(guest, owner)) else {
        let Instance { name, owner, .. } = guest;
        return Err(Rejected::Conflict(format!(
            "{name} belongs to {owner}, which is not fenced; change it there with 'virsh edit {id}'"
        )));
    };
    let guest = state.instances.get_mut(&id).ok_or(Rejected::NoAssignment(id))?;
    guest.correct(at, correction)?;
    // Events are not sealed, and do not need the text.
    let event = guest.event(GuestEvent::Done(GuestAction::Correct(Box::default())));
    if guest.recovery.take().is_some() {
        guest.tracking.failure.clear();
        guest.tracking.refused_by.clear();
        recovery::wait_for_target(state, id, fence);
    }
    Ok((Reply::Done, vec![event]))
}

/// Passes a valid request to the guest's owner, or applies it at once if the guest is proven down.
pub(super) fn carry_out(state: &mut State, at: LogIndex, id: InstanceId, action: &GuestAction) -> Effect {
    let guest = known_guest(state, id)?;
    if guest.assignment().is_some() && action.wants_stopped() && state.version() >= Version::CANCELS_STARTS {
        // Only the target knows whether the start takes effect, so the request waits for its answer.
        return open_for_agent(state, at, id, action.clone());
    }
    check_no_start_in_flight(guest)?;
    let owner = state.host(&guest.owner).ok_or_else(|| Rejected::UnknownHost(guest.owner.clone()))?;
    if !action.is_tag() {
        check_no_other_copy(state, guest)?;
    }
    let action = match action.migration() {
        Some(asked) => GuestAction::Migrate(Box::new(migration::accept(state, guest, asked)?)),
        None => action.clone(),
    };
    if let Some(fence) = fence_that_proves_down(guest, owner) {
        return apply_to_down_guest(state, at, id, &action, fence);
    }
    check_owner_takes_requests(guest, owner)?;
    open_for_agent(state, at, id, action)
}

fn open_for_agent(state: &mut State, at: LogIndex, id: InstanceId, action: GuestAction) -> Effect {
    let mut events = Vec::new();
    if let Some(guest) = state.instances.get_mut(&id) {
        events.push(guest.open_request(at, action));
    }
    Ok((Reply::Done, events))
}

/// Applies an operator's request. A guest that an operator moves loses its home, so that no restore takes it back.
pub(in crate::state) fn request_by_operator(
    state: &mut State,
    at: LogIndex,
    id: InstanceId,
    action: &GuestAction,
) -> Effect {
    let effect = request(state, at, id, action)?;
    if action.migration().is_some()
        && let Some(guest) = state.instances.get_mut(&id)
    {
        *guest.tracking.home = None;
    }
    Ok(effect)
}

/// Rejects an action that is invalid for any guest.
fn check_action(action: &GuestAction) -> Result<(), Rejected> {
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

fn known_guest(state: &State, id: InstanceId) -> Result<&Instance, Rejected> {
    match state.instance(&id) {
        Some(guest) => Ok(guest),
        None => Err(Rejected::Invalid(format!("instance {id} is not known; 'quorumfence instance list' shows all"))),
    }
}

fn check_no_start_in_flight(guest: &Instance) -> Result<(), Rejected> {
    let Some(order) = guest.assignment() else { return Ok(()) };
    Err(Rejected::Conflict(format!("{} is being started on {}; try again when that has ended", guest.name, order.host)))
}

/// Rejects a request while a host lists a copy that it has no right to. During a recovery, even the owner has none.
fn check_no_other_copy(state: &State, guest: &Instance) -> Result<(), Rejected> {
    let Instance { name, owner: host, .. } = guest;
    let Some(other) = may_run_on(state, guest.id).find(|other| other.id != *host || guest.recovery.is_some()) else {
        return Ok(());
    };
    Err(Rejected::Conflict(format!(
        "{name} belongs to {host}, and {} reports a copy of it; wait until its migration or recovery has ended, or stop \
         that copy with virsh",
        other.id
    )))
}

fn check_owner_takes_requests(guest: &Instance, owner: &Host) -> Result<(), Rejected> {
    let Instance { name, owner: host, .. } = guest;
    if !is_in_service(owner) {
        return Err(Rejected::Conflict(format!(
            "{name} belongs to {host}, which is lost; try again when 'quorumfence host show {host}' says up or fenced"
        )));
    }
    if !owner.takes_guest_requests() {
        return Err(Rejected::Conflict(format!("the agent of {host} is too old for this; upgrade and restart it")));
    }
    Ok(())
}

/// Returns the fence on which a guest's recovery rests, or else the proven fence of its owner.
fn fence_that_proves_down(guest: &Instance, owner: &Host) -> Option<Token> {
    if let Some(recovery) = &guest.recovery {
        return Some(recovery.fence);
    }
    if let HostState::Fenced { token } = owner.state {
        return Some(token);
    }
    None
}

/// Applies a request to a guest that `fence` proves to be down. No agent can carry it out, so it takes effect at once.
fn apply_to_down_guest(state: &mut State, at: LogIndex, id: InstanceId, action: &GuestAction, fence: Token) -> Effect {
    let guest = known_guest(state, id)?;
    let protection = if guest.ha_enabled { None } else { unprotected::check(state, guest, action)? };
    let has_left = guest.state == InstanceState::Migrated;
    // A guest that has migrated away is not proven down. With a desired state, the operator's word ends the wait for it.
    let is_awaited = has_left && state.desired_state(&id).is_none();
    let guest = state.instances.get_mut(&id).ok_or(Rejected::NoAssignment(id))?;
    let name = &guest.name;
    let host = &guest.owner;
    if is_awaited && action.power().is_some() {
        return Err(Rejected::Conflict(format!(
            "{name} left {host} by live migration, and no host has reported it since; look for it with 'virsh list'"
        )));
    }

    let mut events = Vec::new();
    if let Some(change) = protection {
        apply_tag_change(guest, &change);
        events.push(guest.open_request(at, GuestAction::Tag(change)));
    }
    if let GuestAction::Tag(change) = action {
        apply_tag_change(guest, change);
        // The request stays open, so that the guest's next host writes the change into its definition.
        events.push(guest.open_request(at, action.clone()));
    } else {
        guest.tracking.left_down = false;
        guest.tracking.failure.clear();
        events.push(guest.event(GuestEvent::Requested(action.clone())));
    }

    // A change of the tag may just have ended the protection.
    let is_to_stay_down = action.wants_stopped() || !guest.ha_enabled;
    if action.wants_running() {
        // The recovery begins afresh, so that earlier refusals do not count.
        guest.state = InstanceState::Crashed;
        if has_left {
            guest.left_at = None;
        }
        // A check can be wrong, and must not keep a guest down against an operator's word.
        *guest.tracking.tries_every_host = guest.recovery.is_some() && guest.record().is_some();
        guest.recovery = None;
        guest.tracking.refused_by.clear();
        recovery::wait_for_target(state, id, fence);
    } else if is_to_stay_down && guest.recovery.is_some() {
        events.extend(recovery::cancel(state, at, id));
    } else if action.wants_stopped() && !guest.ha_enabled {
        guest.state = InstanceState::Stopped;
    }
    Ok((Reply::Done, events))
}

/// Stores the values of a tag that count while a guest is down, ahead of an agent's report of them.
fn apply_tag_change(guest: &mut Instance, change: &TagChange) {
    if let Some(enabled) = change.enabled {
        guest.ha_enabled = enabled;
    }
    if let Some(priority) = change.priority {
        guest.priority = priority;
    }
    let Some(details) = guest.details.as_mut().map(Arc::make_mut) else { return };
    if let Some(may_lose) = &change.may_lose {
        details.may_lose.clone_from(may_lose);
    }
    if let Some(autostart) = change.autostart {
        details.autostart = autostart;
    }
}

/// Completes the stop that an operator requested during a recovery's start, and ends that recovery. The caller knows
/// that the start is over: the target has refused it, or its boot has ended. Returns `None` if no stop was requested.
pub(in crate::state) fn end_cancelled_start(state: &mut State, id: InstanceId) -> Option<Vec<Event>> {
    if !state.instance(&id)?.is_start_cancelled() {
        return None;
    }
    let guest = state.instances.get_mut(&id)?;
    let stop = guest.tracking.requests.iter().find(|open| !open.action.is_tag())?.clone();
    let fence = guest.recovery.take()?.fence;
    guest.drop_power_request();
    guest.state = InstanceState::Stopped;
    guest.token = stop.token;
    let mut events = vec![guest.event(GuestEvent::Done(stop.action))];
    events.extend(recovery::finished_event(state, fence));
    Some(events)
}

/// Returns the position of the open request that a result is about, if that request waits for `host`.
fn position_answered_by(guest: &Instance, host: &HostId, result: &RequestResult) -> Option<usize> {
    guest.tracking.requests.iter().position(|open| open.token == result.token && guest.addressee(open) == host)
}

/// Returns the action of the open request that a result is about, if that request waits for `host`.
pub(in crate::state) fn action_answered_by(
    state: &State,
    host: &HostId,
    result: &RequestResult,
) -> Option<GuestAction> {
    let guest = state.instance(&result.instance)?;
    Some(guest.tracking.requests[position_answered_by(guest, host, result)?].action.clone())
}

/// Applies the result that a host reports for a request. It is ignored unless that request waits for this host.
pub(in crate::state) fn apply_result(
    state: &mut State,
    at: LogIndex,
    host: &HostId,
    result: &RequestResult,
) -> Option<Event> {
    let id = result.instance;
    let guest = state.instance(&id)?;
    let position = position_answered_by(guest, host, result)?;
    if result.failure.is_empty() {
        return apply_success(state, id, position, host, at);
    }
    let action = guest.tracking.requests[position].action.clone();
    targets::remember_failed_request(state, host, &action, result);
    let guest = state.instances.get_mut(&id)?;
    guest.tracking.requests.remove(position);
    guest.tracking.failure.clone_from(&result.failure);
    Some(guest.event(GuestEvent::Failed(result.failure.clone())))
}

/// Closes the request at `position`, or advances it if it is a migration with another step to go.
fn apply_success(state: &mut State, id: InstanceId, position: usize, host: &HostId, at: LogIndex) -> Option<Event> {
    let guest = state.instance(&id)?;
    let (is_at_rest, awaits_start) = (state.is_at_rest(guest), state.awaits_start(guest));
    let guest = state.instances.get_mut(&id)?;
    if let GuestAction::Migrate(migration) = &mut guest.tracking.requests[position].action {
        if *migration.is_released {
            // The target has defined the guest. It becomes the owner only if the guest has stayed stopped meanwhile.
            guest.drop_power_request();
            if guest.recovery.is_some() || !is_at_rest {
                return None;
            }
            unpaired::hand_over(state, at, id, host);
            return Some(state.instances.get_mut(&id)?.hand_over(host.clone(), at, awaits_start));
        }
        if *migration.is_offline {
            // The owner has released the stopped guest. The target defines it next.
            *migration.is_released = true;
            return None;
        }
        if !migration.target_ready {
            // The target has passed its check. The owner migrates the running guest next.
            migration.target_ready = true;
            return None;
        }
    }
    let request = guest.tracking.requests.remove(position);
    guest.tracking.failure.clear();
    let target = request.action.migration().map(|migration| migration.to.clone());
    let done = guest.event(GuestEvent::Done(request.action));
    if let Some(target) = target {
        unpaired::note_sent(state, at, id, host, target);
    }
    Some(done)
}

/// Removes a guest that runs nowhere from the registry, or a server of Nova from the list of those that are down.
pub(in crate::state) fn forget(state: &mut State, at: LogIndex, id: InstanceId) -> Effect {
    if let Some(event) = servers::dismiss(state, id) {
        desired::servers::dismiss(state, id);
        return Ok((Reply::Done, vec![event]));
    }
    let guest = known_guest(state, id)?;
    check_no_start_in_flight(guest)?;
    let name = &guest.name;
    let host = &guest.owner;
    if let Some(runs) = may_run_on(state, id).next() {
        return Err(Rejected::Conflict(format!("{name} may be running on {}; stop and undefine it first", runs.id)));
    }
    let is_owner_fenced = state.host(host).is_some_and(|owner| matches!(owner.state, HostState::Fenced { .. }));
    let has_left_owner = guest.tracking.undefined || guest.recovery.is_some() || guest.state == InstanceState::Migrated;
    if !is_owner_fenced && !has_left_owner {
        return Err(Rejected::Conflict(format!(
            "{name} is still defined on {host}, whose agent would register it again; undefine it there first"
        )));
    }
    let mut events = vec![guest.event(GuestEvent::Forgotten(name.clone()))];
    if state.records_guests() {
        state.remember_forgotten(ForgottenGuest { id, at, was_protected: guest.ha_enabled });
    }
    events.extend(placement::rules::remove_guest(state, id));
    let removed = state.remove_instance(id);
    if let Some(recovery) = removed.and_then(|guest| guest.recovery) {
        // This may have been the last guest that the fence's recovery waited for.
        events.extend(recovery::finished_event(state, recovery.fence));
    }
    Ok((Reply::Done, events))
}
