//! Guests of a host whose boot has ended, by a fence or by a reboot.
//!
//! | when | guest | result |
//! | --- | --- | --- |
//! | the fence is proven | It was to start. | It counts as crashed, so that it is recovered. |
//! | the fence is proven | It was to stop. | It counts as stopped, and stays down. |
//! | the fence is proven | It was being live-migrated. | That request is dropped, so it explains no departure. |
//! | a new boot is admitted | It is down, and has autostart. | `Autostart` starts it, even while disarmed. |
//! | a new boot is admitted | It is down, and was to run. | `Restart` starts it once the cluster is armed. |
//!
//! Invariant: a start is requested only for a protected guest, and only after the cluster was first armed (S11 in
//! deploy/docs/safety.md).

use std::sync::Arc;

use crate::event::Event;

use crate::id::{BootId, HostId, InstanceId};
use crate::outcome::{InstanceState, Refusal};
use crate::state::fence::limits::needs_power;
use crate::state::openstack::evacuation;
use crate::state::{Host, HostState, State, recovery};
use crate::token::LogIndex;

/// Returns whether a host that rebooted is admitted without a fence and keeps its guests: it announced the reboot, or
/// no fence may be decided.
pub(crate) fn is_readmitted_in_place(state: &State, host: &Host) -> bool {
    if needs_power(state, host) {
        // Nothing proves yet that the lost boot is over.
        return false;
    }
    let is_fence_ordered = host.life.order.is_some();
    let is_planned_reboot = host.announced_stop().is_some() && !is_fence_ordered;
    if state.platform(&host.id).is_nova() {
        // An evacuation that is under way may have the ended boot as its target, which only a fence resolves.
        return is_planned_reboot && !is_any_evacuation_under_way(state);
    }
    let may_be_fenced = host.enrolment.is_some() && state.is_armed_for(&host.id);
    // Without a fence there is no recovery, so only requests can start the guests again.
    host.takes_guest_requests() && (is_planned_reboot || !may_be_fenced)
}

fn is_any_evacuation_under_way(state: &State) -> bool {
    state.evacuations.values().any(|record| evacuation::is_under_way(state, &record.host))
}

/// Resolves the open requests of a host that was just fenced: a guest that was to start is recovered, and one that was
/// to stop is not. This must run before the recoveries are opened, because they go by the states that it sets.
pub(in crate::state) fn resolve_requests_of_fenced_host(state: &mut State, host: &HostId) {
    if state.guards_disks() {
        drop_live_migrations(state, host);
    }
    let mut resolved = Vec::new();
    for guest in state.instances_of(host) {
        if guest.is_start_cancelled() {
            // Only the target of that start knows whether it took effect, so the request waits for it.
            continue;
        }
        let is_to_run = guest.requested_power().unwrap_or(state.outlives_its_owner(guest));
        // Without a request, only a desired state can differ from what the guest's state says.
        let is_decided = guest.requested_power().is_some()
            || (guest.recovery.is_none() && is_to_run != guest.state.dies_with_its_owner());
        if is_decided {
            resolved.push((guest.id, if is_to_run { InstanceState::Crashed } else { InstanceState::Stopped }));
        }
    }
    for (id, new_state) in resolved {
        let Some(guest) = state.instances.get_mut(&id) else { continue };
        guest.drop_power_request();
        // A guest that has migrated away did not end with this host.
        if guest.state != InstanceState::Migrated {
            guest.state = new_state;
        }
    }
}

/// Drops the live migrations from a host that will never say whether they have succeeded.
fn drop_live_migrations(state: &mut State, host: &HostId) {
    let sent = state.instances_of(host).filter(|guest| guest.migration().is_some_and(|open| open.target_ready));
    for id in Vec::from_iter(sent.map(|guest| guest.id)) {
        if let Some(guest) = state.instances.get_mut(&id) {
            guest.drop_power_request();
        }
    }
}

/// Requests the starts that are due on a host that was admitted after a boot. `is_unfenced` means that its previous
/// boot ended without a fence.
pub(in crate::state) fn request_starts_after_boot(
    state: &mut State,
    at: LogIndex,
    host: &HostId,
    is_unfenced: bool,
) -> Vec<Event> {
    let Some(agent) = state.host(host).and_then(|host| host.agent.as_ref()) else { return Vec::new() };
    if agent.details.is_none() {
        // This agent is too old to carry out requests.
        return Vec::new();
    }
    let running = agent.running.clone();

    let mut events = Vec::new();
    if is_unfenced {
        // An order to start is valid for one boot (rule 38), and no fence has cancelled those to the previous one.
        events.extend(end_start_orders(state, host));
    }

    let mut down = Vec::new();
    for guest in state.instances_of(host) {
        if guest.recovery.is_none() && guest.state != InstanceState::Migrated && !running.contains(&guest.id) {
            down.push(guest.id);
        }
    }
    for id in down {
        events.extend(restart_after_reboot(state, at, id));
    }
    events
}

/// Restarts a guest that had just been migrated to its owner when that host rebooted without a fence.
pub(in crate::state) fn restart_arrived_guest(state: &mut State, at: LogIndex, id: InstanceId) -> Option<Event> {
    let event = restart_after_reboot(state, at, id);
    // The migration may have left no definition there. If the next report set this flag, that would count as a deletion
    // and cancel the start. The report clears the flag if the guest is defined.
    state.instances.get_mut(&id)?.tracking.undefined = true;
    event
}

/// Marks a guest as stopped by its owner's reboot. It is started again if it has autostart, or was to run.
fn restart_after_reboot(state: &mut State, at: LogIndex, id: InstanceId) -> Option<Event> {
    let guest = state.instance(&id)?;
    // An open request to start or stop the guest outweighs the state that it was in.
    let was_to_run = guest.requested_power().unwrap_or(state.outlives_its_owner(guest));
    let guest = state.instances.get_mut(&id)?;
    guest.drop_power_request();
    guest.state = InstanceState::Stopped;
    // The flag is from the previous boot. A start that is deferred in this one must count as new.
    Arc::make_mut(guest.details.as_mut()?).start_deferred = false;
    state.restarts().boot_ended(state, at, id, was_to_run)
}

/// Treats each recovery's order to start a guest on this host as refused, because the boot that it went to is over.
fn end_start_orders(state: &mut State, host: &HostId) -> Vec<Event> {
    let mut orders = Vec::new();
    for guest in state.instances_in_recovery() {
        if let Some(order) = guest.assignment()
            && order.host == *host
        {
            orders.push((guest.id, order.clone()));
        }
    }
    let mut events = Vec::new();
    for (id, order) in orders {
        events.extend(recovery::record_refusal(state, id, &order, Refusal::WrongBoot, ""));
    }
    events
}

impl State {
    /// Returns whether a guest may have died on a host that it was migrated to. The fence of that host would then
    /// recover it.
    pub(crate) fn may_be_recovered(&self, id: InstanceId) -> bool {
        for host in self.hosts_to_decide_on() {
            if self.lost_at(host).is_some()
                && let Some(agent) = &host.agent
                && (agent.ran_before.contains(&id) || agent.came_before.contains(&id))
            {
                return true;
            }
        }
        recovery::has_open_claim(self, id)
    }
}

/// Returns whether a host's guests belong to this boot of it.
///
/// The admitted boot holds them until its fence is decided, even while the host is lost. A host that was never admitted
/// cannot be fenced, so each of its boots holds them.
pub(crate) fn boot_holds_guests(host: &Host, boot: BootId) -> bool {
    host.state == HostState::New || host.admitted_boot() == Some(boot)
}
