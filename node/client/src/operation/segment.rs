//! New segments.

use std::collections::BTreeSet;

use quorumfence_machine::{
    Added, Inheritable, Placement, PolicyField, Segment, SegmentId, SegmentPatch, SegmentPolicy,
};

/// Returns which of the values are given.
pub fn fields(values: Inheritable) -> BTreeSet<PolicyField> {
    let fields = [
        values.enabled.map(|_| PolicyField::Enabled),
        values.failure_threshold.map(|_| PolicyField::FailureThreshold),
        values.evacuation_enabled.map(|_| PolicyField::Evacuation),
    ];
    fields.into_iter().flatten().collect()
}

/// Returns a segment with the given values, and the defaults for the rest.
pub fn new_segment(id: SegmentId, given: SegmentPatch, placement: Placement) -> Segment {
    let usual = Segment::default();
    let policy = SegmentPolicy {
        enabled: given.own.enabled.unwrap_or(usual.policy.enabled),
        own: given.location.as_ref().map(|_| fields(given.own)).unwrap_or_default(),
        location: given.location,
        power_on: given.power_on.unwrap_or(usual.policy.power_on),
        stop_grace: given.stop_grace.unwrap_or(usual.policy.stop_grace),
        storage_heartbeat: Added(given.storage_heartbeat.unwrap_or_default()),
    };
    Segment {
        id,
        failure_threshold: given.own.failure_threshold.unwrap_or(usual.failure_threshold),
        check_interval: given.check_interval.unwrap_or(usual.check_interval),
        evacuation_enabled: given.own.evacuation_enabled.unwrap_or(usual.evacuation_enabled),
        minimum_healthy_percent: given.minimum_healthy_percent.unwrap_or(usual.minimum_healthy_percent),
        platform: given.platform.unwrap_or(usual.platform),
        placement: Added(placement),
        policy: Added(policy),
        ..usual
    }
}
