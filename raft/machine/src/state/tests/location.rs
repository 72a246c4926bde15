//! Locations, and the policy that their segments inherit.

use super::rig::{Rig, host};
use crate::command::Change;
use crate::id::LocationId;
use crate::lifecycle::Hold;
use crate::location::{Inheritable, LocationPolicy, PolicyChange, PolicyField, SegmentPatch};
use crate::reason::Reason;
use crate::reply::Rejected;
use crate::segment::Segment;

fn north() -> LocationId {
    "north".parse().unwrap()
}

fn set(rig: &mut Rig, patch: SegmentPatch) {
    rig.ok(Change::Policy(PolicyChange::Segment { segment: Segment::default().id, patch }));
}

fn in_force(rig: &Rig) -> (bool, u32, bool) {
    let segment = rig.state.segment_of(&host(1)).unwrap();
    (segment.policy.enabled, segment.failure_threshold, segment.evacuation_enabled)
}

#[test]
fn a_segment_follows_its_location_except_in_what_it_sets_itself() {
    let mut rig = Rig::green().upgraded();
    let location = LocationPolicy { id: north(), enabled: true, failure_threshold: 5, evacuation_enabled: true };
    rig.ok(Change::Policy(PolicyChange::LocationCreate(location)));
    rig.ok(Change::SegmentSwitch { segment: Segment::default().id, evacuation_enabled: false });
    set(&mut rig, SegmentPatch { location: Some(north()), ..SegmentPatch::default() });
    assert_eq!(in_force(&rig), (true, 5, false));

    let own = Inheritable { failure_threshold: Some(3), ..Inheritable::default() };
    set(&mut rig, SegmentPatch { own, inherit: [PolicyField::Evacuation].into(), ..SegmentPatch::default() });
    let patch = Inheritable { enabled: Some(false), failure_threshold: Some(9), evacuation_enabled: None };
    rig.ok(Change::Policy(PolicyChange::Location { location: north(), patch }));
    assert_eq!(in_force(&rig), (false, 3, true));
    let lost_at = rig.lose(1);
    assert_eq!(
        rig.refused(Change::FenceDecide { host: host(1), lost_at }),
        Rejected::Held(Reason::Host(Hold::SegmentOff))
    );

    let delete = Change::Policy(PolicyChange::LocationDelete(north()));
    assert!(matches!(rig.refused(delete.clone()), Rejected::Conflict(_)));
    set(&mut rig, SegmentPatch { leave_location: true, ..SegmentPatch::default() });
    rig.ok(delete);
    assert_eq!(in_force(&rig), (false, 3, true));
}
