//! Segments that protect all their guests.

use super::*;
use crate::added::Added;
use crate::location::{PolicyChange, SegmentPatch};

fn switch_on() -> Change {
    let patch = SegmentPatch { protect_all: Added(Some(true)), ..SegmentPatch::default() };
    Change::Policy(PolicyChange::Segment { segment: Segment::default().id, patch })
}

/// Returns the first host's report of guests without a tag.
fn untagged(guests: &[u8], edit: impl FnOnce(&mut GuestDetails)) -> AgentReport {
    let mut details = GuestDetails::default();
    details.notes.is_undecided = true;
    edit(&mut details);
    let mut report = list(1, guests, InstanceState::Running, &details);
    report.instances.iter_mut().for_each(|guest| guest.ha_enabled = false);
    report
}

fn requests(rig: &Rig, number: u8) -> Vec<GuestAction> {
    let guest = rig.state.instance(&instance(number)).unwrap();
    guest.tracking.requests.iter().map(|request| request.action.clone()).collect()
}

fn protect(enabled: bool) -> GuestAction {
    GuestAction::Tag(TagChange { enabled: Some(enabled), ..TagChange::default() })
}

/// Returns a report that ends the open request of a guest.
fn with_result(rig: &Rig, number: u8, failure: &str) -> AgentReport {
    let token = rig.state.instance(&instance(number)).unwrap().tracking.requests[0].token;
    let results = vec![RequestResult { instance: instance(number), token, failure: failure.into() }];
    AgentReport {
        details: Added(Some(Arc::new(HostDetails { results, ..HostDetails::default() }))),
        ..untagged(&[number], |_| ())
    }
}

#[test]
fn present_and_future_guests_are_tagged() {
    let mut rig = site();
    send(&mut rig, 1, untagged(&[8], |_| ()));
    assert_eq!(requests(&rig, 8), []);
    rig.ok(switch_on());
    assert_eq!(requests(&rig, 8), [protect(true)]);
    send(&mut rig, 1, untagged(&[8, 9], |_| ()));
    assert_eq!([requests(&rig, 8), requests(&rig, 9)], [[protect(true)], [protect(true)]]);
}

#[test]
fn an_opt_out_a_bad_tag_and_a_transient_guest_are_left_alone() {
    let edits: [fn(&mut GuestDetails); 3] = [
        |details| details.notes.is_undecided = false,
        |details| details.problem = "its tag cannot be read".into(),
        |details| details.transient = true,
    ];
    for edit in edits {
        let mut rig = site();
        rig.ok(switch_on());
        send(&mut rig, 1, untagged(&[8], edit));
        assert_eq!(requests(&rig, 8), []);
    }
}

#[test]
fn an_opt_out_is_not_undone_by_the_listing_that_comes_with_its_result() {
    let mut rig = site();
    rig.ok(switch_on());
    send(&mut rig, 1, untagged(&[8], |_| ()));
    rig.ok(Change::InstanceRequest { instance: instance(8), action: protect(false) });
    let report = with_result(&rig, 8, "");
    send(&mut rig, 1, report);
    assert_eq!(requests(&rig, 8), []);
}

#[test]
fn a_tag_that_could_not_be_written_is_not_requested_again() {
    let mut rig = site();
    rig.ok(switch_on());
    send(&mut rig, 1, untagged(&[8], |_| ()));
    let report = with_result(&rig, 8, "read-only file system");
    send(&mut rig, 1, report);
    send(&mut rig, 1, untagged(&[8, 9], |_| ()));
    assert_eq!(requests(&rig, 8), []);
    assert!(rig.state.lacks_default_protection(rig.state.instance(&instance(8)).unwrap()));
}

#[test]
fn an_older_cluster_version_refuses_the_option() {
    let mut rig = Rig::green();
    rig.ok(Change::ClusterUpgrade { to: Version(5) });
    assert_eq!(rig.refused(switch_on()), Rejected::NeedsVersion(Version(6)));
}
