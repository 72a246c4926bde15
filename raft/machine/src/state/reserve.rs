//! Reserved hosts: spares that are kept free, and stand in for a host that dies.
//!
//! | the spare is | when                                            | it becomes                               |
//! | ------------ | ----------------------------------------------- | ---------------------------------------- |
//! | reserved     | it is chosen for a guest of a dead host         | the stand-in of that host                |
//! | reserved     | it is chosen for a guest of a host that is up   | ordinary                                 |
//! | a stand-in   | the dead host returns, and the spare is empty   | reserved                                 |
//! | a stand-in   | the dead host returns, and the spare has guests | ordinary, and the returning host a spare |
//!
//! No guest is ever moved to refill the reserve. The returning host and its stand-in change places instead.

use super::apply::Effect;
use super::host::Group;
use super::openstack::service;
use super::{EvacuationStage, State};
use crate::event::Event;
use crate::id::HostId;
use crate::openstack::service::{Reserve, ServiceChange};
use crate::reason::Reason;
use crate::reply::{Rejected, Reply};
use crate::token::LogIndex;

/// Applies an operator's choice to reserve a host or to make it ordinary. Repeating the choice updates Nova again.
pub(super) fn set(state: &mut State, at: LogIndex, name: &HostId, reserve: Reserve) -> Effect {
    let host = state.hosts.get_mut(name).ok_or_else(|| Rejected::UnknownHost(name.clone()))?;
    if host.enrolment.is_none() {
        return Err(Rejected::Held(Reason::NotEnrolled));
    }
    // The operator overrides a monitor's report that the host's `nova-compute` has stopped.
    host.service.is_stopped = false;
    Ok((Reply::Done, set_role(state, at, name, reserve).into_iter().collect()))
}

/// Takes `target` out of the reserve, if it is in it, because it was chosen for a guest of `dead`.
pub(super) fn consume(state: &mut State, at: LogIndex, target: &HostId, dead: &HostId) -> Option<Event> {
    if state.hosts.get(target)?.service.reserve != Reserve::Reserved {
        return None;
    }
    // A host that is up again needs no stand-in. It may be the target itself, getting its own guests back.
    let is_back = state.hosts.get(dead)?.up_boot().is_some();
    let role = if is_back { Reserve::No } else { Reserve::StandsIn(dead.clone()) };
    set_role(state, at, target, role)
}

/// Releases the stand-ins of a host that is back, or has left its segment.
pub(super) fn give_back(state: &mut State, at: LogIndex, name: &HostId) -> Vec<Event> {
    let stand_ins = state.hosts.group(&Group::StandsInFor(name.clone())).map(|host| host.id.clone());
    let (used, unused): (Vec<HostId>, Vec<HostId>) = stand_ins.partition(|host| has_guests(state, host));
    let mut events = Vec::new();
    for host in &unused {
        events.extend(set_role(state, at, host, Reserve::Reserved));
    }
    for host in &used {
        events.extend(set_role(state, at, host, Reserve::No));
    }
    if !used.is_empty() && state.segment_of(name).is_some() {
        events.extend(set_role(state, at, name, Reserve::Reserved));
    }
    events
}

/// Resets the availability of a host that has left its segment, and releases its stand-ins. Nova is not told of the
/// reset.
pub(super) fn released(state: &mut State, at: LogIndex, name: &HostId) -> Vec<Event> {
    if let Some(host) = state.hosts.get_mut(name) {
        let before = std::mem::take(&mut host.service);
        // These fields stay, because they guard against late calls to Nova and against orders in the host's queue.
        host.service.quiet_from = before.quiet_from;
        host.service.servers.serves_since = before.servers.serves_since;
        host.service.servers.departed = before.servers.0.departed;
    }
    give_back(state, at, name)
}

/// Returns whether a host holds a libvirt guest, or a Nova server was evacuated to it or is on its way there.
fn has_guests(state: &State, name: &HostId) -> bool {
    let evacuated_here = EvacuationStage::Evacuated(name.clone());
    let mut servers = state.evacuations.values().flat_map(|evacuation| evacuation.evacuees.values());
    servers.any(|server| server.stage == evacuated_here || server.route.to.as_ref() == Some(name))
        || state.instances.values().any(|guest| guest.is_held_by(name))
}

/// Sets a host's role, and schedules an update of its compute service. Returns an event if the role has changed.
fn set_role(state: &mut State, at: LogIndex, name: &HostId, role: Reserve) -> Option<Event> {
    service::schedule_update(state, at, name);
    let host = state.hosts.get_mut(name)?;
    if host.service.reserve == role {
        return None;
    }
    host.service.reserve = role.clone();
    Some(Event::ServiceChanged { host: name.clone(), news: ServiceChange::Reserve(role) })
}
