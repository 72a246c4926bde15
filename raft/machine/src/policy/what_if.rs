//! What-if analysis: what the fencing limits and the planner would do if some hosts died at once.

use std::collections::{BTreeMap, BTreeSet};

use super::assessment::plans::plan_loss;
use super::guard;
use super::recovery::loss;
use crate::{Destination, Host, HostId, Instance, InstanceId, Reason, State};

/// What would follow the death of one host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Loss<'a> {
    /// The host.
    pub host: &'a Host,
    /// What the log holds against its fence. [`crate::protection::assess_loss`] also knows voters and devices.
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
    let plans = plan_loss(state, lost, hypervisors_down);
    let destination = |guest: &Instance| match guest.assignment().filter(|order| !lost.contains(&order.host)) {
        Some(order) => Some(Destination::Host { host: order.host.clone(), boot: order.boot }),
        None => match loss::without_recovery(state, guest) {
            Some(why) => Some(Destination::Parked(why)),
            None => plans.of(guest).map(|plan| plan.destination.clone()),
        },
    };
    let running = |host: &'a Host| {
        let is_libvirt = !state.platform(&host.id).is_nova();
        state.instances_of(&host.id).filter(move |row| is_libvirt && row.state.dies_with_its_owner())
    };
    let loss = |host: &'a Host| Loss {
        host,
        held: guard::holds_if_dead(state, host, lost),
        guests: running(host).map(|row| (row, row.ha_enabled.then(|| destination(row)).flatten())).collect(),
        lacks: running(host).filter_map(|row| Some((row.id, plans.of(row)?.lack.clone()?))).collect(),
    };
    lost.iter().filter_map(|id| state.host(id)).map(loss).collect()
}
