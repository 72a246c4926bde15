//! Recovery rules of a segment from cluster version 7 on. All are off unless an operator sets them.
//!
//! Users see them beside [`crate::Rules`], which is released and so can get no further field.

use std::collections::BTreeSet;
use std::fmt;
use std::ops::RangeInclusive;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::added::Added;
use crate::id::{LabelText, SegmentId};
use crate::time::Millis;

/// The time limits that migrations before a reboot may have. systemd forces a reboot after 30 minutes, and the guests
/// that stay need some of them to shut down.
pub const REBOOT_MIGRATION_TIMES: RangeInclusive<Millis> = Millis(10_000)..=Millis(1_200_000);

/// One such rule that is on or off.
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
    /// The locks of an ended boot on NFS 4 and CephFS are released at once.
    ReleaseFileLocks,
}

impl RecoverySwitch {
    /// All of them.
    pub const ALL: &[Self] = &[
        Self::StayInSegment,
        Self::RestartStalledInstances,
        Self::RestartInstancesInErrorState,
        Self::OwnRestartAttempts,
        Self::CheckAllInstances,
        Self::ReleaseFileLocks,
    ];

    /// Returns its name among a segment's rules.
    pub fn name(self) -> &'static str {
        match self {
            Self::StayInSegment => "stay_in_segment",
            Self::RestartStalledInstances => "restart_stalled_instances",
            Self::RestartInstancesInErrorState => "restart_instances_in_error_state",
            Self::OwnRestartAttempts => "own_restart_attempts",
            Self::CheckAllInstances => "check_all_instances",
            Self::ReleaseFileLocks => "release_file_locks",
        }
    }

    /// Returns the switch of this name.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|switch| switch.name() == name)
    }

    /// Returns whether a segment of libvirt guests has no use for it.
    pub fn is_only_for_nova(self) -> bool {
        ![Self::RestartStalledInstances, Self::CheckAllInstances, Self::ReleaseFileLocks].contains(&self)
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
    /// The key of the host label whose value names a host's failure domain.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub failure_domain: Added<Option<LabelText>>,
    /// For how long a host that reboots migrates its guests first; zero if it does not.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub migrate_at_reboot: Added<Millis>,
}

impl SegmentSwitches {
    /// Returns those of a segment that has none on.
    pub fn none(segment: SegmentId) -> Self {
        Self { segment, on: BTreeSet::new(), failure_domain: Added(None), migrate_at_reboot: Added(Millis::ZERO) }
    }

    /// Returns them after a change.
    #[must_use]
    pub fn patched(&self, patch: &SwitchPatch) -> Self {
        Self {
            segment: self.segment.clone(),
            on: self.on.difference(&patch.off).chain(&patch.on).copied().collect(),
            failure_domain: match &patch.failure_domain {
                Some(domain) => Added(domain.0.clone()),
                None => self.failure_domain.clone(),
            },
            migrate_at_reboot: Added(patch.migrate_at_reboot.unwrap_or(self.migrate_at_reboot.0)),
        }
    }
}

/// A change of a segment's switches. What it does not name stays as it is.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SwitchPatch {
    /// Those to switch on.
    pub on: BTreeSet<RecoverySwitch>,
    /// Those to switch off.
    pub off: BTreeSet<RecoverySwitch>,
    /// See [`SegmentSwitches::failure_domain`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure_domain: Option<DomainKey>,
    /// See [`SegmentSwitches::migrate_at_reboot`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub migrate_at_reboot: Option<Millis>,
}

impl SwitchPatch {
    /// Returns whether it switches anything on.
    pub fn opts_in(&self) -> bool {
        !self.on.is_empty()
            || self.failure_domain.as_ref().is_some_and(|domain| domain.0.is_some())
            || self.migrate_at_reboot.is_some_and(|time| time > Millis::ZERO)
    }
}

/// A failure domain as an operator gives it: the key of a host label, or `off`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct DomainKey(pub Option<LabelText>);

impl FromStr for DomainKey {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if let Some((key, _)) = text.split_once('=') {
            return Err(format!("give only the label's key, here '{}'; each of its values is a domain", key.trim()));
        }
        let key = LabelText::typed(text)?;
        Ok(Self(if key.as_str() == "off" { None } else { Some(key) }))
    }
}

impl TryFrom<String> for DomainKey {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<DomainKey> for String {
    fn from(DomainKey(key): DomainKey) -> Self {
        key.map_or_else(|| "off".into(), Into::into)
    }
}
