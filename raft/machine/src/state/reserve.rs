//! Reserved hosts: kept free, consumed when a host dies, and given back when it returns.
//!
//! ```text
//! reserved ─ a host dies ─▶ stands in ─ that host is admitted ─┬─ it got nothing ─▶ reserved
//!                                                              └─ else ─▶ ordinary, and the host that is back is reserved
//! ```
//!
//! No instance is moved back for this: the reserve is as large as before because two hosts change places.

use super::apply::Effect;
use super::host::Group;
use super::openstack::service;
use super::{EvacuationStage, State};
use crate::{Event, HostId, LogIndex, Reason, Rejected, Reply, Reserve, ServiceChange};

/// Applies an operator's choice, which overrides a monitor's report. Repeating it updates Nova again.
pub(super) fn set(state: &mut State, at: LogIndex, name: &HostId, reserve: Reserve) -> Effect {
    let host = state.hosts.get_mut(name).ok_or_else(|| Rejected::UnknownHost(name.clone()))?;
    if host.enrolment.is_none() {
        return Err(Rejected::Held(Reason::NotEnrolled));
    }
    host.service.is_stopped = false;
    Ok((Reply::Done, mark(state, at, name, reserve).into_iter().collect()))
}

/// Makes a reserved host the replacement of a dead one. A host that gets its own instances back replaces none.
pub(super) fn consume(state: &mut State, at: LogIndex, name: &HostId, dead: &HostId) -> Option<Event> {
    state.hosts.get(name).filter(|host| host.service.reserve == Reserve::Reserved)?;
    let is_back = state.hosts.get(dead)?.up_boot().is_some();
    mark(state, at, name, if is_back { Reserve::No } else { Reserve::StandsIn(dead.clone()) })
}

/// Releases the replacements of a host that is back, or has left its segment.
pub(super) fn give_back(state: &mut State, at: LogIndex, name: &HostId) -> Vec<Event> {
    let others = state.hosts.group(&Group::StandsInFor(name.clone()));
    let (used, unused): (Vec<HostId>, Vec<HostId>) =
        others.map(|host| host.id.clone()).partition(|host| is_used(state, host));
    let mut events = Vec::new();
    for host in &unused {
        events.extend(mark(state, at, host, Reserve::Reserved));
    }
    for host in &used {
        events.extend(mark(state, at, host, Reserve::No));
    }
    if !used.is_empty() && state.segment_of(name).is_some() {
        events.extend(mark(state, at, name, Reserve::Reserved));
    }
    events
}

/// Resets the availability of a host that left its segment, except what guards against late calls and against the
/// orders in its queue. Nova is not updated.
pub(super) fn released(state: &mut State, at: LogIndex, name: &HostId) -> Vec<Event> {
    if let Some(host) = state.hosts.get_mut(name) {
        let before = std::mem::take(&mut host.service);
        host.service.quiet_from = before.quiet_from;
        host.service.servers.serves_since = before.servers.serves_since;
        host.service.servers.departed = before.servers.0.departed;
    }
    give_back(state, at, name)
}

/// Returns whether instances came to a host, or are on their way to it.
fn is_used(state: &State, name: &HostId) -> bool {
    let there = EvacuationStage::Evacuated(name.clone());
    let mut evacuees = state.evacuations.values().flat_map(|row| row.evacuees.values());
    evacuees.any(|row| row.stage == there || row.route.to.as_ref() == Some(name))
        || state.instances.values().any(|row| row.holder().is_some_and(|(host, _, _)| host == name))
}

fn mark(state: &mut State, at: LogIndex, name: &HostId, reserve: Reserve) -> Option<Event> {
    service::schedule_update(state, at, name);
    let before = std::mem::replace(&mut state.hosts.get_mut(name)?.service.reserve, reserve.clone());
    (before != reserve).then(|| Event::ServiceChanged { host: name.clone(), news: ServiceChange::Reserve(reserve) })
}
