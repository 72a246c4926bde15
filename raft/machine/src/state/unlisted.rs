//! The hosts from which the cluster needs a new inventory.

use std::collections::BTreeMap;

use super::{Agenda, Host, State, recovery};
use crate::id::HostId;
use crate::outcome::InstanceState;
use crate::token::LogIndex;

impl State {
    /// Returns the hosts from which the cluster needs a new inventory, each with the entry that it must postdate.
    ///
    /// A host is included if it has not listed a guest that was started there, if it can tell whether a guest died on
    /// another host, if its inventory is too old to locate a guest, or if a Nova evacuation to it has failed. A report
    /// in flight may be new enough; otherwise the agent sends one when it is asked.
    pub fn unlisted(&self) -> BTreeMap<HostId, LogIndex> {
        unlisted(self, self.hosts())
    }
}

/// Keeps [`State::unlisted`] current without a look at every host and guest.
#[derive(Debug, Default)]
pub struct UnlistedHosts {
    /// The hosts whose own inventory may call for a new one.
    candidates: Agenda,
}

impl UnlistedHosts {
    /// Returns what [`State::unlisted`] returns.
    pub fn update(&mut self, state: &State) -> BTreeMap<HostId, LogIndex> {
        self.candidates.add_changed(state);
        let mut candidates = Vec::new();
        for host in self.candidates.take().iter().filter_map(|id| state.host(id)) {
            if recovery::may_have_stale_inventory(state, host) || !unlisted_starts(state, host).is_empty() {
                self.candidates.add(&host.id);
                candidates.push(host);
            }
        }
        unlisted(state, candidates.into_iter())
    }
}

fn unlisted<'a>(state: &'a State, candidates: impl Iterator<Item = &'a Host>) -> BTreeMap<HostId, LogIndex> {
    let mut requests = Vec::from_iter(recovery::inventories_to_request(state).chain(state.targets_to_list()));
    requests.extend(state.hosts_to_search());
    for host in candidates {
        for since in unlisted_starts(state, host).into_iter().chain(recovery::stale_inventory(state, host)) {
            requests.push((&host.id, since));
        }
    }
    let mut hosts: BTreeMap<HostId, LogIndex> = BTreeMap::new();
    for (host, since) in requests {
        // An inventory that postdates the latest entry answers the host's other requests too.
        let latest = hosts.entry(host.clone()).or_insert(since);
        *latest = since.max(*latest);
    }
    hosts
}

/// Returns the entries that started those running guests of a host that it does not list, if it is up.
fn unlisted_starts(state: &State, host: &Host) -> Vec<LogIndex> {
    let Some(agent) = &host.agent else { return Vec::new() };
    if host.up_boot().is_none() {
        return Vec::new();
    }
    let mut starts = Vec::new();
    for guest in state.instances_of(&host.id) {
        if guest.state == InstanceState::Running && guest.recovery.is_none() && !agent.running.contains(&guest.id) {
            starts.extend(guest.started_at);
        }
    }
    starts
}
