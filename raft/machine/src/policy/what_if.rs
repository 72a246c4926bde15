//! The analysis behind `whatif`: what the fencing limits and the planner would do if some hosts died at once.

use std::collections::{BTreeMap, BTreeSet};

use super::losses;
use super::recovery::loss;
use crate::command::Destination;
use crate::id::{HostId, InstanceId};
use crate::reason::Reason;
use crate::state::fence::limits;
use crate::state::{Host, Instance, State};

/// What would follow the death of one host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Loss<'a> {
    /// The host.
    pub host: &'a Host,
    /// What the log holds against its fence. [`crate::protection::assess_loss`] also knows voters and devices.
    pub held: Option<Reason>,
    /// Its running libvirt guests, each with its destination once the host is fenced; `None` if it is not protected.
    pub guests: Vec<(&'a Instance, Option<Destination>)>,
    /// For each guest that would find no place, what the hosts lack for it.
    pub lacks: BTreeMap<InstanceId, String>,
}

/// Where the planner would put one guest.
struct Plan {
    destination: Destination,
    /// What the hosts lack, if it finds no place.
    lack: Option<String>,
}

type Plans = BTreeMap<InstanceId, Plan>;

/// Returns what would follow if these hosts died now. Names that are not known are left out.
pub fn what_if<'a>(state: &'a State, lost: &BTreeSet<HostId>) -> Vec<Loss<'a>> {
    what_if_without(state, lost, &BTreeSet::new())
}

/// Like [`what_if`], where the hypervisors of some other hosts do not answer.
pub fn what_if_without<'a>(
    state: &'a State,
    lost: &BTreeSet<HostId>,
    hypervisors_down: &BTreeSet<HostId>,
) -> Vec<Loss<'a>> {
    let mut plans = Plans::new();
    losses::plan(state, Some(lost), hypervisors_down, &mut |planner, layout, guests| {
        for guest in guests {
            let destination = loss::destination(state, planner, layout, guest);
            let lack = match planner.host_of(layout, guest) {
                Some(_) => None,
                None => Some(loss::explain_unplaced(planner, layout, guest)),
            };
            plans.insert(planner.guests[guest].row.id, Plan { destination, lack });
        }
    });
    let hosts = lost.iter().filter_map(|id| state.host(id));
    hosts.map(|host| loss_of(state, host, lost, &plans)).collect()
}

fn loss_of<'a>(state: &'a State, host: &'a Host, lost: &BTreeSet<HostId>, plans: &Plans) -> Loss<'a> {
    let held = limits::reason_to_hold_if_dead(state, host, lost);
    let mut loss = Loss { host, held, guests: Vec::new(), lacks: BTreeMap::new() };
    // Nova places its own servers.
    if state.platform(&host.id).is_nova() {
        return loss;
    }
    for guest in state.instances_of(&host.id).filter(|guest| state.occupies_owner(guest)) {
        let destination = if guest.ha_enabled { destination_of(state, guest, lost, plans) } else { None };
        loss.guests.push((guest, destination));
        if let Some(plan) = plans.get(&guest.id)
            && let Some(lack) = &plan.lack
        {
            loss.lacks.insert(guest.id, lack.clone());
        }
    }
    loss
}

fn destination_of(state: &State, guest: &Instance, lost: &BTreeSet<HostId>, plans: &Plans) -> Option<Destination> {
    // A start that is under way goes on, unless its target dies too.
    if let Some(assignment) = guest.assignment()
        && !lost.contains(&assignment.host)
    {
        return Some(Destination::Host { host: assignment.host.clone(), boot: assignment.boot });
    }
    if let Some(why) = loss::without_recovery(state, guest) {
        return Some(Destination::Parked(why));
    }
    plans.get(&guest.id).map(|plan| plan.destination.clone())
}
