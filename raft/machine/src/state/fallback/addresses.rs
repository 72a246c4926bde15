//! The addresses at which a host would be blocklisted in Ceph (rule 56 in deploy/docs/safety.md).
//!
//! They are the addresses of the agent's own client and, from cluster version 6 on, those of its guests' clients. The
//! log remembers them until the host boots again, because a client keeps its address and may return after an outage.
//!
//! Invariant: no address is listed that another host uses or could take over.

use std::collections::BTreeSet;

use super::update;
use crate::fallback::{CephAccess, CephClient, CephUsage, Fallbacks, ceph_identity};
use crate::id::HostId;
use crate::state::{AgentFacts, Host, State};
use crate::version::Version;

/// Pools and addresses that are remembered for one boot. A host with more is not blocklisted.
const CLIENTS_MAX: usize = 128;

impl Host {
    pub(crate) fn ceph_usage(&self) -> Option<&CephUsage> {
        Some(&self.storage()?.ceph)
    }

    /// Returns every client that its agent has had in this boot.
    pub(crate) fn ceph_clients(&self) -> BTreeSet<CephClient> {
        let mut clients = self.agent.as_ref().map(reported_clients).unwrap_or_default();
        if let Some(fallbacks) = self.fallbacks() {
            clients.extend(fallbacks.ceph_clients.iter().cloned());
        }
        clients
    }

    /// Returns every address that its guests have used in this boot.
    fn guest_addresses(&self) -> impl Iterator<Item = &String> {
        let guests = self.ceph_usage().into_iter().flat_map(|usage| usage.guests.values());
        guests.flat_map(|clients| &clients.addresses).chain(&self.fallback_evidence().guest_addresses)
    }

    /// Returns every address by which any Ceph cluster has known this boot. Some are repeated.
    pub(crate) fn all_ceph_addresses(&self) -> impl Iterator<Item = &String> {
        let readings = self.storage().into_iter().flat_map(|report| report.stores.values());
        let reported = readings.map(|reading| &reading.client_address).filter(|address| !address.is_empty());
        let remembered = self.fallbacks().into_iter().flat_map(|fallbacks| &fallbacks.ceph_clients);
        reported.chain(remembered.map(|client| &client.address)).chain(self.guest_addresses())
    }

    /// Returns those of its addresses that no other machine can take over.
    pub(in crate::state) fn fixed_ceph_addresses(&self) -> BTreeSet<String> {
        let movable = self.movable_addresses();
        self.all_ceph_addresses().filter(|address| !movable.contains(*address)).cloned().collect()
    }

    pub(crate) fn has_used_ceph_address(&self, address: &str) -> bool {
        self.all_ceph_addresses().any(|own| own == address)
    }

    fn movable_addresses(&self) -> BTreeSet<String> {
        let reported = self.ceph_usage().into_iter().flat_map(|usage| &usage.movable);
        reported.chain(&self.fallback_evidence().movable_addresses).cloned().collect()
    }
}

/// Returns the agent's own clients in one report.
fn reported_clients(agent: &AgentFacts) -> BTreeSet<CephClient> {
    let mut clients = BTreeSet::new();
    for (store, reading) in agent.storage().into_iter().flat_map(|report| &report.stores) {
        if !reading.client_address.is_empty() {
            let address = reading.client_address.clone();
            clients.insert(CephClient { store: store.clone(), identity: reading.identity.clone(), address });
        }
    }
    clients
}

impl State {
    pub(crate) fn knows_ceph_clients(&self) -> bool {
        self.version() >= Version::KNOWS_CEPH_CLIENTS
    }

    /// Returns the cluster in which a host's segment blocklists.
    pub(crate) fn ceph_access(&self, host: &Host) -> Option<&CephAccess> {
        self.fencing_options(host)?.ceph.0.as_ref()
    }

    /// Returns the addresses at which a host would be blocklisted, or why it would not be.
    pub fn blockable_addresses(&self, host: &Host) -> Result<BTreeSet<String>, String> {
        let other_user = |address: &str| {
            let other = self.hosts().find(|other| other.id != host.id && other.has_used_ceph_address(address))?;
            Some(&other.id)
        };
        let addresses = self.own_ceph_addresses(host, other_user)?;
        if self.knows_ceph_clients() && !self.would_blocklist_recover_a_guest(host, &addresses) {
            return Err("that would let none of its guests be recovered".into());
        }
        Ok(addresses)
    }

    /// Returns the addresses that are a host's alone, or why they would not shut it out. `other_user` finds another
    /// host that has an address.
    pub(crate) fn own_ceph_addresses<'a>(
        &self,
        host: &Host,
        other_user: impl Fn(&str) -> Option<&'a HostId>,
    ) -> Result<BTreeSet<String>, String> {
        let fsid = &self.ceph_access(host).ok_or("its segment has no Ceph fencing")?.fsid;
        let clients = host.ceph_clients();
        let guest_addresses = BTreeSet::from_iter(host.guest_addresses().cloned());
        let movable = host.movable_addresses();
        if clients.len().max(guest_addresses.len()).max(movable.len()) > CLIENTS_MAX {
            return Err(format!("it has used more than {CLIENTS_MAX} pools and addresses since its boot"));
        }
        let mut addresses = addresses_in(fsid, &clients);
        if addresses.is_empty() {
            return Err(match clients.first() {
                Some(other) => format!("it uses {}, and its segment names {fsid}", other.identity),
                None => "its agent has reported no address by which Ceph knows it".into(),
            });
        }

        // A dark host can open a new client at any time, and that would come from where the agent's newest one does.
        let indispensable = match &host.agent {
            Some(agent) if self.knows_ceph_clients() => addresses_in(fsid, &reported_clients(agent)),
            Some(_) | None => addresses.clone(),
        };
        for address in &indispensable {
            if let Some(other) = other_user(address) {
                return Err(format!("Ceph knows host {other} by the same address, {address}"));
            }
            if movable.contains(address) {
                return Err(format!(
                    "it reaches Ceph from {address}, an additional address that could move to another host"
                ));
            }
        }
        addresses.extend(guest_addresses);
        addresses.retain(|address| !movable.contains(address) && other_user(address).is_none());
        Ok(addresses)
    }
}

fn addresses_in(fsid: &str, clients: &BTreeSet<CephClient>) -> BTreeSet<String> {
    let identity = ceph_identity(fsid);
    clients.iter().filter(|client| client.identity == identity).map(|client| client.address.clone()).collect()
}

/// Adds the addresses of a host's new report to those of its boot.
pub(super) fn remember(state: &mut State, name: &HostId, before: Option<&AgentFacts>) {
    let Some(host) = state.host(name) else { return };
    let before = before.filter(|before| Some(before.boot) == host.reported_boot());
    if before.is_none() && host.fallbacks().is_some() {
        update(state, name, forget_boot);
    }

    let Some(host) = state.host(name) else { return };
    // What is remembered stays if Ceph fencing is switched off, because a proof may rest on it.
    if state.ceph_access(host).is_none() {
        return;
    }
    let mut clients = host.ceph_clients();
    // The segment may have opted in since the previous report.
    clients.extend(before.map(reported_clients).unwrap_or_default());
    if state.knows_ceph_clients() {
        // After a failed check, an agent of 0.3.0 reports its old address without a cluster.
        clients.retain(|client| !client.identity.is_empty());
    }
    let guest_addresses = host.guest_addresses().cloned().collect();
    let movable = host.movable_addresses();
    update(state, name, |fallbacks| {
        fallbacks.ceph_clients = bounded(clients);
        fallbacks.evidence.guest_addresses = bounded(guest_addresses);
        fallbacks.evidence.movable_addresses = bounded(movable);
    });
}

fn forget_boot(fallbacks: &mut Fallbacks) {
    fallbacks.ceph_clients.clear();
    fallbacks.evidence.guest_addresses.clear();
    fallbacks.evidence.movable_addresses.clear();
}

/// Keeps one item past the limit, which shows that there were too many.
fn bounded<T: Ord>(items: BTreeSet<T>) -> BTreeSet<T> {
    items.into_iter().take(CLIENTS_MAX + 1).collect()
}
