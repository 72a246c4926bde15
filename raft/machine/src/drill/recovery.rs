//! Recovery drills: a host in maintenance is really fenced, and its one test guest really recovered.
//!
//! ```text
//! Fencing ─ proven off ─▶ Recovering ─ started ─▶ Writing ─ its new host sees a write ─▶ Returning ─ admitted ─▶ Ended
//! ```
//!
//! The fence is an operator's order, and the recovery the usual one. The drill only watches them, and restores the power.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::{ClusterTime, HostId, InstanceId, Millis, WallMillis, span};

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
}

impl RecoveryDrill {
    /// Returns whether it is under way.
    pub fn is_open(&self) -> bool {
        self.phase != RecoveryDrillPhase::Ended
    }
}

/// The rest of a sentence that begins with the host's name.
impl fmt::Display for RecoveryDrill {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = &self.name;
        let target = self.target.as_ref().map_or("another host", HostId::as_str);
        let [fenced, started, wrote, back] = [self.fenced_after, self.started_after, self.wrote_after, self.back_after]
            .map(|time| span(time.unwrap_or_default()));
        match (self.phase, &self.failure) {
            (RecoveryDrillPhase::Ended, Some(why)) => write!(f, "failed its recovery drill: {why}"),
            (_, Some(why)) => write!(f, "is being powered on after its recovery drill went wrong: {why}"),
            (RecoveryDrillPhase::Fencing, None) => write!(f, "is being fenced in a recovery drill with {name}"),
            (RecoveryDrillPhase::Recovering, None) => write!(f, "was proven off {fenced} into its recovery drill"),
            (RecoveryDrillPhase::Writing, None) => {
                write!(f, "had {name} started on {target} {started} into its recovery drill")
            }
            (RecoveryDrillPhase::Returning, None) => {
                write!(f, "is being powered on: {name} wrote to its disk {wrote} into the recovery drill")
            }
            (RecoveryDrillPhase::Ended, None) => write!(
                f,
                "passed its recovery drill: proven off after {fenced}, {name} started on {target} after {started} and \
                 wrote after {wrote}, back after {back}"
            ),
        }
    }
}
