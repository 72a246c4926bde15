//! Placement of libvirt guests from cluster version 5 on: sizes, labels, rules, drains and restores.

mod relocation;
mod rule;

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

pub use self::relocation::{
    DEFAULT_URI, LiveOptions, MoveState, RelocatedGuest, Relocation, RelocationEnd, RelocationKind, RelocationStep,
};
pub use self::rule::{
    PlacementRule, RULE_GUESTS_MAX, RULES_MAX, RuleKind, RuleRecord, START_WAIT_MAX, StartGate, StartOrder,
};
use crate::id::{HostId, InstanceId, LabelText, RuleId};
use crate::time::Millis;
use crate::token::LogIndex;

/// The most hosts that a segment can be planned to lose. With more, the storm limit trips first.
pub const LOSSES_MAX: usize = 8;

/// Most labels of one host.
pub const LABELS_MAX: usize = 32;

/// A host's labels: one value for each key.
pub type Labels = BTreeMap<LabelText, LabelText>;

/// One label, written `rack=a`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct HostLabel {
    /// What it tells about the host.
    pub key: LabelText,
    /// Its value.
    pub value: LabelText,
}

/// What a guest takes of its host, besides the amount of its memory.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct GuestSize {
    /// Its virtual CPUs.
    pub vcpus: u32,
    /// The size of the huge pages that hold its memory; 0 for ordinary memory.
    pub huge_page_kib: u64,
}

/// What a host has for guests, besides the amount of its memory.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Hardware {
    /// Its logical CPUs; 0 if that is not known.
    pub cpus: u32,
    /// The part of its memory that is set aside as huge pages, by the size of a page in KiB.
    pub huge_pages_mib: BTreeMap<u64, u64>,
}

/// A segment's settings for the planner. Zero or empty is off, or the default.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Planning {
    /// How many vCPUs a host may be given, in percent of its logical CPUs.
    pub vcpu_percent: u32,
    /// How many hosts the segment should be able to lose.
    pub losses_wanted: u8,
    /// How long a host must be stable before it gets its guests back by itself.
    pub restore_after: Millis,
    /// The URI template for those migrations.
    pub restore_uri: String,
    /// Whether they use TLS.
    pub restore_tls: bool,
}

/// A change of [`Planning`]; `None` leaves a value as it is.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlanningPatch {
    /// See [`Planning::vcpu_percent`].
    pub vcpu_percent: Option<u32>,
    /// See [`Planning::losses_wanted`].
    pub losses_wanted: Option<u8>,
    /// See [`Planning::restore_after`].
    pub restore_after: Option<Millis>,
    /// See [`Planning::restore_uri`].
    pub restore_uri: Option<String>,
    /// See [`Planning::restore_tls`].
    pub restore_tls: Option<bool>,
}

/// A change of where guests may run, or of a move that is under way.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum PlacementChange {
    /// Creates or replaces a rule.
    RuleSet(PlacementRule),
    /// Deletes a rule.
    RuleDelete(RuleId),
    /// Replaces a host's labels.
    Labels { host: HostId, labels: Labels },
    /// Begins a drain or a restore, or goes on with the open one under these options.
    Relocate { host: HostId, kind: RelocationKind, options: LiveOptions },
    /// Ends a host's drain or restore after the migration that is under way.
    RelocationCancel(HostId),
    /// The leader goes on with the drain or restore that began at the entry `began`.
    RelocationStep { host: HostId, began: LogIndex, step: RelocationStep },
    /// The leader records the planned targets of guests that wait for their start.
    Queue(Vec<(InstanceId, HostId)>),
    /// The leader updates start orders. With each it says whether it hears the hosts of the awaited guests.
    Gates(Vec<(RuleId, bool)>),
}

impl PlacementChange {
    /// Returns whether an operator may ask for it.
    pub fn is_for_operators(&self) -> bool {
        match self {
            Self::RuleSet(_) | Self::RuleDelete(_) | Self::Labels { .. } | Self::RelocationCancel(_) => true,
            Self::Relocate { kind, .. } => *kind != RelocationKind::AutomaticRestore,
            Self::RelocationStep { .. } | Self::Queue(_) | Self::Gates(_) => false,
        }
    }
}

impl Planning {
    /// Returns the settings with the given ones in their place.
    #[must_use]
    pub fn patched(&self, patch: &PlanningPatch) -> Self {
        let uri = patch.restore_uri.as_ref().unwrap_or(&self.restore_uri);
        Self {
            vcpu_percent: patch.vcpu_percent.unwrap_or(self.vcpu_percent),
            losses_wanted: patch.losses_wanted.unwrap_or(self.losses_wanted),
            restore_after: patch.restore_after.unwrap_or(self.restore_after),
            restore_uri: if uri == DEFAULT_URI { String::new() } else { uri.clone() },
            restore_tls: patch.restore_tls.unwrap_or(self.restore_tls),
        }
    }

    /// Returns how an automatic restore migrates.
    pub fn restore_options(&self) -> LiveOptions {
        let uri = if self.restore_uri.is_empty() { DEFAULT_URI } else { &self.restore_uri };
        LiveOptions { uri: uri.into(), tls: self.restore_tls, ..LiveOptions::default() }
    }
}

impl HostLabel {
    /// Returns whether it is among these labels.
    pub fn is_in(&self, labels: &Labels) -> bool {
        labels.get(&self.key) == Some(&self.value)
    }

    /// Returns each label as it is written.
    pub fn written(labels: &Labels) -> Vec<String> {
        labels.iter().map(|(key, value)| format!("{key}={value}")).collect()
    }
}

impl FromStr for HostLabel {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let Some((key, value)) = text.split_once('=') else {
            return Err(format!("'{text}' is not a label; write KEY=VALUE, such as rack=a"));
        };
        Ok(Self { key: LabelText::typed(key)?, value: LabelText::typed(value)? })
    }
}

impl LabelText {
    /// Parses a key or a value as people type it. Labels do not distinguish upper from lower case.
    pub fn typed(text: &str) -> Result<Self, String> {
        Self::from_str(&text.trim().to_ascii_lowercase()).map_err(|error| error.to_string())
    }
}

impl fmt::Display for HostLabel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}={}", self.key, self.value)
    }
}
