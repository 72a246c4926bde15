//! Guest restarts after a host's reboot and readmission.

use std::sync::Arc;

use crate::policy::guard::needs_power;
use crate::state::openstack::evacuation;
use crate::state::{Cluster, Host, Instance, State, recovery};
use crate::{Event, GuestAction, HostId, InstanceId, InstanceState, LogIndex, Refusal};

/// Returns whether a host that rebooted is admitted without a fence and keeps its guests: it announced the reboot, or
/// no fence may be decided.
pub(crate) fn is_readmitted_in_place(state: &State, host: &Host) -> bool {
    let takes_requests = host.agent.as_ref().is_some_and(|agent| agent.details.is_some());
    let is_held = host.enrolment.is_none() || !state.is_armed_for(&host.id);
    let is_planned = host.announced_stop().is_some() && host.life.order.is_none();
    let keeps_guests = if state.platform(&host.id).is_nova() {
        // An evacuation that is under way may have the ended boot as its target, which only a fence resolves.
        is_planned && state.evacuations.values().all(|row| !evacuation::is_under_way(state, &row.host))
    } else {
        takes_requests && (is_held || is_planned)
    };
    keeps_guests && !needs_power(state, host)
}

/// Resolves the open requests of a host that was just fenced: a guest that was to start is recovered, one that was to
/// stop is not.
pub(in crate::state) fn owner_died(state: &mut State, host: &HostId) {
    // A cancelled start is resolved by its target.
    let own = state.instances_of(host).filter(|row| !row.is_start_cancelled());
    let open = own.filter_map(|row| Some((row.id, row.requested_power()?)));
    for (id, is_to_run) in open.collect::<Vec<_>>() {
        let Some(row) = state.instances.get_mut(&id) else { continue };
        row.drop_power_request();
        if row.state != InstanceState::Migrated {
            row.state = if is_to_run { InstanceState::Crashed } else { InstanceState::Stopped };
        }
    }
}

/// Requests the starts that are due on a host that was admitted after a boot.
pub(in crate::state) fn admitted(state: &mut State, at: LogIndex, host: &HostId, is_unfenced: bool) -> Vec<Event> {
    let facts = state.host(host).and_then(|row| row.agent.as_ref()).filter(|agent| agent.details.is_some());
    let Some(running) = facts.map(|agent| agent.running.clone()) else { return Vec::new() };
    let mut events = if is_unfenced { end_start_orders(state, host) } else { Vec::new() };
    let is_down =
        |row: &&Instance| row.recovery.is_none() && row.state != InstanceState::Migrated && !running.contains(&row.id);
    for id in state.instances_of(host).filter(is_down).map(|row| row.id).collect::<Vec<_>>() {
        events.extend(restart(state, at, id));
    }
    events
}

/// Restarts a guest that had just been migrated to its owner when that host rebooted without a fence.
pub(in crate::state) fn ended_on_arrival(state: &mut State, at: LogIndex, id: InstanceId) -> Option<Event> {
    let event = restart(state, at, id);
    // The migration may have left no definition there, which must not be taken for a deletion. The next report says.
    state.instances.get_mut(&id)?.tracking.undefined = true;
    event
}

/// Marks a guest as stopped by its owner's reboot, and requests its start if it is to run.
fn restart(state: &mut State, at: LogIndex, id: InstanceId) -> Option<Event> {
    let was_armed = state.cluster().is_some_and(Cluster::was_armed);
    let row = state.instances.get_mut(&id)?;
    let was_to_run = row.requested_power().unwrap_or(row.state.dies_with_its_owner());
    row.drop_power_request();
    row.state = InstanceState::Stopped;
    let details = row.details.as_mut().map(Arc::make_mut)?;
    details.start_deferred = false;
    let autostarts = details.autostart && !row.tracking.undefined;
    let action = if autostarts { GuestAction::Autostart } else { GuestAction::Restart };
    (was_armed && row.ha_enabled && (autostarts || was_to_run)).then(|| row.open_request(at, action))
}

/// Ends the start orders to a boot that is over.
fn end_start_orders(state: &mut State, host: &HostId) -> Vec<Event> {
    let ordered = state.instances_in_recovery().filter_map(|row| Some((row.id, row.assignment()?.clone())));
    let mut events = Vec::new();
    for (id, order) in ordered.filter(|(_, order)| order.host == *host).collect::<Vec<_>>() {
        events.extend(recovery::refused(state, id, &order, Refusal::WrongBoot, ""));
    }
    events
}
