//! The replicated record of a fence, with its stage and its proof.

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};

use super::Permit;
use crate::added::Added;
use crate::id::{BootId, ControllerId, HostId};
use crate::lifecycle::{FenceControl, FenceDevices};
use crate::time::{ClusterTime, Millis};
use crate::token::{LogIndex, Token};

/// One fence, named by the log index of its decision.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Fence {
    /// The decision.
    pub token: Token,
    /// The host.
    pub host: HostId,
    /// The boot that is fenced; `None` when the host never reported one.
    pub boot: Option<BootId>,
    /// The entry that made the host lost: the decision rests on it.
    pub lost_at: LogIndex,
    /// When it was decided.
    pub decided: ClusterTime,
    /// The level in use, from 0.
    pub level: u8,
    /// The number of the next attempt, from 1, over all levels.
    pub attempt: u32,
    /// Failed attempts at this level in this round.
    pub failed: u32,
    /// Levels whose devices refused the password (before cluster version 4: anything); they are not asked again until
    /// the host is enrolled anew or their retry is due (rule 11 in deploy/docs/safety.md).
    pub refused: BTreeSet<u8>,
    /// The earliest time of the next attempt.
    pub not_before: ClusterTime,
    /// The voter that makes the next attempt; `None` means the leader.
    pub executor: Option<ControllerId>,
    /// Its latest permits, oldest first.
    pub permits: Vec<Permit>,
    /// How far it is.
    pub stage: Stage,
    /// The number of guests that its recovery has started.
    pub started: u32,
    /// What it may do, and what followed its proof.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub control: Added<FenceControl>,
    /// What it has learnt about its devices.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub devices: Added<FenceDevices>,
}

/// How far a fence is.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Stage {
    /// Levels are being tried.
    Working,
    /// Every level was tried; they are tried again slowly until one proves it or a person confirms.
    NeedsHuman,
    /// The host is proven unable to run.
    Proven {
        /// The entry that proved it.
        at: LogIndex,
        /// The proof.
        proof: Proof,
    },
}

/// Why a host cannot run. Recovery cannot be planned without one.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Proof {
    /// Every device of a level read Off twice, in separate sessions, after the decision.
    PowerOffVerified {
        /// The level, from 0.
        level: u8,
        /// Whether off had to be ordered; false when the host was found off.
        ordered: bool,
    },
    /// The host reports another boot.
    NewBootId {
        /// The new boot.
        boot: BootId,
    },
    /// An operator confirmed it.
    Human {
        /// The operator's name.
        operator: String,
        /// The reason that the operator gave.
        reason: String,
    },
    /// Ceph refuses the host's addresses. That holds only for guests that write nowhere else.
    StorageBlocked {
        /// The cluster's fsid.
        cluster: String,
    },
    /// Its watchdog has reset it, since its lease could be renewed nowhere.
    LeaseExpired {
        /// The time that the leader waited for the reset.
        waited: Millis,
    },
}

/// The kind of a proof; settings say which are enough.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum ProofClass {
    /// Power read Off twice.
    PowerOffVerified,
    /// A new boot id.
    NewBootId,
    /// An operator's confirmation.
    Human,
    /// Entries in Ceph's blocklist. A segment opts in to it, so settings never name it.
    StorageBlocked,
    /// The end of a watchdog's lease. A segment opts in to it, so settings never name it.
    LeaseExpired,
}

impl Proof {
    /// Returns the kind of this proof.
    pub const fn class(&self) -> ProofClass {
        match self {
            Self::PowerOffVerified { .. } => ProofClass::PowerOffVerified,
            Self::NewBootId { .. } => ProofClass::NewBootId,
            Self::Human { .. } => ProofClass::Human,
            Self::StorageBlocked { .. } => ProofClass::StorageBlocked,
            Self::LeaseExpired { .. } => ProofClass::LeaseExpired,
        }
    }
}

impl fmt::Display for Proof {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::PowerOffVerified { level, ordered: true } => {
                write!(f, "powered off and read off twice, level {}", u16::from(*level) + 1)
            }
            Self::PowerOffVerified { level, ordered: false } => {
                write!(f, "found off and read off twice, level {}", u16::from(*level) + 1)
            }
            Self::NewBootId { boot } => write!(f, "it reports a new boot {boot}"),
            Self::Human { operator, reason } => write!(f, "{operator} vouches: {reason}"),
            Self::StorageBlocked { cluster } => {
                write!(f, "blocklisted in Ceph cluster {cluster}; it may still be running")
            }
            Self::LeaseExpired { waited } => write!(f, "its watchdog has had no lease for {waited}"),
        }
    }
}
