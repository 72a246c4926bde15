//! Locations as the command line shows them.

use quorumfence_machine::{LocationId, LocationPolicy, Segment};
use serde::Serialize;
use utoipa::ToSchema;

use super::super::output::Printed;
use super::{dash, switch};
use crate::output::columns::{Column, Listed};

/// One location.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct LocationView {
    #[schema(value_type = String)]
    pub name: LocationId,
    pub ha_enabled: bool,
    pub failure_threshold: u32,
    pub evacuation_enabled: bool,
    pub segments: Vec<String>,
}

impl LocationView {
    /// Returns a location with those of the segments that are in it.
    pub fn of(location: LocationPolicy, segments: &[Segment]) -> Self {
        let members = segments.iter().filter(|segment| segment.policy.location.as_ref() == Some(&location.id));
        Self {
            segments: members.map(|segment| segment.id.to_string()).collect(),
            name: location.id,
            ha_enabled: location.enabled,
            failure_threshold: location.failure_threshold,
            evacuation_enabled: location.evacuation_enabled,
        }
    }
}

impl Printed for LocationView {
    const KIND: &'static str = "Location";
}

impl Listed for LocationView {
    const COLUMNS: &'static [Column<Self>] = &[
        Column::new("LOCATION", |location| location.name.to_string()),
        Column::new("HA", |location| switch(location.ha_enabled)),
        Column::new("THRESHOLD", |location| location.failure_threshold.to_string()),
        Column::new("EVACUATION", |location| switch(location.evacuation_enabled)),
        Column::new("SEGMENTS", |location| dash(Some(location.segments.join(",")).filter(|names| !names.is_empty()))),
    ];
    const NONE: &'static str = "No location exists; 'quorumfence location create NAME' makes one.";
}
