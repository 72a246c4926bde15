//! What-if analysis: what the fencing limits and the recovery planner would do if some hosts died at once.

use std::collections::BTreeSet;

use super::{guard, recovery};
use crate::{Destination, Host, HostId, Instance, Reason, State};

/// What would follow the death of one host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Loss<'a> {
    /// The host.
    pub host: &'a Host,
    /// What would hold its fence back, and with it every recovery.
    pub held: Option<Reason>,
    /// Its running libvirt guests, each with its destination once the host is fenced; `None` if it is not protected.
    pub guests: Vec<(&'a Instance, Option<Destination>)>,
}

/// Returns what would follow if these hosts died now. Names that are not known are left out.
pub fn what_if<'a>(state: &'a State, lost: &BTreeSet<HostId>) -> Vec<Loss<'a>> {
    let hosts: Vec<&Host> = lost.iter().filter_map(|id| state.host(id)).collect();
    let running = |host: &'a Host| {
        let is_libvirt = !state.platform(&host.id).is_nova();
        state.instances_of(&host.id).filter(move |row| is_libvirt && row.state.dies_with_its_owner())
    };
    let displaced = hosts.iter().copied().flat_map(running).filter(|row| row.ha_enabled).collect();
    let mut places = recovery::simulate(state, |host| !lost.contains(&host.id), displaced);
    let loss = |host: &'a Host| Loss {
        host,
        held: guard::holds_if_dead(state, host, lost),
        guests: running(host).map(|row| (row, places.remove(&row.id))).collect(),
    };
    hosts.into_iter().map(loss).collect()
}
