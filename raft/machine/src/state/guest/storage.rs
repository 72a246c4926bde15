//! Guests' storage in the state: which storage each guest last ran on, and what agents are to check.
//!
//! A *store* is the address of a place that holds disks, such as a folder or a Ceph pool. The same address may lead to
//! different storage on each host, so agents also report its *identity*, such as Ceph's fsid. The log records the
//! identities when a guest starts, and each start that the cluster orders compares them (rule 52 in
//! deploy/docs/safety.md).

use std::collections::BTreeSet;
use std::sync::Arc;

use super::RecordRules;
use crate::command::InstanceReport;
use crate::event::Event;
use crate::guest::{GuestDetails, Placement};
use crate::id::HostId;
use crate::lifecycle::HostEvent;
use crate::monitor::MonitorEvent;
use crate::outcome::InstanceState;
use crate::state::{AgentFacts, Host, Instance, State, recovery, store_needs};
use crate::store::{StartConditions, StorageReport, Store, StoreIdentities, StoreStatus};
use crate::version::Version;

impl AgentFacts {
    pub(in crate::state) fn storage(&self) -> Option<&StorageReport> {
        self.details.as_ref()?.storage.as_ref()
    }
}

impl Host {
    /// Returns what the host reported last about storage; `None` if its agent checks none.
    pub fn storage(&self) -> Option<&StorageReport> {
        self.agent.as_ref()?.storage()
    }

    /// Returns the addresses whose clients a fence of this host has stopped.
    fn fenced_ceph_addresses(&self) -> BTreeSet<String> {
        match self.blocklisting() {
            Some(record) if record.is_only_proof() => record.addresses.clone(),
            Some(_) | None => self.fixed_ceph_addresses(),
        }
    }
}

impl Instance {
    /// Returns the details to store when the guest's owner lists it like this.
    ///
    /// A guest that does not run keeps the mounts that its files were on. Its host may have booted without them, and
    /// the same paths then lead to whatever lies below the mount points.
    pub(super) fn details_after(&self, listing: &InstanceReport, rules: RecordRules) -> Option<Arc<GuestDetails>> {
        let listed = listing.details.as_ref()?;
        if let Some(kept) = self.details_with_kept_record(listing, rules) {
            return Some(Arc::new(kept));
        }
        if rules.version >= Version::IDENTIFIES_STORAGE
            && listing.state != InstanceState::Running
            && let Some(stored) = self.details.as_ref()
            && let Some(with_stored_mounts) = listed.with_mounts_of(stored)
        {
            return Some(Arc::new(with_stored_mounts));
        }
        Some(Arc::clone(listed))
    }
}

impl State {
    /// Returns whether the cluster version in force stores what agents find out about storage.
    pub fn identifies_storage(&self) -> bool {
        self.version() >= Version::IDENTIFIES_STORAGE
    }

    /// Returns whether the start of a guest waits on its target for a lock on one of its disks.
    pub fn waits_for_lock(&self, guest: &Instance) -> bool {
        let Some(order) = guest.assignment() else { return false };
        let Some(report) = self.host(&order.host).and_then(Host::storage) else { return false };
        report.lock_waits.contains(&guest.id)
    }

    /// Returns what an agent must check and clear right before it starts a guest.
    pub(crate) fn start_conditions(&self, guest: &Instance) -> StartConditions {
        let placement = match self.segment_of(&guest.owner) {
            Some(segment) => &segment.placement,
            None => &Placement::default(),
        };
        StartConditions {
            stores: store_needs(guest, placement, self.host(&guest.owner)),
            dead_clients: &self.dead_clients(guest) | &*guest.tracking.dead_sessions,
            is_cancelled: guest.is_start_cancelled(),
            conflict: self.start_conflict(guest),
            announces: self.announces(guest),
            refuses_other_locks: guest.recovery.is_some() && self.blocklisted_hosts_of(guest).next().is_some(),
        }
    }

    /// Returns the addresses whose locks on a guest's images may be removed (rule 54 in deploy/docs/safety.md).
    fn dead_clients(&self, guest: &Instance) -> BTreeSet<String> {
        let Some(fence) = guest.recovery.as_ref().and_then(|recovery| self.fence(&recovery.fence)) else {
            return BTreeSet::new();
        };
        // The fence is not the owner's if a target died while it started the guest.
        let dead_hosts = [&guest.owner, &fence.host].into_iter().filter_map(|id| self.host(id));
        self.dead_addresses(dead_hosts.chain(self.blocklisted_hosts_of(guest)))
    }

    /// Returns the addresses by which Ceph knows these hosts, except for those that a host which may be alive uses.
    pub(in crate::state) fn dead_addresses<'a>(
        &self,
        former_hosts: impl Iterator<Item = &'a Host>,
    ) -> BTreeSet<String> {
        let mut addresses: BTreeSet<String> = former_hosts.flat_map(Host::fenced_ceph_addresses).collect();
        // A former host may have booted again, and hosts behind a NAT share one address.
        for host in self.hosts() {
            let Some(agent) = &host.agent else { continue };
            if !recovery::is_boot_over(self, host, agent.boot) {
                for address in host.all_ceph_addresses() {
                    addresses.remove(address);
                }
            }
        }
        addresses
    }
}

/// Remembers the Ceph sessions of a boot that has ended. Their locks cannot be told by the host's address any more,
/// which its new boot uses too.
pub(in crate::state) fn record_dead_sessions(state: &mut State, ended: &AgentFacts) {
    let Some(report) = ended.storage() else { return };
    for (id, clients) in &report.ceph.guests {
        if !clients.sessions.is_empty()
            && let Some(guest) = state.instances.get_mut(id)
        {
            guest.tracking.dead_sessions.clone_from(&clients.sessions);
        }
    }
}

/// Records the identities of the stores on which a host runs its guests. `before` is from the host's previous report.
pub(in crate::state) fn record_identities(state: &mut State, host: &HostId, before: Option<&AgentFacts>) {
    let Some(facts) = state.host(host).and_then(|host| host.agent.as_ref()) else { return };
    let Some(report) = facts.storage() else { return };
    let mut changed = Vec::new();
    for guest in state.instances_of(host).filter(|guest| guest.recovery.is_none() && facts.runs(&guest.id)) {
        let Some(details) = guest.details.as_ref() else { continue };
        let was_running = before.is_some_and(|before| before.boot == facts.boot && before.runs(&guest.id));
        let mut identities = StoreIdentities::default();
        for store in details.stores() {
            let recorded = guest.tracking.stores.of(&store);
            let identity = if was_running && recorded.is_some() {
                // An identity holds until the next start: QEMU keeps a disk open even if its path leads elsewhere now.
                recorded
            } else {
                current_identity(report, &store, recorded)
            };
            if let Some(identity) = identity {
                identities.0.insert(store, identity.clone());
            }
        }
        if identities != *guest.tracking.stores {
            changed.push((guest.id, identities));
        }
    }
    for (id, identities) in changed {
        if let Some(guest) = state.instances.get_mut(&id) {
            *guest.tracking.stores = identities;
        }
    }
}

/// Returns the identity that a host finds at a store, or the recorded one if the host cannot tell.
fn current_identity<'a>(report: &'a StorageReport, store: &Store, recorded: Option<&'a String>) -> Option<&'a String> {
    let identity = match report.stores.get(store) {
        Some(reading) if reading.status == StoreStatus::Reached || !reading.identity.is_empty() => &reading.identity,
        // A store that does not answer is still the same store.
        Some(_) | None => recorded?,
    };
    if identity.is_empty() { None } else { Some(identity) }
}

/// Returns an event for each store that has failed or recovered since a host's previous report, and for each guest that
/// has begun to get I/O errors. The new report must be stored already.
pub(in crate::state) fn change_events(state: &State, host: &HostId, before: Option<&AgentFacts>) -> Vec<Event> {
    let Some(now) = state.host(host).and_then(Host::storage) else { return Vec::new() };
    let nothing = StorageReport::default();
    let before = before.and_then(AgentFacts::storage).unwrap_or(&nothing);
    let mut events = Vec::new();
    for (store, reading) in &now.stores {
        let had_failed = before.stores.get(store).is_some_and(|last| last.status == StoreStatus::Failed);
        if reading.status == StoreStatus::Failed && !had_failed {
            events.push(MonitorEvent::StoreFailed { store: store.to_string(), reason: reading.problem.clone() });
        } else if reading.status == StoreStatus::Reached && had_failed {
            events.push(MonitorEvent::StoreRecovered(store.to_string()));
        }
    }
    for (id, disk) in now.io_errors.iter().filter(|(id, _)| !before.io_errors.contains_key(id)) {
        let guest = match state.instance(id) {
            Some(guest) => guest.name.clone(),
            None => id.to_string(),
        };
        events.push(MonitorEvent::IoErrors { guest, disk: disk.clone() });
    }
    events.into_iter().map(|event| Event::HostChanged { host: host.clone(), what: HostEvent::Monitor(event) }).collect()
}
