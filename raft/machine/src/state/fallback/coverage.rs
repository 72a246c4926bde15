//! The guests for which a host's entries in Ceph's blocklist are a proof (rule 56 in deploy/docs/safety.md).
//!
//! A guest is *cut off* if it writes only RBD images in that cluster, and every client that could write them is listed.
//! Cluster version 5 asks only for the first.
//!
//! Invariant: any other guest of the host starts elsewhere only once the host's boot is over.

use std::collections::BTreeSet;

use crate::fallback::{BlocklistStage, ceph_identity};
use crate::guest::{Placement, StateKind};
use crate::id::InstanceId;
use crate::outcome::InstanceState;
use crate::state::{Host, Instance, State};
use crate::store::Store;

impl Host {
    /// Returns whether all of these pools, and at least one, have only ever been in this cluster for it.
    fn has_pools_in(&self, fsid: &str, pools: &BTreeSet<&Store>) -> bool {
        let expected = ceph_identity(fsid);
        let clients = self.ceph_clients();
        for pool in pools {
            let identities = clients.iter().filter(|client| client.store == **pool).map(|client| &client.identity);
            if BTreeSet::from_iter(identities) != BTreeSet::from([&expected]) {
                return false;
            }
        }
        !pools.is_empty()
    }

    /// Returns whether one of Nova's servers writes only RBD images in a cluster.
    fn is_server_only_in(&self, fsid: &str, server: InstanceId) -> bool {
        let Some(listed) = self.agent.as_ref().and_then(|agent| agent.servers()) else { return false };
        let disks = listed.disks_of(server);
        let pools = disks.iter().map(|disk| &disk.store).collect();
        !listed.outside_ceph.contains(&server) && self.has_pools_in(fsid, &pools)
    }

    /// Returns the cluster that refuses all clients of a guest, if the host is only blocklisted.
    fn cluster_refusing(&self, guest: InstanceId) -> Option<&str> {
        let record = self.blocklisting().filter(|record| record.is_only_proof())?;
        match &self.fallback_evidence().blocked_guests {
            Some(blocked) if !blocked.contains(&guest) => None,
            Some(_) | None => Some(&record.access.fsid),
        }
    }

    fn has_vanished_entry(&self) -> bool {
        self.blocklisting().is_some_and(|record| record.stage == BlocklistStage::Vanished)
    }

    /// Returns whether it is only blocklisted, and one of Nova's servers may still write there.
    pub(crate) fn may_write_server(&self, server: InstanceId) -> bool {
        if !self.is_only_blocklisted() {
            return false;
        }
        let is_cut_off = self.cluster_refusing(server).is_some_and(|fsid| self.is_server_only_in(fsid, server));
        self.has_vanished_entry() || !is_cut_off
    }

    /// Returns the guests with a process here whose clients all have one of these addresses.
    fn guests_blocked_by(&self, listed: &BTreeSet<String>) -> BTreeSet<InstanceId> {
        let Some(usage) = self.ceph_usage() else { return BTreeSet::new() };
        let blocked = usage.guests.iter().filter(|(_, clients)| clients.why_not_blocked_by(listed).is_none());
        blocked.map(|(id, _)| *id).collect()
    }
}

/// Returns the guests of a host that are known to have no Ceph client beyond these addresses.
pub(super) fn guests_without_unlisted_clients(
    state: &State,
    host: &Host,
    listed: &BTreeSet<String>,
) -> BTreeSet<InstanceId> {
    let mut guests = host.guests_blocked_by(listed);
    for guest in state.instances_of(&host.id) {
        // A guest that was told to start may have done so unseen.
        if guest.state == InstanceState::Stopped && guest.recovery.is_none() && guest.request_to_run().is_none() {
            guests.insert(guest.id);
        }
    }
    guests
}

impl State {
    /// Returns whether a libvirt guest writes only RBD images in a cluster when it runs on a host.
    fn is_guest_only_in(&self, fsid: &str, guest: &Instance, host: &Host) -> bool {
        let Some(details) = guest.details.as_ref() else { return false };
        let placement = match self.segment_of(&host.id) {
            Some(segment) => &segment.placement,
            None => &Placement::default(),
        };
        let writes_a_file = details.files.iter().any(|file| match file.kind {
            // A device that is passed through may be a disk controller.
            StateKind::Disk | StateKind::Device => true,
            StateKind::Tpm | StateKind::Nvram => placement.is_shared(file),
            StateKind::Media => false,
        });
        let written = details.network_disks.iter().filter(|disk| disk.is_written);
        !writes_a_file && host.has_pools_in(fsid, &written.map(|disk| &disk.store).collect())
    }

    /// Returns whether a protected guest, or a server, writes only RBD images in the cluster of its host's segment.
    pub(crate) fn is_only_in_ceph(&self, id: InstanceId, host: &Host) -> bool {
        let Some(access) = self.ceph_access(host) else { return false };
        match self.instance(&id) {
            Some(guest) => guest.ha_enabled && self.is_guest_only_in(&access.fsid, guest, host),
            None => host.is_server_only_in(&access.fsid, id),
        }
    }

    /// Returns whether a host has a guest for whose sake it would be blocklisted. Cluster version 5 needs none.
    pub fn has_guest_for_blocklist(&self, host: &Host) -> bool {
        !self.knows_ceph_clients() || self.would_blocklist_recover_a_guest(host, &host.fixed_ceph_addresses())
    }

    pub(super) fn would_blocklist_recover_a_guest(&self, host: &Host, addresses: &BTreeSet<String>) -> bool {
        let recovers = self.segment_of(&host.id).is_some_and(|segment| segment.evacuation_enabled);
        recovers && host.guests_blocked_by(addresses).into_iter().any(|id| self.is_only_in_ceph(id, host))
    }

    /// Returns those of a host's guests that its agent is to stop if it finds the host blocklisted.
    pub(crate) fn guests_behind_blocklist(&self, host: &Host, guests: &[InstanceId]) -> BTreeSet<InstanceId> {
        if !self.is_armed_for(&host.id) || self.ceph_access(host).is_none() {
            return BTreeSet::new();
        }
        let only_in_ceph = guests.iter().copied().filter(|id| self.is_only_in_ceph(*id, host)).collect();
        if !self.knows_ceph_clients() {
            return only_in_ceph;
        }
        // A guest at an address that is not listed goes on working, and is not recovered.
        &only_in_ceph & &host.guests_blocked_by(&host.fixed_ceph_addresses())
    }

    /// Returns whether a host is only blocklisted, and that has cut a guest off from all of its disks.
    pub(crate) fn is_cut_off(&self, guest: &Instance, host: &Host) -> bool {
        host.cluster_refusing(guest.id).is_some_and(|fsid| self.is_guest_only_in(fsid, guest, host))
    }

    /// Returns a host that is only blocklisted, and on which a guest may still write.
    pub fn may_still_write(&self, guest: &Instance) -> Option<&Host> {
        self.blocklisted_hosts_of(guest).find(|host| host.has_vanished_entry() || !self.is_cut_off(guest, host))
    }

    /// Returns the hosts that are only blocklisted, and on which a guest may still have a process.
    pub(in crate::state) fn blocklisted_hosts_of<'a>(&'a self, guest: &Instance) -> impl Iterator<Item = &'a Host> {
        self.blocklisted_hosts().filter(move |host| {
            let was_listed = host.agent.as_ref().is_some_and(|agent| agent.running.contains(&guest.id));
            let was_ordered = guest.recovery.as_ref().is_some_and(|recovery| Some(recovery.fence) == host.fence());
            host.is_only_blocklisted() && (guest.owner == host.id || was_listed || was_ordered)
        })
    }
}
