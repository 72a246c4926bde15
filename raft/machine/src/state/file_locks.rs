//! Decides whose [file locks](crate::file_locks) are released, and by which hosts.
//!
//! | what the log learns about a boot | its clients |
//! | --- | --- |
//! | Its host reads Off, or its watchdog's lease has ended. | are released |
//! | Its host reports another boot. | are released, unless the settings take no new boot as a proof |
//! | An operator confirms it dead. | keep their locks, which save the disks if that was a mistake |
//! | Ceph's blocklist has its host. | keep their locks, because the host may still run |

use std::cmp::Reverse;
use std::collections::BTreeSet;

use super::guest::leftovers::Group;
use super::{Host, HostState, Instance, Proof, ProofClass, State, fingerprint};
use crate::file_locks::{EndedBoot, FileClient};
use crate::guest::GuestFile;
use crate::id::{BootId, HostId};
use crate::switches::RecoverySwitch;
use crate::time::Millis;

/// A helper may be dead too without the log knowing it, so several release the same clients.
const HELPERS_MAX: usize = 3;

/// For so long the helpers try. The servers have dropped the clients by themselves by then.
const RELEASE_LIFE: Millis = Millis(600_000);

/// The ended boots that are kept of a host that keeps rebooting.
const BOOTS_MAX: usize = 4;

/// For how long the servers keep a dead client's locks by default.
const NFS_LOCK_TIME: Millis = Millis(90_000);
const CEPHFS_LOCK_TIME: Millis = Millis(60_000);

/// From the proof until the locks are released.
const RELEASE_TIME: Millis = Millis(1000);

/// Takes in the proof of a fence.
pub(super) fn fence_proven(state: &mut State, name: &HostId, fenced: Option<BootId>, proof: &Proof) {
    // The clients in the log are those of the host's latest boot, about which an earlier one's fence proves nothing.
    let latest = state.host(name).and_then(Host::reported_boot);
    let Some(boot) = fenced.filter(|_| fenced == latest) else { return };
    match proof {
        Proof::PowerOffVerified { .. } | Proof::LeaseExpired { .. } => {
            let clients = take_clients(state, name);
            order_release(state, name, boot, clients);
        }
        // The next boot with this name may be a replacement's, and would prove nothing either.
        Proof::Human { .. } => drop(take_clients(state, name)),
        Proof::NewBootId { .. } | Proof::StorageBlocked { .. } => {}
    }
}

/// Takes in that a host has reported another boot than `ended`.
pub(super) fn host_rebooted(state: &mut State, name: &HostId, ended: BootId) {
    let clients = take_clients(state, name);
    // A host that is enrolled anew may be another machine.
    let is_same_machine = state.host(name).is_some_and(|host| host.state != HostState::New);
    if is_same_machine && state.settings().proofs.contains(&ProofClass::NewBootId) {
        order_release(state, name, ended, clients);
    }
}

/// Removes the clients from a host's report, so that they do not pass for those of its next boot.
fn take_clients(state: &mut State, name: &HostId) -> BTreeSet<FileClient> {
    let clients = state.file_clients_of(name).cloned().collect();
    if state.definitions_on(name).is_some_and(|row| !row.report.file_clients.is_empty()) {
        state.edit_definitions(name, |row| row.report.file_clients.clear());
    }
    clients
}

fn order_release(state: &mut State, name: &HostId, boot: BootId, clients: BTreeSet<FileClient>) {
    if clients.is_empty() || !state.is_switched_on(name, RecoverySwitch::ReleaseFileLocks) {
        return;
    }
    let mut helpers = choose_helpers(state, name, boot, &clients);
    // After a power cut of the whole site, the host's own next boot is the only helper.
    helpers.insert(name.clone());
    let now = state.clock();
    state.edit_definitions(name, |row| {
        row.ended_boots.retain(|ended| now.since(ended.proven) < RELEASE_LIFE);
        row.ended_boots.push(EndedBoot { boot, proven: now, clients, helpers });
        let excess = row.ended_boots.len().saturating_sub(BOOTS_MAX);
        row.ended_boots.drain(..excess);
    });
}

/// Returns the hosts of the segment that can release the most of these clients.
fn choose_helpers(state: &State, dead: &HostId, boot: BootId, clients: &BTreeSet<FileClient>) -> BTreeSet<HostId> {
    let segment = state.host(dead).and_then(Host::segment);
    let mut able = Vec::new();
    for host in state.hosts().filter(|host| host.up_boot().is_some() && host.segment() == segment && host.id != *dead) {
        let count = clients.iter().filter(|client| state.can_release(&host.id, client)).count();
        if count > 0 {
            // Neighbours by name often share a rack, so a digest decides among equals.
            able.push((Reverse(count), fingerprint(&(&host.id, boot)), &host.id));
        }
    }
    able.sort();
    able.into_iter().take(HELPERS_MAX).map(|(.., host)| host.clone()).collect()
}

impl State {
    fn file_clients_of(&self, host: &HostId) -> impl Iterator<Item = &FileClient> {
        self.definitions_on(host).into_iter().flat_map(|row| row.report.file_clients.values().flatten())
    }

    fn can_release(&self, helper: &HostId, client: &FileClient) -> bool {
        self.file_clients_of(helper).any(|own| own.is_like(client))
    }

    /// Returns the clients that a host is to release, each with its boot.
    pub(crate) fn releases_for(&self, helper: &HostId) -> BTreeSet<(BootId, FileClient)> {
        let mut releases = BTreeSet::new();
        for row in self.definitions.group(&Group::ReleasedBy(helper.clone())) {
            let is_refuted = self.host(&row.host).is_some_and(|host| self.fenced_but_alive(host).is_some());
            if is_refuted || !self.is_switched_on(&row.host, RecoverySwitch::ReleaseFileLocks) {
                continue;
            }
            for ended in row.ended_boots.iter().filter(|ended| ended.helpers.contains(helper)) {
                if self.clock().since(ended.proven) < RELEASE_LIFE {
                    releases.extend(ended.clients.iter().map(|client| (ended.boot, client.clone())));
                }
            }
        }
        releases
    }

    /// Returns the hosts that are to release the file locks of a host's last ended boot.
    pub fn lock_helpers(&self, host: &HostId) -> impl Iterator<Item = &HostId> {
        let last = self.definitions_on(host).and_then(|row| row.ended_boots.last());
        last.into_iter().flat_map(|ended| &ended.helpers)
    }

    /// Returns what a host has reported about its client on a mount.
    pub(crate) fn file_client(&self, host: &HostId, mount: &str) -> Option<&Result<FileClient, String>> {
        self.definitions_on(host)?.report.file_clients.get(mount)
    }

    /// Returns how long a guest would wait on a target for the locks of its dead host.
    pub(crate) fn lock_time(&self, guest: &Instance, target: &HostId) -> Millis {
        let Some(owner) = self.host(&guest.owner) else { return Millis::ZERO };
        let is_released = |file: &GuestFile| match self.file_client(&owner.id, &file.mount) {
            Some(Ok(client)) => {
                self.is_switched_on(&owner.id, RecoverySwitch::ReleaseFileLocks) && self.can_release(target, client)
            }
            Some(Err(_)) | None => false,
        };
        let locked = guest.locked_files(owner);
        locked.map(|(file, time)| if is_released(file) { RELEASE_TIME } else { time }).max().unwrap_or_default()
    }
}

impl Instance {
    /// Returns its files on NFS and CephFS, each with the time for which its server keeps a dead host's lock.
    pub(crate) fn locked_files<'a>(&'a self, owner: &'a Host) -> impl Iterator<Item = (&'a GuestFile, Millis)> {
        let files = self.details.iter().flat_map(|details| &details.files);
        files.filter_map(|file| Some((file, lock_life(owner, file)?)))
    }
}

fn lock_life(host: &Host, file: &GuestFile) -> Option<Millis> {
    let is_ceph_mount = host.ceph_usage().is_some_and(|usage| usage.mounts.contains(file.mount_point()));
    // A file system on a mapped RBD image is a Ceph mount too, but it is not remote.
    if file.mount.starts_with("fuse.ceph-fuse ") || (file.is_remote && is_ceph_mount) {
        Some(CEPHFS_LOCK_TIME)
    } else if file.mount.contains(":/") || file.mount.contains(": on /") {
        // A mount's name has no slash at the end of its export, and so none at all for a server's root.
        Some(NFS_LOCK_TIME)
    } else {
        None
    }
}
