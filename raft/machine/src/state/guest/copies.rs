//! Copies of guests on a host that returns from a fence: which are stopped, and which are adopted.

use crate::state::{Host, Instance, State, may_run_on, recovery};
use crate::{BootId, Event, GuestEvent, HostId, InstanceId, InstanceState};

/// Returns whether the copy on a returning host must be stopped. The only copy never is, nor that of an unprotected
/// guest (S10).
pub(in crate::state) fn is_second_copy(state: &State, row: &Instance, host: &Host) -> bool {
    let is_stray = row.is_stray_on(host);
    if !is_stray || !state.guards_guests() {
        return is_stray;
    }
    // Of copies on several returning hosts the owner's survives, or else the first by name.
    let rank = |host: &Host| (host.fence().is_some(), host.id != row.owner, host.id.clone());
    let runs_on_owner = row.recovery.is_none() && row.state == InstanceState::Running;
    let runs_on_another = may_run_on(state, row.id).any(|other| rank(other) < rank(host));
    // A copy that Ceph has cut off never writes again, so it only keeps the guest from its recovery.
    row.ha_enabled && (row.assignment().is_some() || runs_on_owner || runs_on_another || state.is_cut_off(row, host))
}

/// Returns whether a returning host lists another host's guest as paused on its way in. libvirt shows a start that
/// hangs like a live migration, so admission waits until it is known which of the two it is.
pub(in crate::state) fn may_become_second_copy(row: &Instance, host: &Host) -> bool {
    let is_arriving =
        host.agent.as_ref().is_some_and(|agent| agent.details.is_some() && agent.moving.contains(&row.id));
    is_arriving && row.ha_enabled && row.owner != host.id
}

/// Returns whether a guest in recovery runs on a returning host, and stays there once that host is admitted.
pub(in crate::state) fn is_adopted(state: &State, row: &Instance) -> bool {
    let keeps = |host: &Host| host.fence().is_some() && !is_second_copy(state, row, host);
    state.guards_guests() && may_run_on(state, row.id).any(keeps)
}

/// Returns the copies that a boot of a host is being ordered to stop.
pub(in crate::state) fn second_copies(state: &State, host: &HostId, boot: BootId) -> Vec<InstanceId> {
    let has_returned = |row: &&Host| {
        row.fence().is_some() && (!state.is_fenced_boot(host, boot) || state.fenced_but_alive(row).is_some())
    };
    let Some(host) = state.host(host).filter(|_| state.guards_guests()).filter(has_returned) else { return Vec::new() };
    let listed = host.agent.iter().filter(|agent| agent.boot == boot).flat_map(|agent| &agent.running);
    listed.filter(|id| state.instance(id).is_some_and(|row| is_second_copy(state, row, host))).copied().collect()
}

/// Returns an event for each of those copies that the host has stopped listing.
pub(in crate::state) fn stopped_copies(state: &State, host: &HostId, copies: &[InstanceId]) -> Vec<Event> {
    let is_gone = |id: &&InstanceId| state.host(host).is_some_and(|row| !recovery::may_run(state, row, **id));
    let event = |row: &Instance| {
        let runs = row.assignment().is_some() || (row.recovery.is_none() && row.state == InstanceState::Running);
        let was_only = !runs && may_run_on(state, row.id).next().is_none();
        Event::InstanceChanged { instance: row.id, host: host.clone(), what: GuestEvent::CopyStopped { was_only } }
    };
    copies.iter().filter(is_gone).filter_map(|id| state.instance(id)).map(event).collect()
}
