//! Recovery rules of a segment that are on or off, from cluster version 7 on. All are off unless an operator sets them.
//!
//! Users see them beside [`crate::Rules`], which is released and so can get no further field.

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::id::SegmentId;

/// One such rule.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum RecoverySwitch {
    /// Nova's servers are recovered on hosts of their own segment.
    StayInSegment,
    /// A guest whose QEMU hangs is restarted, unless it may be waiting for its storage or for a job.
    RestartStalledInstances,
    /// A crashed server in ERROR is restarted, if it cannot have left its host.
    RestartInstancesInErrorState,
    /// A server's metadata may give its number of restart attempts.
    OwnRestartAttempts,
    /// Agents check every guest through its QEMU guest agent.
    CheckAllInstances,
}

impl RecoverySwitch {
    /// All of them.
    pub const ALL: &[Self] = &[
        Self::StayInSegment,
        Self::RestartStalledInstances,
        Self::RestartInstancesInErrorState,
        Self::OwnRestartAttempts,
        Self::CheckAllInstances,
    ];

    /// Returns its name among a segment's rules.
    pub fn name(self) -> &'static str {
        match self {
            Self::StayInSegment => "stay_in_segment",
            Self::RestartStalledInstances => "restart_stalled_instances",
            Self::RestartInstancesInErrorState => "restart_instances_in_error_state",
            Self::OwnRestartAttempts => "own_restart_attempts",
            Self::CheckAllInstances => "check_all_instances",
        }
    }

    /// Returns the switch of this name.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|switch| switch.name() == name)
    }

    /// Returns whether a segment of libvirt guests has no use for it.
    pub fn is_only_for_nova(self) -> bool {
        ![Self::RestartStalledInstances, Self::CheckAllInstances].contains(&self)
    }
}

impl fmt::Display for RecoverySwitch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

/// The switches of a segment that has any on.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct SegmentSwitches {
    /// The segment.
    pub segment: SegmentId,
    /// Those that are on.
    pub on: BTreeSet<RecoverySwitch>,
}

/// A change of a segment's switches. One that is in neither set stays as it is.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SwitchPatch {
    /// Those to switch on.
    pub on: BTreeSet<RecoverySwitch>,
    /// Those to switch off.
    pub off: BTreeSet<RecoverySwitch>,
}

impl SwitchPatch {
    /// Returns the switches that are on after this change.
    pub fn over(&self, known: &BTreeSet<RecoverySwitch>) -> BTreeSet<RecoverySwitch> {
        known.difference(&self.off).chain(&self.on).copied().collect()
    }
}
