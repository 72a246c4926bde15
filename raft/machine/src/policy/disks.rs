//! Answers for the start guard and its agent: who writes which disks, and which leftovers may be set aside.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use crate::agent::{DiskList, DiskOrders, DiskQuestion, DiskWriter, GuestDisks, HostDisks, disk_key};
use crate::command::{AgentReport, InstanceReport, Verdict};
use crate::definitions::Comparison;
use crate::id::{HostId, InstanceId};
use crate::outcome::InstanceState;
use crate::state::guest::boot_holds_guests;
use crate::state::{Agenda, Cluster, Host, HostState, Instance, State, fingerprint, may_run_on};

/// Room for the guests of a list in one message. It holds about 40,000.
const LIST_BYTES_MAX: usize = 3 << 20;

/// An upper bound of what protobuf adds to the name and the keys of a guest or a host.
const ENTRY_BYTES: usize = 32;

impl State {
    /// Returns a guest that may be writing one of the disks with which a host is about to start another guest. At least
    /// one of the two is protected.
    pub fn disk_writer(&self, asker: &HostId, question: &DiskQuestion) -> Option<DiskWriter> {
        if !self.guards_disks() || self.platform(asker).is_nova() {
            return None;
        }
        let shared = Vec::from_iter(question.disks.iter().filter(|disk| !self.disk_addresses(asker, disk).is_empty()));
        if shared.is_empty() {
            return None;
        }
        let is_protected = self.instance(&question.instance).is_some_and(|guest| guest.ha_enabled);
        for other in
            self.instances().filter(|other| other.id != question.instance && (other.ha_enabled || is_protected))
        {
            let has = |disk| other.guarded_files().any(|file| self.is_same_disk((asker, disk), (&other.owner, file)));
            if let Some(disk) = shared.iter().find(|disk| has(disk))
                && let Some(host) = self.other_host_that_may_run(other, asker)
            {
                let (name, host, path) = (other.name.clone(), host.clone(), disk.path.clone());
                return Some(DiskWriter { instance: other.id, name, host, path });
            }
        }
        None
    }

    /// Returns where a guest runs or is about to, unless that is the asking host. It errs on the safe side.
    fn other_host_that_may_run<'a>(&'a self, guest: &'a Instance, asker: &HostId) -> Option<&'a HostId> {
        if let Some(host) = may_run_on(self, guest.id).find(|host| host.id != *asker) {
            return Some(&host.id);
        }
        if let Some(order) = guest.assignment() {
            return Some(&order.host);
        }
        if !guest.ha_enabled {
            return None;
        }
        let owner = self.host(&guest.owner)?;
        let is_on_its_way =
            guest.recovery.is_some() || guest.is_unconfirmed() || guest.state == InstanceState::Migrated;
        let may_run = if is_on_its_way {
            true
        } else if owner.id == *asker {
            // It is replaced on its own host. If that has rebooted, the guest is about to be recovered.
            let is_to_run = self.occupies_owner(guest) || guest.is_requested_to_run();
            is_to_run && owner.agent.as_ref().is_some_and(|agent| !boot_holds_guests(owner, agent.boot))
        } else {
            // A crashed guest that waits for a person does not count. A duplicate whose start was refused looks like one.
            let is_to_run =
                guest.state == InstanceState::Running || self.awaits_start(guest) || guest.is_requested_to_run();
            is_to_run || (is_unheard(owner) && !guest.is_deleted(self))
        };
        may_run.then_some(&owner.id)
    }

    /// Returns what an agent is told beside its custody. `listed` has the guests of its last report.
    pub fn disk_orders(&self, name: &HostId, listed: &[InstanceId], index: &DiskIndex) -> DiskOrders {
        let options = self.segment_of(name).map(|segment| self.definition_options(&segment.id)).unwrap_or_default();
        let leftovers = listed.iter().copied().filter(|id| options.set_aside && self.may_set_aside(name, *id));
        let (list_digest, list_length) = index.summary(self, name);
        DiskOrders {
            list_digest,
            list_length,
            set_aside: leftovers.collect(),
            moves_snapshots: options.move_snapshots,
            report: self.definitions_on(name).map(|row| row.report.clone()).unwrap_or_default(),
            switches: self.segment_of(name).map(|segment| self.switches_of(&segment.id)).unwrap_or_default(),
            migrate_at_reboot: self.reboot_migration_time(name),
            is_draining: self.host(name).and_then(Host::open_relocation).is_some_and(|open| open.kind.is_drain()),
            releases: self.releases_for(name),
            leaving: self.definitions_on(name).map(|row| row.unpaired.leaving.clone()).unwrap_or_default(),
        }
    }

    /// Returns whether nothing needs a host's definition of a guest any more. Its agent adds what only libvirt knows.
    fn may_set_aside(&self, host: &HostId, id: InstanceId) -> bool {
        let Some(guest) = self.instance(&id).filter(|guest| guest.owner != *host) else { return false };
        let Some(sender) = self.host(host).filter(|sender| sender.up_boot().is_some()) else { return false };
        let is_persistent_on_owner = !guest.tracking.undefined
            && !guest.tracking.definition_outdated
            && guest.is_newest_on(&guest.owner)
            && guest.details.as_ref().is_some_and(|details| !details.transient);
        let is_settled = guest.recovery.is_none()
            && guest.migration().is_none()
            && guest.state != InstanceState::Migrated
            && !guest.is_unconfirmed()
            && may_run_on(self, id).all(|other| other.id == guest.owner);
        let is_compared = self.departure(host, id).is_none_or(|departure| departure.comparison == Comparison::Same);
        guest.is_guarded_on(self, sender) && is_persistent_on_owner && is_settled && is_compared
    }

    /// Returns a report in which each guest whose definition the agent could not read has its stored record.
    ///
    /// An agent that has just started knows nothing about a guest whose QEMU hangs. That must not end its protection.
    pub fn with_stored_records(&self, report: &AgentReport) -> Option<AgentReport> {
        if !report.instances.iter().any(InstanceReport::is_unread) {
            return None;
        }
        let mut completed = report.clone();
        for listed in completed.instances.iter_mut().filter(|listed| listed.is_unread()) {
            let Some(guest) = self.instance(&listed.id) else { continue };
            let (Some(stored), Some(details)) = (guest.details.as_deref(), listed.details.as_deref()) else { continue };
            let mut kept = stored.clone();
            kept.stall.clone_from(&details.stall);
            *listed.details = Some(Arc::new(kept));
            listed.ha_enabled = guest.ha_enabled;
            listed.priority = guest.priority;
            listed.memory_mib = guest.memory_mib;
        }
        Some(completed)
    }
}

impl InstanceReport {
    /// Returns whether the guest was too busy for its definition to be read. No definition has no memory.
    fn is_unread(&self) -> bool {
        self.memory_mib == 0 && self.omits_definition()
    }
}

/// Returns whether somebody may have started a guest on a host without the log's knowledge.
fn is_unheard(host: &Host) -> bool {
    match host.state {
        HostState::Fenced { .. } => false,
        HostState::Lost { .. } | HostState::Fencing { .. } => true,
        HostState::New | HostState::Up { .. } => {
            host.announced_stop().is_some()
                || host.votes.values().any(|vote| !matches!(vote.verdict, Verdict::Alive { .. }))
        }
    }
}

/// The shared disks of all protected guests. An update looks only at the hosts that have changed.
#[derive(Debug, Default)]
pub struct DiskIndex {
    changed: Agenda,
    /// The digest of the segments' declared paths, on which every host's part depends.
    segments_digest: u64,
    /// Each with its digest.
    hosts: BTreeMap<HostId, (u64, Arc<HostDisks>)>,
    digest: u64,
    length: usize,
}

impl DiskIndex {
    /// Catches up with the state.
    pub fn update(&mut self, state: &State) {
        // Until the first `arm` no start guard is in force.
        if !state.guards_disks() || !state.cluster().is_some_and(Cluster::was_armed) {
            return;
        }
        let declared = Vec::from_iter(state.segments().map(|segment| (&segment.id, &segment.placement.shared_storage)));
        let segments_digest = fingerprint(&declared);
        if segments_digest != self.segments_digest {
            *self = Self { segments_digest, ..Self::default() };
        }
        self.changed.add_changed(state);
        let mut changed = self.changed.take();
        changed.extend(self.hosts.keys().filter(|host| state.host(host).is_none()).cloned());
        for host in changed {
            if let Some((digest, old)) = self.hosts.remove(&host) {
                self.digest ^= digest;
                self.length -= old.guests.len();
            }
            let new = disks_of_host(state, &host);
            if !new.guests.is_empty() {
                let digest = fingerprint(&new);
                self.digest ^= digest;
                self.length += new.guests.len();
                self.hosts.insert(host, (digest, Arc::new(new)));
            }
        }
    }

    /// Returns the digest and the length of a host's list.
    fn summary(&self, state: &State, host: &HostId) -> (u64, u32) {
        if self.length == 0 || state.platform(host).is_nova() {
            return (0, 0);
        }
        let segment = state.segment_of(host).map(|segment| &segment.id);
        (fingerprint(&(self.digest, self.segments_digest, segment)), u32::try_from(self.length).unwrap_or(u32::MAX))
    }

    /// Returns a host's list. If not all guests fit, those of its own segment come first.
    pub fn list_for(&self, state: &State, host: &HostId) -> DiskList {
        let segment = state.segment_of(host);
        let (digest, _) = self.summary(state, host);
        let mut list = DiskList {
            as_of: state.cluster().map(|cluster| cluster.applied).unwrap_or_default(),
            digest,
            segment: segment.map(|segment| segment.id.clone()),
            shared_storage: segment.map(|segment| segment.placement.shared_storage.clone()).unwrap_or_default(),
            ..DiskList::default()
        };
        let mut owners = Vec::from_iter(self.hosts.values().map(|(_, owner)| owner).filter(|_| digest != 0));
        owners.sort_by_cached_key(|owner| {
            Reverse(state.host(&owner.host).and_then(Host::segment) == list.segment.as_ref())
        });
        let mut bytes = 0;
        for owner in owners {
            let guests = owner.guests.iter().map(|guest| ENTRY_BYTES + guest.name.len() + 8 * guest.keys.len());
            bytes += ENTRY_BYTES + owner.host.as_str().len() + guests.sum::<usize>();
            if bytes <= LIST_BYTES_MAX {
                list.hosts.push(Arc::clone(owner));
            } else {
                list.left_out += u32::try_from(owner.guests.len()).unwrap_or_default();
            }
        }
        list
    }
}

fn disks_of_host(state: &State, host: &HostId) -> HostDisks {
    let mut guests = Vec::new();
    for guest in state.instances_of(host).filter(|guest| guest.ha_enabled && !guest.is_deleted(state)) {
        let addresses = guest.guarded_files().flat_map(|file| state.disk_addresses(host, file));
        let keys = Vec::from_iter(addresses.map(|address| disk_key(&address)));
        if !keys.is_empty() {
            guests.push(GuestDisks { instance: guest.id, name: guest.name.clone(), keys });
        }
    }
    HostDisks { host: host.clone(), guests }
}
