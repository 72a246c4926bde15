//! Stores: the folders, block devices, Ceph pools and servers that hold guests' disks, and what hosts find there.
//!
//! A [`Store`] is an address, which may lead to different storage on each host. Its identity says what it really is
//! (rule 52 in deploy/docs/safety.md).

mod heartbeat;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};

pub use self::heartbeat::{HeartbeatSetting, HeartbeatStore};
use crate::added::Added;
use crate::fallback::CephUsage;
use crate::guest::{GuestDetails, GuestFile};
use crate::id::InstanceId;

/// Most stores that one host checks in the background. Their readings must fit into its report.
pub const STORES_MAX: usize = 1024;

/// A place that holds disks, as a guest's definition names it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Store {
    /// A Ceph pool.
    Ceph(CephPool),
    /// A server of other network disks, at any of these `HOST:PORT`.
    Server { protocol: String, addresses: Vec<String> },
    /// A folder, with the mount that must hold it, as in [`GuestFile::mount`].
    Folder { path: String, mount: String },
    /// A block device.
    Device(String),
}

/// A Ceph pool and the way to log in to it. An empty field stands for Ceph's default.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct CephPool {
    /// The pool's name.
    pub pool: String,
    /// The namespace in the pool.
    pub namespace: String,
    /// The addresses of the monitors.
    pub monitors: Vec<String>,
    /// The path of the configuration file.
    pub config: String,
    /// The user, without `client.`.
    pub user: String,
    /// The UUID or the usage name of the libvirt secret that holds the key.
    pub secret: String,
}

/// A disk that QEMU reaches over the network by itself.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct NetworkDisk {
    /// Where it is.
    pub store: Store,
    /// The name of its RBD image; empty for other protocols.
    pub image: String,
    /// Whether the guest writes to it.
    pub is_written: bool,
}

/// How far a host can use a store.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum StoreStatus {
    /// It answers.
    Reached,
    /// It answers, and this host may not write to it.
    ReadOnly,
    /// The agent cannot look at it, though QEMU may be able to use it.
    Unchecked,
    /// The host does not have it.
    Missing,
    /// It does not answer, or refuses this host.
    Failed,
}

/// The result of one host's check of one store.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct StoreReading {
    /// How far the host can use it.
    pub status: StoreStatus,
    /// Equal on hosts that see the same storage; empty if it is not known.
    pub identity: String,
    /// What is wrong, or why there is no identity; empty if all is well.
    pub problem: String,
    /// The IP address by which Ceph knows this host; empty for other stores.
    pub client_address: String,
}

/// What an agent reports about storage.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct StorageReport {
    /// The stores of the guests that the host runs or might get.
    #[serde(with = "pairs")]
    pub stores: BTreeMap<Store, StoreReading>,
    /// The guests that were recently given an I/O error, each with the disk.
    pub io_errors: BTreeMap<InstanceId, String>,
    /// The guests whose start waits for another host's lock on a disk.
    pub lock_waits: BTreeSet<InstanceId>,
    /// The places of storage heartbeats and mailboxes that it reaches by the same link as the controllers, with the link.
    pub shared_links: BTreeMap<String, String>,
    /// The host's clients and mounts of Ceph.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub ceph: Added<CephUsage>,
}

/// The identities that a guest's stores had when it last ran.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct StoreIdentities(#[serde(with = "pairs")] pub BTreeMap<Store, String>);

/// What a guest needs of one store.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct StoreNeed {
    /// The store.
    pub store: Store,
    /// The identity that it must have; empty if none is known.
    pub identity: String,
    /// Whether the guest writes to it.
    pub is_written: bool,
}

/// What the agents of one segment check and write.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct SegmentStorage {
    /// The shared stores of its protected guests. One more than [`STORES_MAX`] tells agents that there are too many.
    pub stores: BTreeSet<Store>,
    /// Where its storage heartbeats go.
    pub heartbeat: Option<HeartbeatStore>,
}

/// What an agent checks and clears right before it starts a guest.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct StartConditions {
    /// The stores that must be the guest's.
    pub stores: Vec<StoreNeed>,
    /// The Ceph client addresses of its former hosts that are proven off, whose locks are stale (rule 54).
    pub dead_clients: BTreeSet<String>,
    /// An operator has stopped the guest since its start was ordered.
    pub is_cancelled: bool,
    /// Why it must not start although it is ordered to: another guest writes one of its disks.
    #[serde(default)]
    pub conflict: Option<String>,
    /// Its former host is only blocklisted, so a lock of any other client than `dead_clients` may be its old copy's.
    #[serde(default)]
    pub refuses_other_locks: bool,
    /// It may have changed hosts, so its addresses are to be announced once it runs.
    #[serde(default)]
    pub announces: bool,
}

impl StoreReading {
    /// Returns the reading of a store that works.
    pub fn identified(identity: String) -> Self {
        Self { identity, ..Self::with_problem(StoreStatus::Reached, "") }
    }

    /// Returns whether this check itself has found the identity. After a failure it may be that of an earlier check.
    pub(crate) fn is_identified(&self) -> bool {
        matches!(self.status, StoreStatus::Reached | StoreStatus::ReadOnly) && !self.identity.is_empty()
    }

    /// Returns a reading without an identity.
    pub fn with_problem(status: StoreStatus, problem: impl Into<String>) -> Self {
        Self { status, identity: String::new(), problem: problem.into(), client_address: String::new() }
    }
}

impl StoreIdentities {
    pub(crate) fn of(&self, store: &Store) -> Option<&String> {
        self.0.get(store)
    }
}

impl StoreNeed {
    /// Returns why a host with this reading must not start the guest, as the rest of a sentence about the host.
    ///
    /// The planner, `doctor` and the agent's last check before a start all decide by this.
    pub fn objection(&self, reading: &StoreReading) -> Option<String> {
        let Self { store, identity, is_written } = self;
        let problem = &reading.problem;
        match reading.status {
            StoreStatus::Unchecked => None,
            StoreStatus::Missing => Some(format!("lacks the {store}: {problem}")),
            StoreStatus::Failed => Some(format!("cannot use the {store}: {problem}")),
            StoreStatus::ReadOnly if *is_written => Some(format!("cannot write to the {store}: {problem}")),
            StoreStatus::Reached | StoreStatus::ReadOnly => {
                if identity.is_empty() || *identity == reading.identity {
                    return None;
                }
                let found = if reading.identity.is_empty() { "one without an identity" } else { &reading.identity };
                Some(format!("does not see the same {store}: it has {found}, and the guest's is {identity}"))
            }
        }
    }
}

impl StorageReport {
    /// Returns the stores that do not answer or refuse the host, each with the cause.
    pub fn failed(&self) -> impl Iterator<Item = (&Store, &String)> {
        let failed = self.stores.iter().filter(|(_, reading)| reading.status == StoreStatus::Failed);
        failed.map(|(store, reading)| (store, &reading.problem))
    }
}

impl GuestFile {
    /// Returns the store that holds the file, or `None` if `path` is only a description.
    pub fn store(&self) -> Option<Store> {
        if !self.path.starts_with('/') {
            return None;
        }
        if self.path.starts_with("/dev/") {
            return Some(Store::Device(self.path.clone()));
        }
        let (parent, _) = self.path.rsplit_once('/')?;
        let mount_point = self.mount_point();
        // An export is one store, however many folders its guests have. No store lies above its mount point.
        let is_parent_above_mount = parent.len() < mount_point.len();
        let path = if self.is_remote || is_parent_above_mount { mount_point } else { parent };
        Some(Store::Folder { path: path.into(), mount: self.mount.clone() })
    }

    /// Returns the mount point in a `mount` such as `nas:/vm on /srv/vm`, or `/` if there is none.
    pub(crate) fn mount_point(&self) -> &str {
        // The export and the mount point may both contain " on ", so each place is tried.
        for (at, separator) in self.mount.match_indices(" on ") {
            let candidate = &self.mount[at + separator.len()..];
            if self.path.starts_with(candidate) {
                return candidate;
            }
        }
        "/"
    }

    /// Returns the earlier record of this file if its path was on a mount then, and is no longer on that mount.
    pub fn lost_mount<'a>(&self, earlier: &'a [Self]) -> Option<&'a Self> {
        earlier.iter().find(|file| file.path == self.path && !file.mount.is_empty() && file.mount != self.mount)
    }

    /// Returns whether one of the files that another host has resolved has the same path on the same mount.
    pub fn is_among(&self, files: &[Self]) -> bool {
        files.iter().any(|file| file.path == self.path && file.mount == self.mount)
    }
}

impl GuestDetails {
    /// Returns the store of each file and network disk, shared or not.
    pub fn stores(&self) -> impl Iterator<Item = Store> {
        let network = self.network_disks.iter().map(|disk| disk.store.clone());
        self.files.iter().filter_map(GuestFile::store).chain(network)
    }

    /// Returns these details with each file on the mount that held it earlier; `None` if no file has lost its mount.
    pub fn with_mounts_of(&self, earlier: &Self) -> Option<Self> {
        let mut changed = None;
        for (position, file) in self.files.iter().enumerate() {
            let Some(mounted) = file.lost_mount(&earlier.files) else { continue };
            let details = changed.get_or_insert_with(|| self.clone());
            details.files[position] = GuestFile { kind: file.kind, ..mounted.clone() };
        }
        changed
    }
}

impl fmt::Display for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Folder { path, .. } => write!(f, "folder {path}"),
            Self::Device(path) => write!(f, "device {path}"),
            Self::Ceph(ceph) if ceph.namespace.is_empty() => write!(f, "Ceph pool {}", ceph.pool),
            Self::Ceph(ceph) => write!(f, "Ceph pool {}/{}", ceph.pool, ceph.namespace),
            Self::Server { protocol, addresses } => write!(f, "{protocol} server {}", addresses.join(", ")),
        }
    }
}

/// Serializes a map as a list of pairs, because the keys of JSON are strings.
mod pairs {
    use serde::{Deserializer, Serializer};

    use super::{BTreeMap, Deserialize, Serialize, Store};

    pub(super) fn serialize<S: Serializer, V: Serialize>(map: &BTreeMap<Store, V>, to: S) -> Result<S::Ok, S::Error> {
        to.collect_seq(map)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>, V: Deserialize<'de>>(
        from: D,
    ) -> Result<BTreeMap<Store, V>, D::Error> {
        Vec::deserialize(from).map(BTreeMap::from_iter)
    }
}
