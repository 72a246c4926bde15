//! What-if analysis: what the fencing limits and the planner would do if some hosts died at once.

use std::collections::{BTreeMap, BTreeSet};

use super::guard;
use super::planner::{Goal, Planner};
use super::recovery::loss;
use crate::{Destination, Host, HostId, Instance, InstanceId, Reason, SegmentId, State};

/// What would follow the death of one host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Loss<'a> {
    /// The host.
    pub host: &'a Host,
    /// What would hold its fence back, and with it every recovery.
    pub held: Option<Reason>,
    /// Its running libvirt guests, each with its destination once the host is fenced; `None` if it is not protected.
    pub guests: Vec<(&'a Instance, Option<Destination>)>,
    /// What those are lacking that would find no place.
    pub lacks: BTreeMap<InstanceId, String>,
}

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
    let hosts: Vec<&Host> = lost.iter().filter_map(|id| state.host(id)).collect();
    let running = |host: &'a Host| {
        let is_libvirt = !state.platform(&host.id).is_nova();
        state.instances_of(&host.id).filter(move |row| is_libvirt && row.state.dies_with_its_owner())
    };
    let mut places = BTreeMap::new();
    let mut by_segment: BTreeMap<&SegmentId, Vec<&Instance>> = BTreeMap::new();
    // Guests that wait for a target already compete for the same room.
    let waiting = state.instances_in_recovery().filter(|row| row.assignment().is_none() && !lost.contains(&row.owner));
    for guest in hosts.iter().copied().flat_map(running).filter(|row| row.ha_enabled).chain(waiting) {
        match (loss::without_recovery(state, guest), state.segment_of(&guest.owner), guest.assignment()) {
            (_, _, Some(order)) if !lost.contains(&order.host) => {
                places.insert(guest.id, Destination::Host { host: order.host.clone(), boot: order.boot });
            }
            (None, Some(segment), _) => by_segment.entry(&segment.id).or_default().push(guest),
            (why, ..) => places.extend(why.map(|why| (guest.id, Destination::Parked(why)))),
        }
    }
    let unheard = loss::unheard_hosts(state, hypervisors_down);
    let mut lacks = BTreeMap::new();
    for (segment, guests) in by_segment {
        let Some(segment) = state.segment(segment) else { continue };
        let requests = Vec::from_iter(guests.iter().copied().map(loss::request));
        let excluded = |host: &Host| unheard.get(&host.id).copied();
        let planner = Planner::new(state, segment, &requests, &excluded, loss::eligibility(state, segment));
        let mut layout = planner.layout.clone();
        layout.lose(&Vec::from_iter(lost.iter().filter_map(|host| planner.index_of(host))));
        let left = planner.plan(&mut layout, &Vec::from_iter(0..guests.len()), Goal::Best);
        lacks.extend(left.into_iter().map(|guest| (guests[guest].id, loss::lack(&planner, &layout, guest))));
        places.extend(
            (0..guests.len()).map(|guest| (guests[guest].id, loss::destination(state, &planner, &layout, guest))),
        );
    }
    let loss = |host: &'a Host| Loss {
        host,
        held: guard::holds_if_dead(state, host, lost),
        guests: running(host).map(|row| (row, places.remove(&row.id))).collect(),
        lacks: running(host).filter_map(|row| lacks.remove_entry(&row.id)).collect(),
    };
    hosts.into_iter().map(loss).collect()
}
