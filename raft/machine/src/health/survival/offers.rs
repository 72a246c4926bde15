//! The commands that would close a segment's gaps, with the pools, folders and devices that its agents have found.

use super::SegmentHosts;
use crate::device::Driver;
use crate::fallback::ceph_identity;
use crate::health::{Advice, Operation as Op, Remedy, Subject};
use crate::reaction::PartialFailure;
use crate::state::{Host, State};
use crate::store::{HeartbeatSetting, Store};
use crate::switches::RecoverySwitch;

impl SegmentHosts<'_> {
    fn offer(&self, pattern: &'static str, remedy: Remedy) -> Advice {
        Advice::new(&Subject::from(self.segment), pattern, [remedy])
    }

    /// Returns the stores in which every host finds the same storage, each with its identity.
    fn shared_stores(&self) -> Vec<(&Store, &str)> {
        let Some(first) = self.hosts.first().and_then(|host| host.storage()) else { return Vec::new() };
        let mut shared = Vec::new();
        for (store, reading) in first.stores.iter().filter(|(_, reading)| reading.is_identified()) {
            let is_same = |host: &&Host| {
                let found = host.storage().and_then(|storage| storage.stores.get(store));
                found.is_some_and(|found| found.identity == reading.identity)
            };
            if self.hosts.iter().all(is_same) {
                shared.push((store, reading.identity.as_str()));
            }
        }
        shared
    }

    /// Returns a Ceph pool of the guests, and the fsid of its cluster.
    fn ceph(&self) -> Option<(&str, &str)> {
        self.shared_stores().into_iter().find_map(|(store, identity)| {
            let Store::Ceph(ceph) = store else { return None };
            Some((ceph.pool.as_str(), identity.strip_prefix(&ceph_identity(""))?))
        })
    }

    fn folder(&self) -> Option<&str> {
        self.shared_stores().into_iter().find_map(|(store, _)| {
            let Store::Folder { path, .. } = store else { return None };
            Some(path.as_str())
        })
    }

    fn have_ipmi(&self) -> bool {
        self.hosts.iter().all(|host| host.devices().any(|device| device.driver == Driver::Ipmi))
    }

    fn have_watchdogs(&self) -> bool {
        self.hosts.iter().all(|host| {
            let details = host.agent.as_ref().and_then(|agent| agent.details.as_ref());
            details.is_some_and(|details| !details.watchdog.is_empty())
        })
    }
}

pub(super) fn protect_all(site: &SegmentHosts<'_>) -> Option<Advice> {
    if *site.segment.policy.protect_all || site.segment.platform.is_nova() {
        return None;
    }
    Some(site.offer("Protect all of them, also future ones, with {}.", Op::SetSegment.with("--protect-all on")))
}

pub(super) fn release_file_locks(state: &State, site: &SegmentHosts<'_>) -> Option<Advice> {
    let waits_for_locks = |host: &&Host| {
        state.instances_of(&host.id).any(|guest| guest.locked_files(host).next().is_some()) || has_server_on_files(host)
    };
    let is_on = state.switches_of(&site.segment.id).contains(&RecoverySwitch::ReleaseFileLocks);
    if is_on || !site.hosts.iter().any(waits_for_locks) {
        return None;
    }
    let pattern = "Guests on NFS and CephFS wait a minute or more for the dead host's locks. To release those at once, \
                   prepare the hosts as /usr/share/doc/quorumfence/deploy/docs/guests/storage.md shows, and run {}.";
    Some(site.offer(pattern, Op::SetRecovery.with("--release-file-locks true")))
}

/// The log does not know the files of Nova's servers, so any disk outside RBD may be on a file server.
fn has_server_on_files(host: &Host) -> bool {
    let Some(servers) = host.agent.as_ref().and_then(|agent| agent.servers()) else { return false };
    servers.running.iter().any(|id| servers.outside_ceph.contains(id) || servers.disks_of(*id).is_empty())
}

pub(super) fn for_hangs(site: &SegmentHosts<'_>) -> Vec<Advice> {
    let policy = &site.segment.policy;
    let mut offers = Vec::new();
    if !policy.fencing.bmc_heartbeat && site.have_ipmi() {
        let pattern = "A BMC timer shortens the wait to 12 s. It needs /dev/ipmi0 on each host: {}.";
        offers.push(site.offer(pattern, Op::SetSegment.with("--bmc-heartbeat on")));
    } else if policy.fencing.bmc_heartbeat {
        let pattern =
            "The BMC timer is on, but does not count yet. Once it does, the wait is 12 s; {} says what it needs.";
        offers.push(site.offer(pattern, Op::Doctor.plain()));
    }
    offers.extend(storage_heartbeats(site));
    offers
}

/// If one switch carries both networks, its reboot looks like a death, so the operator must know the cabling.
pub(super) fn storage_heartbeats(site: &SegmentHosts<'_>) -> Option<Advice> {
    if *site.segment.policy.storage_heartbeat != HeartbeatSetting::Off {
        return None;
    }
    let heartbeats_in = |place: String| Op::SetSegment.with("--storage-heartbeat").value(place);
    if let Some((pool, _)) = site.ceph() {
        let pattern = "If Ceph has switches of its own, storage heartbeats shorten the wait to 15 s: {}.";
        return Some(site.offer(pattern, heartbeats_in(format!("rados:{pool}"))));
    }
    let pattern = "If the storage has switches of its own, storage heartbeats shorten the wait to 15 s. Create the \
                   directory for the user quorumfence-agent, and run {}.";
    Some(site.offer(pattern, heartbeats_in(format!("{}/heartbeats", site.folder()?))))
}

pub(super) fn for_dark_hosts(site: &SegmentHosts<'_>) -> Vec<Advice> {
    let fencing = &site.segment.policy.fencing;
    let mut offers = Vec::new();
    if let Some((_, fsid)) = site.ceph()
        && fencing.ceph.0.is_none()
    {
        let pattern = "Ceph can lock the host out. Give each controller a key, as \
                       /usr/share/doc/quorumfence/deploy/docs/fencing/dark-hosts.md shows, \
                       and run {}.";
        offers.push(site.offer(pattern, Op::SetSegment.with("--ceph-fencing").value(fsid)));
    }
    if let Some(folder) = site.folder()
        && fencing.watchdog.0.is_none()
        && site.have_watchdogs()
    {
        let pattern = "Each host has a watchdog that can reset it. Read the risks in \
                       /usr/share/doc/quorumfence/deploy/docs/fencing/dark-hosts.md, run \
                       {}, and drill each host.";
        offers
            .push(site.offer(pattern, Op::SetSegment.with("--watchdog-fencing").value(format!("{folder}/mailboxes"))));
    }
    if offers.is_empty() {
        let pattern = "Add switched outlets to the site file, as \
                       /usr/share/doc/quorumfence/deploy/docs/fencing/devices.md shows. Ceph, or a hardware \
                       watchdog on each host with a shared folder, would also do; the agents have not found those. \
                       'quorumfence agent watchdog setup' looks for a watchdog on the host where it runs.";
        offers.push(Advice::new(&Subject::Cluster, pattern, []));
    }
    offers
}

pub(super) fn for_partial_failures(site: &SegmentHosts<'_>) -> Option<Advice> {
    let policy = &site.segment.policy;
    let mut possible = Vec::new();
    if !site.segment.platform.is_nova() {
        possible.extend([PartialFailure::Uplink, PartialFailure::Storage]);
    }
    // Only the BMC timer tells a frozen host from a crashed agent.
    if policy.fencing.bmc_heartbeat {
        possible.push(PartialFailure::Frozen);
    }
    if possible.iter().all(|failure| policy.reactions.covers(*failure)) {
        return None;
    }
    let names = Vec::from_iter(possible.iter().map(|failure| failure.name())).join(",");
    Some(site.offer("Have its guests moved with {}.", Op::SetSegment.with("--recover-from").value(names)))
}
