//! Recovery drills: a host in maintenance is really fenced, and its one test guest really recovered.
//!
//! ```text
//! Fencing ─ proven off ─▶ Recovering ─ started ─▶ Writing ─ its new host sees a write ─▶ Returning ─ admitted ─▶ Ended
//! ```
//!
//! The fence is an operator's order, and the recovery the usual one. The drill only watches them, and restores the power.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::{Added, ClusterTime, HostId, InstanceId, Millis, WallMillis, span};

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

impl Tour {
    fn describe_step(&self, guest: &str) -> String {
        let target = self.remaining.first().map_or("no host", HostId::as_str);
        match self.step {
            TourStep::Stopping => format!("{guest} is stopped for its start on {target}"),
            TourStep::Moving => format!("{guest} is moved to {target}"),
            TourStep::Starting => format!("{guest} is started on {target}"),
        }
    }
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

/// The rest of a sentence that begins with the host's name.
impl fmt::Display for RecoveryDrill {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = &self.name;
        let target = self.target.as_ref().map_or("another host", HostId::as_str);
        let [fenced, started, wrote, back] = [self.fenced_after, self.started_after, self.wrote_after, self.back_after]
            .map(|time| span(time.unwrap_or_default()));
        let tour = self.tour.0.clone().unwrap_or_default();
        let mut others = Vec::from_iter(tour.passed.iter().map(HostId::as_str)).join(", ");
        if !others.is_empty() {
            others = format!("; {name} also wrote on {others}");
        }
        match (self.phase, &self.failure) {
            (RecoveryDrillPhase::Touring, _) => write!(f, "is in a recovery drill: {}", tour.describe_step(name)),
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
                 wrote after {wrote}, back after {back}{others}"
            ),
        }
    }
}
