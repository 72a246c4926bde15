//! A host's entries in Ceph's blocklist.
//!
//! ```text
//! Untouched ─ permit ─▶ Ordered ─ read back ─▶ Proof ─ new boot, or proven off ─▶ Obsolete ─ removed ─▶ admission
//! ```

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::fallback::CephAccess;
use crate::id::{BootId, HostId};
use crate::store::Store;
use crate::time::ClusterTime;
use crate::token::LogIndex;

/// Returns the identity of the pools of a Ceph cluster.
pub fn ceph_identity(fsid: &str) -> String {
    format!("Ceph cluster {fsid}")
}

/// One address by which Ceph has known a host.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct CephClient {
    /// The pool that the host logged in to.
    pub store: Store,
    /// The cluster of that pool.
    pub identity: String,
    /// The host's IP address.
    pub address: String,
}

/// The entries that a fence has made, or is making.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Blocklisting {
    /// The cluster. The segment may name another by now.
    pub access: CephAccess,
    /// The addresses.
    pub addresses: BTreeSet<String>,
    /// The boot that they keep from writing.
    pub boot: BootId,
    /// How far it is.
    pub stage: BlocklistStage,
    /// The last permit or reading. Only what an executor did after that entry counts.
    pub as_of: LogIndex,
    /// The last reading, which names the next attempt.
    pub round: LogIndex,
    /// From when on no order can arrive.
    pub quiet_from: ClusterTime,
    /// What `quiet_from` was before the permit `as_of`, while that permit has no answer.
    pub quiet_without_permit: Option<ClusterTime>,
    /// Attempts that failed in a row.
    pub failed: u32,
    /// The next attempt waits for this.
    pub not_before: ClusterTime,
    /// Why the last attempt failed; empty if it did not.
    pub trouble: String,
}

/// How far a [`Blocklisting`] is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum BlocklistStage {
    /// No permit was given.
    Untouched,
    /// The entries may exist.
    Ordered,
    /// A proof rests on them, and the host may still be running.
    Proof,
    /// A proof rests on them, and one of them was found missing.
    Vanished,
    /// The boot is over, so they are to be removed.
    Obsolete,
}

/// What an executor is to achieve.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum BlocklistGoal {
    /// Add the entries.
    Add,
    /// Find out whether an order of a paused fence took effect, and undo it if it did so only in part.
    Resolve,
    /// Watch the entries, and put back any that vanishes.
    Keep,
    /// Remove them.
    Remove,
}

/// What an executor read.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum BlocklistReading {
    /// Every address has an entry that lasts for years.
    Listed,
    /// None has an entry.
    Absent,
    /// Neither could be established, for this reason.
    Failed(String),
}

/// One attempt at a host's entries.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct BlocklistWork {
    /// The host.
    pub host: HostId,
    /// What to achieve.
    pub goal: BlocklistGoal,
    /// See [`Blocklisting::round`].
    pub round: LogIndex,
    /// See [`Blocklisting::as_of`].
    pub as_of: LogIndex,
    /// The cluster.
    pub access: CephAccess,
    /// The addresses.
    pub addresses: BTreeSet<String>,
    /// The attempt waits for this time.
    pub not_before: ClusterTime,
    /// Whether the log has the entries as intact, so that reading them is no news.
    pub is_intact: bool,
}

impl Blocklisting {
    pub(crate) fn reset_backoff(&mut self) {
        self.failed = 0;
        self.trouble.clear();
        self.not_before = ClusterTime::default();
    }

    /// Returns whether a proof rests on the entries alone.
    pub fn is_only_proof(&self) -> bool {
        matches!(self.stage, BlocklistStage::Proof | BlocklistStage::Vanished)
    }
}
