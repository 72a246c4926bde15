//! Guests' storage in the state: which storage each guest last ran on, and what agents are to check.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::state::{AgentFacts, Host, Instance, State, recovery};
use crate::{
    Event, GuestDetails, HostEvent, HostId, InstanceReport, InstanceState, MonitorEvent, Placement, STORES_MAX,
    SegmentId, SegmentStorage, StartConditions, StorageReport, Store, StoreIdentities, StoreStatus, Version,
    store_needs,
};

impl AgentFacts {
    fn storage(&self) -> Option<&StorageReport> {
        self.details.as_ref()?.storage.as_ref()
    }
}

impl Host {
    /// Returns what it reported last about storage; `None` if its agent checks none.
    pub fn storage(&self) -> Option<&StorageReport> {
        self.agent.as_ref()?.storage()
    }

    fn ceph_addresses(&self) -> impl Iterator<Item = &String> {
        let readings = self.storage().into_iter().flat_map(|report| report.stores.values());
        readings.map(|reading| &reading.client_address).filter(|address| !address.is_empty())
    }
}

impl Instance {
    /// Returns the details to store from its owner's row.
    ///
    /// A guest that does not run keeps the mounts that its files were on. Its host may have booted without them, and
    /// the same paths then lead to whatever lies below the mount points.
    pub(super) fn details_after(&self, row: &InstanceReport, version: Version) -> Option<Arc<GuestDetails>> {
        let details = row.details.as_ref()?;
        let keeps_mounts = version >= Version::IDENTIFIES_STORAGE && row.state != InstanceState::Running;
        let kept = self.details.as_ref().filter(|_| keeps_mounts).and_then(|known| details.with_mounts_of(known));
        Some(kept.map_or_else(|| Arc::clone(details), Arc::new))
    }
}

impl State {
    /// Returns whether the cluster version in force stores what agents find out about storage.
    pub fn identifies_storage(&self) -> bool {
        self.version() >= Version::IDENTIFIES_STORAGE
    }

    /// Returns what the agents of each segment check and write. It looks at every guest.
    pub fn segment_storage(&self) -> BTreeMap<SegmentId, SegmentStorage> {
        let mut shared: BTreeMap<&SegmentId, BTreeSet<Store>> = BTreeMap::new();
        for guest in self.instances().filter(|guest| guest.ha_enabled && !guest.tracking.undefined) {
            let Some((details, segment)) = guest.details.as_ref().zip(self.segment_of(&guest.owner)) else { continue };
            let stores = shared.entry(&segment.id).or_default();
            let files = details.files.iter().filter(|file| segment.placement.is_shared(file));
            stores.extend(files.filter_map(|file| file.store()));
            stores.extend(details.network_disks.iter().map(|disk| disk.store.clone()));
        }
        let all = self.segments().map(|segment| {
            let stores = shared.remove(&segment.id).unwrap_or_default();
            let heartbeat = segment.policy.storage_heartbeat.resolve(&stores);
            (
                segment.id.clone(),
                SegmentStorage { stores: stores.into_iter().take(STORES_MAX + 1).collect(), heartbeat },
            )
        });
        all.collect()
    }

    /// Returns whether the start of a guest waits on its target for a lock on one of its disks.
    pub fn waits_for_lock(&self, guest: &Instance) -> bool {
        let report = guest.assignment().and_then(|order| self.host(&order.host)?.storage());
        report.is_some_and(|report| report.lock_waits.contains(&guest.id))
    }

    pub(super) fn start_conditions(&self, guest: &Instance) -> StartConditions {
        let undeclared = Placement::default();
        let placement = self.segment_of(&guest.owner).map_or(&undeclared, |segment| &segment.placement);
        StartConditions {
            stores: store_needs(guest, placement, self.host(&guest.owner)),
            dead_clients: self.dead_clients(guest),
            is_cancelled: guest.is_start_cancelled(),
            conflict: self.disk_conflict(guest),
        }
    }

    /// Returns the addresses whose locks on a guest's images may be removed (rule 54 in deploy/docs/safety.md).
    fn dead_clients(&self, guest: &Instance) -> BTreeSet<String> {
        let Some(fence) = guest.recovery.as_ref().and_then(|recovery| self.fence(&recovery.fence)) else {
            return BTreeSet::new();
        };
        // The fence is not the owner's if a target died while it started the guest.
        self.dead_addresses([&guest.owner, &fence.host].into_iter().filter_map(|id| self.host(id)))
    }

    /// Returns the addresses by which Ceph knows these hosts, as far as no host that may live has them.
    pub(in crate::state) fn dead_addresses<'a>(
        &self,
        former_hosts: impl Iterator<Item = &'a Host>,
    ) -> BTreeSet<String> {
        let mut addresses: BTreeSet<String> = former_hosts.flat_map(Host::ceph_addresses).cloned().collect();
        // That leaves out a former host that has booted again, and an address that hosts share behind a NAT.
        let may_live = self
            .hosts()
            .filter(|host| host.agent.as_ref().is_some_and(|agent| !recovery::is_over(self, host, agent.boot)));
        for address in may_live.flat_map(Host::ceph_addresses) {
            addresses.remove(address);
        }
        addresses
    }
}

/// Records the identities of the stores on which a host has started its guests.
///
/// They hold until the guest's next start: QEMU keeps a disk open even if its path comes to lead elsewhere.
pub(in crate::state) fn record_identities(state: &mut State, host: &HostId, before: Option<&AgentFacts>) {
    let Some(facts) = state.host(host).and_then(|host| host.agent.as_ref()) else { return };
    let mut changed = Vec::new();
    for guest in state.instances_of(host).filter(|guest| guest.recovery.is_none() && facts.runs(&guest.id)) {
        let Some((details, report)) = guest.details.as_ref().zip(facts.storage()) else { continue };
        let known = &*guest.tracking.stores;
        let was_running = before.is_some_and(|before| before.boot == facts.boot && before.runs(&guest.id));
        let identities = details.stores().filter_map(|store| {
            if let Some(identity) = known.of(&store).filter(|_| was_running) {
                return Some((store, identity.clone()));
            }
            // A store that does not answer is still the same store.
            let reading = report
                .stores
                .get(&store)
                .filter(|reading| reading.status == StoreStatus::Reached || !reading.identity.is_empty());
            let identity = reading.map(|reading| &reading.identity).or(known.of(&store))?;
            (!identity.is_empty()).then(|| (store, identity.clone()))
        });
        let identities = StoreIdentities(identities.collect());
        if identities != *known {
            changed.push((guest.id, identities));
        }
    }
    for (id, identities) in changed {
        if let Some(guest) = state.instances.get_mut(&id) {
            *guest.tracking.stores = identities;
        }
    }
}

/// Returns the events for what is new in the report that a host has just stored.
pub(in crate::state) fn events(state: &State, host: &HostId, before: Option<&AgentFacts>) -> Vec<Event> {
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
        let guest = state.instance(id).map_or_else(|| id.to_string(), |guest| guest.name.clone());
        events.push(MonitorEvent::IoErrors { guest, disk: disk.clone() });
    }
    events.into_iter().map(|event| Event::HostChanged { host: host.clone(), what: HostEvent::Monitor(event) }).collect()
}
