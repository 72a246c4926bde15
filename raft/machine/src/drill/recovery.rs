//! Recovery drills: a host in maintenance is really fenced, and its one test guest really recovered.
//!
//! ```text
//! Fencing ─ proven off ─▶ Recovering ─ started ─▶ Writing ─ its new host sees a write ─▶ Returning ─ admitted ─▶ Ended
//! ```
//!
//! The fence is an operator's order, and the recovery the usual one. The drill only watches them, and restores the power.

use serde::{Deserialize, Serialize};

use crate::added::Added;
use crate::id::{HostId, InstanceId};
use crate::time::{ClusterTime, Millis, WallMillis};

/// A host's last recovery drill. Its times count from its start.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct RecoveryDrill {
    /// The test guest.
    pub guest: InstanceId,
    /// The guest's name; for a server of Nova, its id.
    pub name: String,
    /// When it began by the wall clock, which is only for display.
    pub date: WallMillis,
    /// When it began by the cluster's clock.
    pub began: ClusterTime,
    /// How far it is.
    pub phase: RecoveryDrillPhase,
    /// When that phase began.
    pub since: ClusterTime,
    /// Where the guest was recovered.
    pub target: Option<HostId>,
    /// The time until the host was proven off.
    pub fenced_after: Option<Millis>,
    /// The time until the guest was started.
    pub started_after: Option<Millis>,
    /// The time until the guest was seen to have written to a disk.
    pub wrote_after: Option<Millis>,
    /// The time until the host was admitted again.
    pub back_after: Option<Millis>,
    /// The first thing that went wrong.
    pub failure: Option<String>,
    /// Present if the guest is then to be started on every other target.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub tour: Added<Option<Tour>>,
}

/// The starts of a drill's test guest on the targets that its recovery did not choose.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Tour {
    /// The targets that are left, the present one first.
    pub remaining: Vec<HostId>,
    /// How far the present one is.
    pub step: TourStep,
    /// The targets on which the guest has written to a disk.
    pub passed: Vec<HostId>,
}

/// What a tour waits for.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum TourStep {
    /// The guest stops where it is.
    #[default]
    Stopping,
    /// The target defines it.
    Moving,
    /// The target starts it, and sees it write.
    Starting,
}

/// How far a recovery drill is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum RecoveryDrillPhase {
    /// The host is being fenced.
    Fencing,
    /// The guest is being recovered.
    Recovering,
    /// Its first write is awaited.
    Writing,
    /// The host is powered on, and awaited.
    Returning,
    /// It has passed or failed.
    Ended,
    /// The host is back, and the guest is started on one target after the other.
    Touring,
}

impl RecoveryDrill {
    /// Returns whether it is under way.
    pub fn is_open(&self) -> bool {
        self.phase != RecoveryDrillPhase::Ended
    }
}
