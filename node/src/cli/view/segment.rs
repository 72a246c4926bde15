//! Segments as the command line shows them.

use quorumfence_machine::{Millis, Platform, Segment, SegmentId};
use serde::Serialize;

use super::super::listing::{Column, Listed};
use super::super::output::Printed;

/// One segment.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(in super::super) struct SegmentView {
    name: SegmentId,
    failure_threshold: u32,
    check_interval_ms: u64,
    evacuation_enabled: bool,
    method: &'static str,
    minimum_healthy_percent: u8,
    instances: &'static str,
    overcommit_percent: u32,
    shared_storage: Vec<String>,
}

impl Printed for SegmentView {
    const KIND: &'static str = "Segment";
}

impl From<Segment> for SegmentView {
    fn from(segment: Segment) -> Self {
        Self {
            name: segment.id,
            failure_threshold: segment.failure_threshold,
            check_interval_ms: segment.check_interval.0,
            evacuation_enabled: segment.evacuation_enabled,
            method: segment.method.name(),
            minimum_healthy_percent: segment.minimum_healthy_percent,
            overcommit_percent: segment.placement.overcommit_percent,
            shared_storage: Vec::from_iter(segment.placement.0.shared_storage),
            instances: match segment.platform {
                Platform::Libvirt => "libvirt",
                Platform::Nova => "nova",
                Platform::NovaSharedDisks => "nova-shared-disks",
            },
        }
    }
}

impl Listed for SegmentView {
    const COLUMNS: &'static [Column<Self>] = &[
        Column::new("SEGMENT", |segment| segment.name.to_string()),
        Column::new("THRESHOLD", |segment| segment.failure_threshold.to_string()),
        Column::new("INTERVAL", |segment| Millis(segment.check_interval_ms).to_string()),
        Column::new("EVACUATION", |segment| if segment.evacuation_enabled { "on" } else { "off" }.to_string()),
        Column::new("METHOD", |segment| segment.method.to_string()),
        Column::new("KEEPS HEALTHY", |segment| format!("{} %", segment.minimum_healthy_percent)),
        Column::wide("INSTANCES", |segment| segment.instances.to_string()),
        Column::wide("OVERCOMMIT", |segment| (f64::from(segment.overcommit_percent) / 100.0).to_string()),
        Column::wide("SHARED STORAGE", |segment| {
            super::dash(Some(segment.shared_storage.join(", ")).filter(|paths| !paths.is_empty()))
        }),
    ];
    const NONE: &'static str = "No segment exists; 'quorumfence segment create NAME' makes one.";
}
