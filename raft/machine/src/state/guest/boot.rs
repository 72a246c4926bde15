//! What becomes of a host's guests when one of its boots ends and the next is admitted.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::policy::guard::needs_power;
use crate::state::{Cluster, Host, Instance, State, instance, may_run_on, recovery};
use crate::{Event, GuestAction, HostId, InstanceId, InstanceState, LogIndex, Refusal};

/// Returns whether a host that rebooted is admitted without a fence and keeps its guests, because no fence may be decided.
pub(crate) fn is_readmitted_in_place(state: &State, host: &Host) -> bool {
    let takes_requests = host.agent.as_ref().is_some_and(|agent| agent.details.is_some());
    let is_held = host.enrolment.is_none() || state.cluster().is_some_and(|cluster| !cluster.armed);
    takes_requests && is_held && !needs_power(state, host) && !state.platform(&host.id).is_nova()
}

/// Resolves the open requests of a host that was just fenced: a guest that was to start is recovered, one that was to stop is not.
pub(in crate::state) fn owner_died(state: &mut State, host: &HostId) {
    let open = state.instances_of(host).filter_map(|row| Some((row.id, row.requested_power()?)));
    for (id, is_to_run) in open.collect::<Vec<_>>() {
        let Some(row) = state.instances.get_mut(&id) else { continue };
        row.drop_power_request();
        if row.state != InstanceState::Migrated {
            row.state = if is_to_run { InstanceState::Crashed } else { InstanceState::Stopped };
        }
    }
}

/// Requests the starts that are due on a host that was admitted after a boot.
///
/// `unfenced` is what its earlier boots ran, if they ended without a fence.
pub(in crate::state) fn admitted(
    state: &mut State,
    at: LogIndex,
    host: &HostId,
    unfenced: Option<BTreeSet<InstanceId>>,
) -> Vec<Event> {
    let facts = state.host(host).and_then(|row| row.agent.as_ref()).filter(|agent| agent.details.is_some());
    let Some(running) = facts.map(|agent| agent.running.clone()) else { return Vec::new() };
    let mut events = unfenced.map(|ran| end_boot(state, at, host, &ran)).unwrap_or_default();
    let was_armed = state.cluster().is_some_and(Cluster::was_armed);
    let is_down =
        |row: &&Instance| row.recovery.is_none() && row.state != InstanceState::Migrated && !running.contains(&row.id);
    for id in state.instances_of(host).filter(is_down).map(|row| row.id).collect::<Vec<_>>() {
        let Some(row) = state.instances.get_mut(&id) else { continue };
        let was_to_run = row.requested_power().unwrap_or(row.state.dies_with_its_owner());
        row.drop_power_request();
        row.state = InstanceState::Stopped;
        let Some(details) = row.details.as_mut().map(Arc::make_mut) else { continue };
        details.start_deferred = false;
        let autostarts = details.autostart && !row.tracking.undefined;
        if was_armed && row.ha_enabled && (autostarts || was_to_run) {
            events.push(row.open_request(at, if autostarts { GuestAction::Autostart } else { GuestAction::Restart }));
        }
    }
    events
}

/// Ends the start orders to a boot that is over, and gives the host what had just been migrated to that boot.
fn end_boot(state: &mut State, at: LogIndex, host: &HostId, ran: &BTreeSet<InstanceId>) -> Vec<Event> {
    let ordered = state.instances_in_recovery().filter_map(|row| Some((row.id, row.assignment()?.clone())));
    let mut events = Vec::new();
    for (id, order) in ordered.filter(|(_, order)| order.host == *host).collect::<Vec<_>>() {
        events.extend(recovery::refused(state, id, &order, Refusal::WrongBoot, ""));
    }
    let has_arrived = |row: &&Instance| {
        row.state == InstanceState::Migrated && row.recovery.is_none() && may_run_on(state, row.id).next().is_none()
    };
    let arrived = ran.iter().filter_map(|id| state.instance(id)).filter(has_arrived);
    let arrived = arrived.map(|row| (row.id, host.clone())).collect();
    events.extend(instance::give(state, at, arrived));
    events
}
