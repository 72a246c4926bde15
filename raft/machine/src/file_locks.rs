//! The locks that a boot of a host holds on NFS 4 and CephFS, and their release once that boot has ended.
//!
//! A file server keeps a dead client's locks for a minute or more, and a recovered guest waits that long for its disk.
//! Where a segment opts in, each agent reports how its host is known to those servers. When a boot is proven over, a few
//! other hosts tell the servers to drop its clients. `state/file_locks.rs` decides that, from cluster version 7 on.
//!
//! Invariant: a release names one boot alone, so it never hits a living client, however late it arrives (rule 89 in
//! deploy/docs/safety.md).

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU64;

use serde::{Deserialize, Serialize};

use crate::id::{BootId, HostId};
use crate::time::ClusterTime;

/// How a file server knows one boot of a host.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum FileClient {
    /// A client of NFS 4.1 or later. Its name at the server also has the boot's id, which whoever releases it adds.
    Nfs {
        /// The server's IP address and port.
        server: String,
        /// The 2 of NFS 4.2.
        minor_version: u32,
        /// The name that the host's kernel has.
        node_name: String,
    },
    /// A session with CephFS. Ceph never reuses its number.
    CephFs {
        /// The cluster.
        fsid: String,
        /// The session. To Ceph, zero would mean all sessions.
        session: NonZeroU64,
    },
}

/// The client of each of a host's mounts of NFS and CephFS, or why it could not be released. The keys are the names of
/// the mounts, as in [`crate::GuestFile::mount`].
pub type FileClients = BTreeMap<String, Result<FileClient, String>>;

/// The clients of a boot that is proven over.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct EndedBoot {
    /// The boot.
    pub boot: BootId,
    /// When the log got the proof.
    pub proven: ClusterTime,
    /// Its clients.
    pub clients: BTreeSet<FileClient>,
    /// The hosts that are to release them.
    pub helpers: BTreeSet<HostId>,
}

impl FileClient {
    /// Returns whether a host that has this client has what it takes to release another.
    pub(crate) fn is_like(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Nfs { .. }, Self::Nfs { .. }) => true,
            (Self::CephFs { fsid, .. }, Self::CephFs { fsid: other, .. }) => fsid == other,
            (Self::Nfs { .. }, Self::CephFs { .. }) | (Self::CephFs { .. }, Self::Nfs { .. }) => false,
        }
    }
}
