//! Segments, their recovery methods, and the labels that Masakari clients keep on segments and hosts.

mod method;
mod patch;

use std::fmt;
use std::hash::{Hash, Hasher};

use serde::{Deserialize, Serialize};

pub(crate) use self::method::Pool;
use crate::added::Added;
use crate::command::Change;
use crate::guest::Placement;
use crate::id::{RequestId, SegmentId};
use crate::location::{Inheritable, PolicyChange, SegmentPatch, SegmentPolicy};
use crate::openstack::rules::Rules;
use crate::time::{Millis, WallMillis};

/// A group of hosts that share one recovery policy.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Segment {
    /// Its name.
    pub id: SegmentId,
    /// Checks in a row that must fail before a controller votes a host unreachable. However short they are, the
    /// host must also have missed three heartbeats.
    pub failure_threshold: u32,
    /// Time between two checks.
    pub check_interval: Millis,
    /// Whether guests are moved after a fence.
    pub evacuation_enabled: bool,
    /// How targets are chosen.
    pub method: RecoveryMethod,
    /// A fence that would leave fewer healthy hosts than this share of the segment waits for a person.
    pub minimum_healthy_percent: u8,
    /// What Masakari's clients keep with it.
    #[serde(default)]
    pub label: Label,
    /// Who starts and stops the guests of its hosts.
    #[serde(default)]
    pub platform: Platform,
    /// The recovery rules, if the guests belong to Nova.
    #[serde(default)]
    pub rules: Rules,
    /// How libvirt guests are placed.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub placement: Added<Placement>,
    /// Its switch, its location, and how its hosts are brought back.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub policy: Added<SegmentPolicy>,
}

/// Who starts and stops the guests of a segment's hosts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize)]
pub enum Platform {
    /// The hosts' agents, by way of libvirt.
    #[default]
    Libvirt,
    /// OpenStack Nova. Agents send heartbeats, and leave the guests alone.
    Nova,
    /// OpenStack Nova, with every disk on storage that all hosts of the segment reach. Guests that were booted from an
    /// image are therefore moved too.
    NovaSharedDisks,
}

impl Platform {
    /// Returns whether the guests are Nova's.
    pub fn is_nova(self) -> bool {
        match self {
            Self::Libvirt => false,
            Self::Nova | Self::NovaSharedDisks => true,
        }
    }
}

/// `Libvirt` is not hashed, so that older releases compute the same digest.
impl Hash for Platform {
    fn hash<H: Hasher>(&self, state: &mut H) {
        match self {
            Self::Libvirt => {}
            Self::Nova => 1_u8.hash(state),
            Self::NovaSharedDisks => 2_u8.hash(state),
        }
    }
}

/// How targets are chosen (Masakari's recovery method).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum RecoveryMethod {
    /// Any healthy host of the segment that has room and is not reserved.
    Auto,
    /// Reserved hosts only.
    ReservedHost,
    /// Ordinary hosts first, and reserved hosts for the guests that do not fit there.
    AutoPriority,
    /// Reserved hosts first, and ordinary hosts for the guests that do not fit there.
    RhPriority,
}

impl RecoveryMethod {
    /// All of them.
    pub const ALL: [Self; 4] = [Self::Auto, Self::ReservedHost, Self::AutoPriority, Self::RhPriority];

    /// Returns what Masakari calls it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Auto => "auto",
            Self::ReservedHost => "reserved_host",
            Self::AutoPriority => "auto_priority",
            Self::RhPriority => "rh_priority",
        }
    }

    /// Returns the method that has this name in Masakari.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|method| method.name() == name)
    }
}

/// `auto` is not hashed, so that older releases compute the same digest.
impl Hash for RecoveryMethod {
    fn hash<H: Hasher>(&self, state: &mut H) {
        if *self != Self::Auto {
            self.name().hash(state);
        }
    }
}

impl fmt::Display for RecoveryMethod {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

/// What Masakari's clients keep with a segment or a host. Only a host's alias has an effect.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Label {
    /// A segment's service type, or a host's type.
    pub kind: String,
    /// A segment's description, or a host's control attributes.
    pub text: String,
    /// When it was created, by the receiving controller's wall clock; zero unless a Masakari client created it.
    pub made: WallMillis,
    /// When it was written last, if more than once.
    pub changed: Option<WallMillis>,
    /// What OpenStack calls it.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub alias: Added<Alias>,
}

/// What OpenStack calls a segment or a host, where that is not derived from its name here.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
pub struct Alias {
    /// A segment's name in the Masakari API, or the name of a host's compute service.
    pub name: Option<String>,
    /// The UUID and the number that it had in Masakari.
    pub imported: Option<(RequestId, u64)>,
}

impl Segment {
    /// Returns its name in the Masakari API.
    pub fn api_name(&self) -> &str {
        self.label.alias.name.as_deref().unwrap_or(self.id.as_str())
    }

    /// Returns Masakari's `enabled`: whether its hosts are fenced and their guests moved.
    pub fn is_enabled(&self) -> bool {
        self.evacuation_enabled && self.policy.enabled
    }
}

impl Change {
    /// Returns the change that sets [`Segment::is_enabled`].
    pub fn enable_segment(segment: SegmentId, enabled: bool) -> Self {
        let own = Inheritable { enabled: Some(enabled), evacuation_enabled: Some(enabled), failure_threshold: None };
        Self::Policy(PolicyChange::Segment { segment, patch: SegmentPatch { own, ..SegmentPatch::default() } })
    }
}

impl SegmentId {
    /// Derives a free id from a name in the Masakari API, which may be any printable text. A valid id stays as it is.
    pub fn for_api_name(name: &str, is_taken: impl Fn(&Self) -> bool) -> Self {
        const STEM_BYTES_MAX: usize = 48;
        let lower = name.to_ascii_lowercase();
        let words = lower.split(|letter: char| !letter.is_ascii_alphanumeric()).filter(|word| !word.is_empty());
        let mut stem: String = Vec::from_iter(words).join("-").chars().take(STEM_BYTES_MAX).collect();
        if stem.is_empty() {
            stem = "segment".into();
        }
        // For "Rack A" the candidates are "rack a", which is no valid id, then "rack-a", "rack-a-2", and so on.
        let numbered = (2..u32::MAX).map(|number| format!("{stem}-{number}"));
        let candidates = [lower, stem.clone()].into_iter().chain(numbered);
        let mut valid_ids = candidates.filter_map(|text| text.parse().ok());
        valid_ids.find(|id| !is_taken(id)).expect("there are fewer segments than numbers")
    }
}

/// An empty label is not hashed, so that older releases compute the same digest.
impl Hash for Label {
    fn hash<H: Hasher>(&self, state: &mut H) {
        if *self != Self::default() {
            (&self.kind, &self.text, self.made, self.changed, &self.alias).hash(state);
        }
    }
}

impl Default for Segment {
    fn default() -> Self {
        Self {
            id: "default".parse().expect("'default' is a name"),
            failure_threshold: 3,
            // Ninety seconds in all, which outlast the reboot of a switch.
            check_interval: Millis(30_000),
            evacuation_enabled: true,
            method: RecoveryMethod::Auto,
            minimum_healthy_percent: 50,
            label: Label::default(),
            platform: Platform::default(),
            rules: Rules::default(),
            placement: Added::default(),
            policy: Added::default(),
        }
    }
}
