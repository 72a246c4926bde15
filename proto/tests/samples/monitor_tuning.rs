//! Samples of what cluster version 5 adds to the settings of monitors.

use quorumfence_machine::{
    Added, Change, GuestAction, GuestCheckTiming, Millis, PolicyChange, Segment, SegmentPatch, TagChange,
};

use super::{INSTANCE, segment_id};

pub(super) fn changes() -> Vec<Change> {
    let unset = TagChange { unset_max_restarts: Added(true), ..TagChange::default() };
    let patch = SegmentPatch {
        guest_check_interval: Some(Millis(5000)),
        guest_check_threshold: Some(0),
        ..SegmentPatch::default()
    };
    let mut segment = Segment { id: segment_id(), ..Segment::default() };
    *segment.policy.guest_checks = GuestCheckTiming { interval: Millis(5000), threshold: 4 };
    vec![
        Change::InstanceRequest { instance: INSTANCE, action: GuestAction::Tag(unset) },
        Change::Policy(PolicyChange::Segment { segment: segment_id(), patch }),
        Change::SegmentCreate { segment },
    ]
}
