//! State copies: the cluster's copies of guests' TPM state and UEFI variables, with which they start on other hosts.

use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::guest::StateKind;
use crate::id::{BootId, InstanceId};
use crate::time::WallMillis;
use crate::token::LogIndex;

/// Largest copy after compression. OVMF's largest variable store fits, even if its content does not compress.
pub const STATE_COPY_BYTES_MAX: usize = 576 << 10;

/// One of a guest's two state files: [`StateKind::Tpm`] or [`StateKind::Nvram`].
pub type StateFileId = (InstanceId, StateKind);

/// The SHA-256 digest of a state file.
pub type StateDigest = [u8; 32];

/// A copy of one state file.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct StateCopy {
    /// The guest.
    pub instance: InstanceId,
    /// Which of its files.
    pub kind: StateKind,
    /// The digest of the file.
    pub digest: StateDigest,
    /// The file, compressed. Outside the agent protocol it is also sealed, that is, encrypted with the cluster key.
    pub data: StateData,
}

/// The bytes of a copy. They hold a guest's keys, so `Debug` shows only their number.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StateData(pub Arc<[u8]>);

/// A copy that the agent of a guest's owner has taken.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StateUpload {
    /// The host's boot.
    pub boot: BootId,
    /// An entry that the agent knew before it read the file. This orders the readings of different hosts and agents.
    pub as_of: LogIndex,
    /// The copy.
    pub copy: StateCopy,
}

/// The facts about a copy that are not secret.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct CopySummary {
    /// The entry that stored it.
    pub at: LogIndex,
    /// When it was stored. For display only.
    pub stored: WallMillis,
}

/// A copy that an agent is to put in place before it starts or defines a guest.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct StateRestore {
    /// The copy.
    pub copy: StateCopy,
    /// The entry that stored it.
    pub at: LogIndex,
    /// The guest last ran on this host, so a file that is there is at least as new as the copy.
    pub only_if_missing: bool,
    /// The guest's owner accepts the loss of this state, so it starts even if the copy cannot be restored.
    pub may_fail: bool,
}

impl StateCopy {
    /// Returns the file that it is a copy of.
    pub fn file(&self) -> StateFileId {
        (self.instance, self.kind)
    }
}

impl fmt::Debug for StateData {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "StateData({} bytes)", self.0.len())
    }
}

/// Only the length is hashed, because [`StateCopy::digest`] stands for the content. Each `status` hashes the whole
/// state, which must stay cheap.
impl Hash for StateData {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.0.len().hash(state);
    }
}
