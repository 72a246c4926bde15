//! Segment policy from cluster version 4 on, and the locations that segments inherit it from.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::added::Added;
use crate::definitions::{DefinitionPatch, SegmentDefinitions};
use crate::fallback::{FencingOptions, FencingPatch};
use crate::id::{LocationId, RuleId, SegmentId};
use crate::monitor::GuestCheckTiming;
use crate::openstack::evacuation::{EvacuationLimits, EvacuationLimitsPatch};
use crate::placement::{PlacementRule, Planning, PlanningPatch};
use crate::reaction::{ReactionOptions, ReactionPatch};
use crate::segment::{Platform, Segment};
use crate::store::HeartbeatSetting;
use crate::switches::{SegmentSwitches, SwitchPatch};
use crate::time::Millis;

/// A value that a segment can inherit from its location.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum PolicyField {
    /// Whether HA is on.
    Enabled,
    /// The failure threshold.
    FailureThreshold,
    /// Whether instances are moved after a fence.
    Evacuation,
}

/// The part of a segment's record that cluster version 4 added.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct SegmentPolicy {
    /// Whether HA is on. While it is off, the segment's hosts are treated as in a disarmed cluster.
    pub enabled: bool,
    /// The location that it inherits from.
    pub location: Option<LocationId>,
    /// The values that it does not inherit.
    pub own: BTreeSet<PolicyField>,
    /// Whether a fenced host is powered on again after its recovery.
    pub power_on: bool,
    /// How long a host may take to come back after it announced a stop or was powered on.
    pub stop_grace: Millis,
    /// Where its hosts write storage heartbeats.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub storage_heartbeat: Added<HeartbeatSetting>,
    /// Whether the guests of a host that announced its shutdown are recovered as soon as it reads Off.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub recover_after_shutdown: Added<bool>,
    /// Its settings for the planner.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub planning: Added<Planning>,
    /// Its means against dark and hung hosts.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub fencing: Added<FencingOptions>,
    /// How its agents check guests for hangs.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub guest_checks: Added<GuestCheckTiming>,
    /// Whether a guest that starts on another host announces its addresses.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub announce: Added<OnByDefault>,
    /// Its limits on Nova's evacuations.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub evacuations: Added<EvacuationLimits>,
    /// Its reactions to partial failures.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub reactions: Added<ReactionOptions>,
    /// Whether its libvirt guests are protected unless they opt out.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub protect_all: Added<bool>,
}

/// A switch that is on until an operator sets it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct OnByDefault {
    /// Its position.
    pub is_on: bool,
}

impl Default for OnByDefault {
    fn default() -> Self {
        Self { is_on: true }
    }
}

impl Default for SegmentPolicy {
    fn default() -> Self {
        // libvirt-guests allows five minutes for shutting guests down, and a large server takes as long to boot.
        Self {
            enabled: true,
            location: None,
            own: BTreeSet::new(),
            power_on: false,
            stop_grace: Millis(900_000),
            storage_heartbeat: Added::default(),
            recover_after_shutdown: Added(false),
            announce: Added::default(),
            planning: Added::default(),
            fencing: Added::default(),
            guest_checks: Added::default(),
            evacuations: Added::default(),
            reactions: Added::default(),
            protect_all: Added(false),
        }
    }
}

/// A location: a group of segments, such as a data centre, and the values that they inherit.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct LocationPolicy {
    /// Its name.
    pub id: LocationId,
    /// Whether HA is on.
    pub enabled: bool,
    /// Checks in a row that must fail, each segment's at its own interval.
    pub failure_threshold: u32,
    /// Whether instances are moved after a fence.
    pub evacuation_enabled: bool,
}

/// New values of what a location passes on; `None` leaves a value as it is.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inheritable {
    /// Whether HA is on.
    pub enabled: Option<bool>,
    /// The failure threshold.
    pub failure_threshold: Option<u32>,
    /// Whether instances are moved after a fence.
    pub evacuation_enabled: Option<bool>,
}

/// A change of a segment; `None` leaves a value as it is.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SegmentPatch {
    /// Values that become the segment's own.
    pub own: Inheritable,
    /// Values that it inherits again.
    pub inherit: BTreeSet<PolicyField>,
    /// The location that it joins. Values that differ from the defaults stay its own, unless `inherit` names them.
    pub location: Option<LocationId>,
    /// It leaves its location, and keeps the values in force.
    pub leave_location: bool,
    /// Time between two checks.
    pub check_interval: Option<Millis>,
    /// The share of its hosts that must stay healthy.
    pub minimum_healthy_percent: Option<u8>,
    /// Whether fenced hosts are powered on again.
    pub power_on: Option<bool>,
    /// The grace of a planned stop.
    pub stop_grace: Option<Millis>,
    /// Who runs its instances. Between libvirt and Nova only while it has no hosts.
    pub platform: Option<Platform>,
    /// Where its hosts write storage heartbeats.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub storage_heartbeat: Option<HeartbeatSetting>,
    /// Whether a host that was shut down is treated as dead once it reads Off.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recover_after_shutdown: Option<bool>,
    /// Whether a guest that starts on another host announces its addresses.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub announce: Added<Option<bool>>,
    /// Its settings for the planner.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub planning: Added<PlanningPatch>,
    /// Its means against dark and hung hosts.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub fencing: Added<FencingPatch>,
    /// Time between two checks of a guest; zero leaves it to the agents.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub guest_check_interval: Option<Millis>,
    /// Intervals after which a guest hangs; zero leaves it to the agents.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub guest_check_threshold: Option<u32>,
    /// Its limits on Nova's evacuations.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub evacuations: Added<EvacuationLimitsPatch>,
    /// Its reactions to partial failures.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub reactions: Added<ReactionPatch>,
    /// Whether its libvirt guests are protected unless they opt out.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub protect_all: Added<Option<bool>>,
}

/// A change of a segment or a location.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[expect(clippy::large_enum_variant, reason = "its fields are public, and operators change policy rarely")]
pub enum PolicyChange {
    /// Changes a segment.
    Segment { segment: SegmentId, patch: SegmentPatch },
    /// Creates a location.
    LocationCreate(LocationPolicy),
    /// Changes a location, and the segments that inherit from it.
    Location { location: LocationId, patch: Inheritable },
    /// Deletes a location that has no segment.
    LocationDelete(LocationId),
    /// Changes what a segment's agents may do with leftovers and snapshot records.
    Definitions { segment: SegmentId, patch: DefinitionPatch },
    /// Switches some of a segment's recovery rules on or off.
    Switches { segment: SegmentId, patch: SwitchPatch },
}

/// What a [`PolicyChange`] did.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum PolicyEvent {
    /// A segment has these values in force.
    Segment(Box<Segment>),
    /// A location was created with these values, or changed to them.
    Location(LocationPolicy),
    /// A location was deleted.
    LocationDeleted(LocationId),
    /// A rule was set. The text says what it asks for, with the names that its guests had then.
    Rule { rule: Box<PlacementRule>, text: String },
    /// A rule was deleted.
    RuleDeleted(RuleId),
    /// A segment has these options for leftovers and snapshot records.
    Definitions(SegmentDefinitions),
    /// A segment has these recovery switches on.
    Switches(SegmentSwitches),
}
