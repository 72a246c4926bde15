//! What the start guard knows about disks: who else may write those of a guest that is about to start.
//!
//! With a quorum, the guard sends a [`DiskQuestion`]. Without one it goes by the [`DiskList`] that its agent has
//! stored, and by its own table: a guest in that list may be writing unless the table has it on this host.
//!
//! Invariant: no start writes a disk that a protected guest may be writing on another host (rule 76 in
//! deploy/docs/safety.md).

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::definitions::DefinitionReport;
use crate::file_locks::FileClient;
use crate::guest::{GuestFile, Placement};
use crate::id::{BootId, HostId, InstanceId, SegmentId};
use crate::state::fingerprint;
use crate::switches::RecoverySwitch;
use crate::time::Millis;
use crate::token::LogIndex;

/// The most disks in one question. QEMU takes fewer, even with several names for each.
pub const QUESTION_DISKS_MAX: usize = 4096;

/// Asks who else may write these disks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskQuestion {
    /// The guest that is about to start on the asking host.
    pub instance: InstanceId,
    /// The disks that it would write, as that host resolves them.
    pub disks: Vec<GuestFile>,
}

/// A guest that may be writing a disk, or whose disk is based on it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskWriter {
    /// The guest.
    pub instance: InstanceId,
    /// Its name.
    pub name: String,
    /// The host on which it runs, or was last.
    pub host: HostId,
    /// The disk, as the asking host has named it.
    pub path: String,
}

/// The shared disks of all protected guests, for one host.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskList {
    /// The entry that it reflects.
    pub as_of: LogIndex,
    /// It changes with anything below.
    pub digest: u64,
    /// That host's segment.
    pub segment: Option<SegmentId>,
    /// The paths that are declared as shared there.
    pub shared_storage: BTreeSet<String>,
    /// The number of guests that did not fit.
    pub left_out: u32,
    /// The guests, by their owners.
    pub hosts: Vec<Arc<HostDisks>>,
}

/// The part of a [`DiskList`] about one owner.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct HostDisks {
    /// The owner.
    pub host: HostId,
    /// Its protected guests that have a shared disk.
    pub guests: Vec<GuestDisks>,
}

/// One guest in a [`DiskList`].
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct GuestDisks {
    /// The guest.
    pub instance: InstanceId,
    /// Its name.
    pub name: String,
    /// The [`disk_key`] of each address of its disks and their backing files.
    pub keys: Vec<u64>,
}

/// Returns what stands for one of a disk's addresses in a [`DiskList`]. It is equal in all releases.
pub fn disk_key(address: &str) -> u64 {
    fingerprint(&address)
}

impl DiskList {
    /// Returns the keys of a disk on the host that has this list.
    pub fn keys_of(&self, disk: &GuestFile) -> Vec<u64> {
        let placement = Placement { shared_storage: self.shared_storage.clone(), ..Placement::default() };
        let addresses = disk.addresses(self.segment.as_ref().map(|segment| (segment, &placement)));
        addresses.iter().map(|address| disk_key(address)).collect()
    }

    /// Returns the other guests that have one of a question's disks, wherever they run now.
    pub fn users(&self, question: &DiskQuestion) -> Vec<DiskWriter> {
        let mut users = Vec::new();
        for disk in &question.disks {
            let keys = self.keys_of(disk);
            for owner in &self.hosts {
                let others = owner.guests.iter().filter(|guest| guest.instance != question.instance);
                for guest in others.filter(|guest| guest.keys.iter().any(|key| keys.contains(key))) {
                    let (name, host, path) = (guest.name.clone(), owner.host.clone(), disk.path.clone());
                    users.push(DiskWriter { instance: guest.instance, name, host, path });
                }
            }
        }
        users
    }
}

/// What a controller tells an agent about disks and definitions, beside its custody.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct DiskOrders {
    /// The digest of the host's present [`DiskList`]; 0 if that is empty.
    pub list_digest: u64,
    /// The number of guests in that list.
    pub list_length: u32,
    /// The leftovers that the agent is to set aside.
    pub set_aside: BTreeSet<InstanceId>,
    /// Whether snapshot records follow a guest that the cluster moves.
    pub moves_snapshots: bool,
    /// The agent's report as the log has it.
    pub report: DefinitionReport,
    /// The recovery switches of the host's segment.
    pub switches: BTreeSet<RecoverySwitch>,
    /// For how long the host migrates its guests before a reboot; zero if it does not.
    pub migrate_at_reboot: Millis,
    /// Whether a drain of the host is open.
    pub is_draining: bool,
    /// The clients of file servers that the agent is to release, each with its boot.
    pub releases: BTreeSet<(BootId, FileClient)>,
    /// The guests that the log has noted as leaving for an unknown host. The agent is to report those that have stayed.
    pub leaving: BTreeSet<InstanceId>,
}
