//! The guests for which an entry in Ceph's blocklist is a proof: those that can write nowhere else.

use std::collections::BTreeSet;

use crate::state::{Host, Instance, State};
use crate::{BlocklistStage, InstanceId, Placement, StateKind, Store, ceph_identity};

impl Host {
    /// Returns whether all of these pools, and at least one, have only ever been in this cluster for it.
    fn has_pools_in<'a>(&self, fsid: &str, pools: impl Iterator<Item = &'a Store>) -> bool {
        let identity = ceph_identity(fsid);
        let clients = self.ceph_clients();
        let pools = BTreeSet::from_iter(pools);
        !pools.is_empty()
            && pools.into_iter().all(|pool| {
                let mut identities = clients.iter().filter(|client| client.store == *pool).peekable();
                identities.peek().is_some() && identities.all(|client| client.identity == identity)
            })
    }

    /// Returns whether blocklisting this host in a cluster stops all writes of one of Nova's servers.
    fn is_server_only_in(&self, fsid: &str, server: InstanceId) -> bool {
        let Some(listed) = self.agent.as_ref().and_then(|agent| agent.servers()) else { return false };
        let pools = listed.pools.iter().filter(|pool| pool.images.iter().any(|(id, _)| *id == server));
        !listed.outside_ceph.contains(&server) && self.has_pools_in(fsid, pools.map(|pool| &pool.store))
    }

    /// Returns the cluster whose entries are all that stands between this host and its disks, and whether they are intact.
    fn only_barrier(&self) -> Option<(&str, bool)> {
        let blocklisting = self.blocklisting().filter(|blocklisting| blocklisting.is_only_proof())?;
        Some((&blocklisting.access.fsid, blocklisting.stage == BlocklistStage::Proof))
    }

    /// Returns whether it is only blocklisted, and one of Nova's servers may still write there.
    pub(crate) fn may_write_server(&self, server: InstanceId) -> bool {
        self.only_barrier().is_some_and(|(fsid, is_intact)| !is_intact || !self.is_server_only_in(fsid, server))
    }
}

impl State {
    /// Returns whether blocklisting a host in a cluster stops all writes of a libvirt guest that runs there.
    fn is_guest_only_in(&self, fsid: &str, guest: &Instance, host: &Host) -> bool {
        let Some(details) = guest.details.as_ref() else { return false };
        let undeclared = Placement::default();
        let placement = self.segment_of(&host.id).map_or(&undeclared, |segment| &segment.placement);
        let writes_a_file = details.files.iter().any(|file| match file.kind {
            // A device that is passed through may be a disk controller.
            StateKind::Disk | StateKind::Device => true,
            StateKind::Tpm | StateKind::Nvram => placement.is_shared(file),
            StateKind::Media => false,
        });
        let written = details.network_disks.iter().filter(|disk| disk.is_written);
        !writes_a_file && host.has_pools_in(fsid, written.map(|disk| &disk.store))
    }

    /// The same for a guest or a server.
    pub(crate) fn is_only_in(&self, fsid: &str, id: InstanceId, host: &Host) -> bool {
        match self.instance(&id) {
            Some(guest) => self.is_guest_only_in(fsid, guest, host),
            None => host.is_server_only_in(fsid, id),
        }
    }

    /// Returns those protected guests of a host in an armed segment for which its blocklisting would be a proof.
    pub(in crate::state) fn guests_behind_blocklist(&self, host: &Host, listed: &[InstanceId]) -> BTreeSet<InstanceId> {
        let access = self.fencing_options(host).and_then(|options| options.ceph.0.as_ref());
        let Some(access) = access.filter(|_| self.is_armed_for(&host.id)) else { return BTreeSet::new() };
        let protected = listed.iter().copied().filter(|id| self.instance(id).is_none_or(|guest| guest.ha_enabled));
        protected.filter(|id| self.is_only_in(&access.fsid, *id, host)).collect()
    }

    /// Returns whether a host is only blocklisted, and that has cut a guest off from all of its disks.
    pub(crate) fn is_cut_off(&self, guest: &Instance, host: &Host) -> bool {
        host.only_barrier().is_some_and(|(fsid, _)| self.is_guest_only_in(fsid, guest, host))
    }

    /// Returns a host that is only blocklisted, and on which a guest may still write.
    pub fn may_still_write(&self, guest: &Instance) -> Option<&Host> {
        self.blocklisted_hosts().find(|host| {
            let was_listed = host.agent.as_ref().is_some_and(|agent| agent.running.contains(&guest.id));
            let was_ordered = guest.recovery.as_ref().is_some_and(|recovery| Some(recovery.fence) == host.fence());
            let may_have_it = guest.owner == host.id || was_listed || was_ordered;
            may_have_it && host.only_barrier().is_some_and(|(_, is_intact)| !is_intact || !self.is_cut_off(guest, host))
        })
    }
}
