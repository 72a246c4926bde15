//! Monitor interfaces: what an agent asks its guests, its service manager and its shared storage.
//!
//! Errors are texts for operators; no decision depends on their wording.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::sync::Arc;

use async_trait::async_trait;
use quorumfence_machine::file_locks::FileClient;
use quorumfence_machine::{
    BootId, CanStart, GuestDetails, HeartbeatStore, HostId, InstanceId, NetworkDisk, Pulse, Stamp, StateCopy,
    StateFileId, Store, StoreReading, UnitFault,
};

/// Checks guests through their guest agents.
#[async_trait]
pub trait GuestProbe: Debug + Send + Sync {
    /// Checks one guest. MUST return in bounded time, and a guest that does not answer MUST NOT delay those that do.
    async fn pulse(&self, instance: InstanceId) -> Pulse;

    /// Returns whether a guest has written to a disk since its process started. MUST return in bounded time.
    async fn has_written(&self, _instance: InstanceId) -> bool {
        false
    }

    /// Returns how many writes a guest has completed; `None` if that is unknown. MUST return in bounded time.
    async fn completed_writes(&self, _instance: InstanceId) -> Option<u64> {
        None
    }

    /// Returns whether a guest is known to have no process on this host. MUST return in bounded time.
    async fn has_no_process(&self, _instance: InstanceId) -> bool {
        false
    }
}

/// Tells whether this host could start a guest of another host.
#[async_trait]
pub trait StartChecker: Debug + Send + Sync {
    /// Checks a guest's record. MUST return in bounded time, and MUST NOT run or open anything that the record names.
    async fn check(&self, record: &str, details: &GuestDetails) -> CanStart;
}

/// The host's service manager. Both methods MUST return in bounded time.
#[async_trait]
pub trait UnitControl: Debug + Send + Sync {
    /// Reads the status of a unit.
    async fn status(&self, unit: &str) -> Result<UnitStatus, String>;

    /// Queues the start of a failed unit.
    async fn restart(&self, unit: &str) -> Result<(), String>;
}

/// The status of a unit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum UnitStatus {
    /// The host has no such unit.
    Missing,
    /// It runs, or is starting or stopping.
    Active,
    /// It was stopped, waits for its socket, or did not start because of a dependency.
    Inactive,
    /// It ran, and exited with an error when it was told to stop.
    Stopped,
    /// It has failed, and the service manager has given up.
    Failed(UnitFault),
}

/// One configured service. Each of its units that exists is watched, and one at least must exist.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnitGroup {
    /// Its name in the configuration.
    pub name: String,
    /// Its units.
    pub units: Vec<String>,
}

/// Reads guests' TPM state and UEFI variables. Both methods MUST return in bounded time.
#[async_trait]
pub trait StateReader: Debug + Send + Sync {
    /// Returns for each file a number that changes when it does; `None` if it is missing.
    async fn stamps(&self, files: Vec<StateFileId>) -> Result<Vec<Option<u64>>, String>;

    /// Returns a consistent copy of a file; `None` if it is missing. What is copied MUST survive a power cut of this host.
    async fn read(&self, file: StateFileId) -> Result<Option<StateReading>, String>;
}

/// One reading of a state file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StateReading {
    /// Its stamp; `None` if a later change may leave the stamp as it is.
    pub stamp: Option<u64>,
    /// Its content.
    pub copy: StateCopy,
}

/// A client of an RBD image.
#[derive(Debug, Clone, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct ImageClient {
    /// Ceph's name for this one session: `ADDRESS:0/NONCE`.
    pub name: String,
    /// Its IP address.
    pub address: String,
    /// Whether that address is this host's.
    pub is_local: bool,
    /// Whether it has the image open, or had it less than 30 s ago.
    pub watches: bool,
    /// Whether it holds a lock on the image.
    pub holds_lock: bool,
    /// Whether it could write without one, because the image lacks the feature `exclusive-lock`.
    pub needs_no_lock: bool,
}

/// What a check has found about the client of one mount.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ClientCheck {
    /// Another host could release it.
    Releasable(FileClient),
    /// No host could, for this reason.
    Unusable(String),
    /// That is not known, for this reason.
    Unanswered(String),
}

/// This host's access to the storage of guests.
#[async_trait]
pub trait StorageAccess: Debug + Send + Sync {
    /// Checks one store, and changes nothing in it. MUST return in bounded time, and a store that hangs MUST NOT delay
    /// the others.
    async fn check(&self, store: &Store) -> StoreReading;

    /// Returns the clients that watch or lock an RBD image, without becoming one. MUST return in bounded time.
    async fn image_clients(&self, _disk: &NetworkDisk) -> Result<Vec<ImageClient>, String> {
        Err("this storage driver cannot list the clients of an image".into())
    }

    /// Returns a number that changes when any host writes to a file. MUST return in bounded time.
    async fn file_stamp(&self, _path: &str) -> Result<u64, String> {
        Err("this storage driver cannot watch files".into())
    }

    /// Returns whether this host has an address that could move to another; `None` if that is unknown.
    fn is_movable(&self, _address: &str) -> Option<bool> {
        None
    }

    /// Returns the mount points that depend on Ceph; `None` if they are unknown. MUST NOT touch them.
    fn ceph_mounts(&self) -> Option<BTreeSet<String>> {
        None
    }

    /// Removes the locks that some clients hold on RBD images. They are given by their address or their
    /// [`ImageClient::name`], and MUST be proven dead. MUST return in bounded time.
    async fn remove_locks(&self, disks: &[NetworkDisk], dead_clients: &BTreeSet<String>);

    /// Returns a text for each mount of NFS and CephFS. They change when the mounts do. MUST NOT touch the mounts.
    fn file_mounts(&self) -> BTreeSet<String> {
        BTreeSet::new()
    }

    /// Checks the clients that this boot has on those mounts, and changes nothing. Returns `None` if the mounts are not
    /// known. MUST return in bounded time.
    async fn file_clients(&self, _boot: BootId) -> Option<BTreeMap<String, ClientCheck>> {
        Some(BTreeMap::new())
    }

    /// Has a file server drop a client and its locks. The boot MUST be proven over. MUST return in bounded time.
    async fn release_client(&self, _boot: BootId, _client: &FileClient) -> Result<(), String> {
        Err("this storage driver cannot release file locks".into())
    }

    /// Closes what is kept open for any other stores than these.
    fn retain(&self, stores: &BTreeSet<Store>);

    /// Returns the driver for a host's storage heartbeats. It does not touch the storage.
    fn heartbeats(&self, place: &HeartbeatStore, host: &HostId) -> Result<Arc<dyn HeartbeatDirectory>, String>;
}

/// A directory on shared storage, or a Ceph pool, with one heartbeat file for each host.
#[async_trait]
pub trait HeartbeatDirectory: Debug + Send + Sync {
    /// Returns its path, which is the same on all hosts.
    fn path(&self) -> &str;

    /// Writes this host's file, and reads those of some peers. A peer without a valid file is left out, and so is one
    /// whose file is slow to read; a later call may return that reading.
    ///
    /// It may never return, but MUST NOT block the runtime. The caller makes one call at a time.
    async fn exchange(&self, own: Stamp, peers: Vec<HostId>) -> Result<BTreeMap<HostId, Stamp>, String>;

    /// Returns the network link that leads both to this storage and to these controllers. MUST return in bounded time.
    async fn shared_link(&self, _controllers: Vec<String>) -> Option<String> {
        None
    }
}
