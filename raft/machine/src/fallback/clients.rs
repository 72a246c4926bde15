//! The Ceph clients of a host, as its agent finds them among the watchers and locks of its guests' images.
//!
//! A client keeps the address from which it first connected. That need not be the address of the agent's own client.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::added::Added;
use crate::id::InstanceId;

/// What an agent reports about its host's use of Ceph.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct CephUsage {
    /// The protected guests and Nova's servers that have a process and write an RBD image.
    pub guests: BTreeMap<InstanceId, GuestClients>,
    /// The client addresses that could move to another host, as keepalived's does.
    pub movable: BTreeSet<String>,
    /// The mount points of CephFS and of mapped RBD images.
    pub mounts: BTreeSet<String>,
}

/// The clients of one guest's images.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct GuestClients {
    /// Whether each image has shown a client on this host since the guest started.
    pub is_seen: bool,
    /// Why an image has not; empty before the first reading. If all have: why another writer would go unseen.
    pub problem: String,
    /// The addresses of those clients. One that is cut off stays here, because it can return.
    pub addresses: BTreeSet<String>,
    /// The addresses of other machines that hold a lock on an image.
    pub foreign_locks: BTreeSet<String>,
    /// The addresses of other machines that write an image in turn with the guest.
    pub second_writers: BTreeSet<String>,
    /// Ceph's names for the sessions of the guest's QEMU. Unlike an address, a name is never used again.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub sessions: Added<BTreeSet<String>>,
}

impl GuestClients {
    /// Returns why blocklisting these addresses may leave a writer of the guest's images.
    pub(crate) fn why_not_blocked_by(&self, listed: &BTreeSet<String>) -> Option<String> {
        if !self.is_seen && self.problem.is_empty() {
            return Some("its Ceph client has not been seen yet".into());
        }
        if !self.is_seen {
            return Some(format!("its Ceph client has not been seen: {}", self.problem));
        }
        if let Some(address) = self.addresses.difference(listed).next() {
            return Some(format!("it uses Ceph from {address}, an address that another host may have or take over"));
        }
        let address = self.foreign_locks.difference(listed).next()?;
        Some(format!("a client at {address} holds a lock on its image"))
    }
}
