//! The voters that a host's failure would leave.

use super::*;
use crate::health::protection::{LinkTest, QuorumTests};
use crate::time::WallMillis;

impl Site {
    /// Returns the tests of a controller, which all pass at first.
    fn tests(&mut self, id: u64) -> &mut QuorumTests {
        let links = [1, 2, 3].map(|to| (ControllerId(to), LinkTest::Passed(Millis(3)))).into();
        let passed = QuorumTests { wall: WallMillis(1 << 40), links, ..QuorumTests::default() };
        self.voter(id).quorum_tests.get_or_insert(passed)
    }

    pub(super) fn break_link(&mut self, from: u64, to: u64) {
        self.tests(from).links.insert(ControllerId(to), LinkTest::Failed("late".into()));
    }

    /// Returns what would keep the guest of host 1 down, and that of host 2.
    fn obstacles(&mut self) -> Vec<Option<Code>> {
        let guests = self.health().assessment.guests;
        guests.values().map(|guest| guest.forecast.overall().obstacle().map(|obstacle| obstacle.code)).collect()
    }
}

fn with_a_controller_on_each_host() -> Site {
    let mut site = Site::new();
    for number in 1..=3 {
        site.voter(number.into()).boot = Some(boot(number));
        site.tests(number.into());
    }
    assert_eq!(site.obstacles(), [None, None]);
    site
}

#[test]
fn a_link_counts_for_the_host_whose_failure_leaves_its_two_ends() {
    let mut site = with_a_controller_on_each_host();
    site.break_link(2, 3);
    assert_eq!(site.obstacles(), [Some(Code::LinkBroken), None]);
    assert_eq!(site.alarms(), NONE);
    assert_eq!(site.wait(31).alarms(), ["link_broken"]);
}

#[test]
fn a_link_that_was_never_tested_is_not_counted_on() {
    let mut site = with_a_controller_on_each_host();
    site.tests(3).links.remove(&ControllerId(1));
    assert_eq!(site.obstacles(), [None, Some(Code::LinkBroken)]);
    assert_eq!(site.wait(91).alarms(), ["link_broken"]);
}

#[test]
fn a_slow_or_full_disk_counts_where_its_voter_would_be_needed() {
    let mut site = with_a_controller_on_each_host();
    site.tests(2).sync_time = Millis(400);
    assert_eq!(site.obstacles(), [None, None]);
    site.tests(2).sync_time = Millis(1500);
    assert_eq!(site.obstacles(), [Some(Code::ControllerDisk), None]);
    site.tests(3).free_bytes = Some(5 << 20);
    assert_eq!(site.obstacles(), [Some(Code::ControllerDisk); 2]);
    assert_eq!(
        site.texts(Code::ControllerDisk),
        ["the disk of controller-2 takes 1.500 s for a sync", "the disk of controller-3 has only 5 MiB free"]
    );
}

#[test]
fn three_survivors_can_spare_a_follower_but_not_the_leader() {
    let mut site = Site::new();
    site.break_link(2, 1);
    assert_eq!(site.obstacles(), [None, None]);
    site.break_link(3, 1);
    assert_eq!(site.obstacles(), [Some(Code::LinkBroken); 2]);
}

#[test]
fn all_links_of_one_controller_are_one_alarm_and_a_wrong_clock_takes_its_place() {
    let mut site = with_a_controller_on_each_host();
    site.tests(2).wall.0 -= 3 * 86_400_000;
    assert_eq!((site.wait(99).alarms().len(), site.texts(Code::ClocksApart).len()), (0, 1));
    for (from, to) in [(1, 2), (2, 1), (2, 3), (3, 2)] {
        site.break_link(from, to);
    }
    assert_eq!(site.wait(31).alarms(), ["clocks_apart"]);
    assert_eq!(site.obstacles(), [Some(Code::ClocksApart), None]);
    site.tests(2).wall = site.tests(1).wall;
    assert_eq!(site.wait(31).alarms(), ["link_broken"]);
}

#[test]
fn a_voter_that_has_gone_back_in_time_is_named_at_once() {
    let mut site = Site::new();
    site.tests(2).links.insert(ControllerId(3), LinkTest::GoneBack);
    assert_eq!(site.alarms(), ["voter_missing"]);
    assert!(site.texts(Code::VoterMissing)[0].starts_with("controller-3 has gone back in time"));
}
