//! A segment's interval and threshold for the checks of its guests.

use crate::command::Change;
use crate::location::{PolicyChange, SegmentPatch};
use crate::monitor::GuestCheckTiming;
use crate::reply::Rejected;
use crate::segment::Segment;
use crate::state::tests::rig::{Rig, boot, host};
use crate::time::Millis;
use crate::version::Version;

fn set(interval: Option<u64>, threshold: Option<u32>) -> Change {
    let patch = SegmentPatch {
        guest_check_interval: interval.map(Millis),
        guest_check_threshold: threshold,
        ..SegmentPatch::default()
    };
    Change::Policy(PolicyChange::Segment { segment: Segment::default().id, patch })
}

#[test]
fn segment_timing_overrides_the_agents_until_it_is_reset_to_zero() {
    let timing = |interval, threshold| GuestCheckTiming { interval: Millis(interval), threshold };
    let mut rig = Rig::green().upgraded();
    for (change, expected) in [
        (set(Some(5000), None), timing(5000, 3)),
        (set(None, Some(10)), timing(5000, 10)),
        (set(Some(0), None), timing(30_000, 10)),
    ] {
        rig.ok(change);
        assert_eq!(rig.state.custody(&host(1), boot(1), &[]).guest_checks.or(timing(30_000, 3)), expected);
    }
}

#[test]
fn a_timing_needs_its_cluster_version_and_values_in_range() {
    assert_eq!(Rig::green().refused(set(None, Some(2))), Rejected::NeedsVersion(Version::TUNES_MONITORS));
    for change in [set(Some(999), None), set(Some(3_600_001), None), set(None, Some(101))] {
        assert!(matches!(Rig::green().upgraded().refused(change), Rejected::Invalid(_)));
    }
}
