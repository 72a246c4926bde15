//! Tests of Nova instances whose opt-in tags could not be read.

use super::evacuation::{asked, cloud, intend, planned, running};
use crate::command::Change;
use crate::event::Event;
use crate::openstack::evacuation::{NovaInstance, Stay};
use crate::outcome::{Doubt, Outcome};
use crate::reply::Rejected;
use crate::segment::Platform;
use crate::state::tests::rig::{Rig, host, instance};
use crate::token::{LogIndex, Token};
use crate::version::Version;
use crate::work::Work;

const UNREAD: Outcome<bool> = Outcome::Unknown(Doubt::Timeout);

fn unread(number: u8) -> NovaInstance {
    NovaInstance { tags_unread: true, ..running(number) }
}

fn tags_result(token: Token, takes_part: Outcome<bool>) -> Change {
    Change::EvacuationTags { token, instance: instance(1), takes_part }
}

fn stay_events(token: Token, why: Stay, parked: u32) -> Vec<Event> {
    let stays = Event::InstanceStays { instance: instance(1), host: host(1), token, why };
    vec![stays, Event::RecoveryFinished { host: host(1), token, started: 0, parked }]
}

fn reads(rig: &Rig) -> usize {
    rig.state.work().iter().filter(|work| matches!(work, Work::Tags(_))).count()
}

#[test]
fn server_is_not_evacuated_until_its_tags_are_read() {
    let mut rig = cloud(Platform::Nova);
    let token = planned(&mut rig, 1, vec![unread(1)]);
    let events = [(); 4].map(|()| rig.apply(tags_result(token, UNREAD)).events);
    assert_eq!(
        events,
        [vec![], vec![], stay_events(token, Stay::TagsUnread, 1), vec![]],
        "it is parked at the third try"
    );
    assert_eq!((reads(&rig), intend(&mut rig, token, 1)), (1, Err(Rejected::NoAssignment(instance(1)))));
    rig.ok(tags_result(token, Outcome::Observed(true)));
    intend(&mut rig, token, 1).unwrap();
    assert_eq!(rig.last_event(), Event::EvacuationBegun { instance: instance(1), host: host(1), token });
}

#[test]
fn evacuation_counts_as_a_retry_when_the_tags_are_read_late() {
    for (waited, listens) in [(1000, false), (31_000, true)] {
        let mut rig = cloud(Platform::Nova);
        rig.clock += 100_000;
        let token = planned(&mut rig, 1, vec![unread(1)]);
        rig.ok(tags_result(token, UNREAD));
        rig.clock += waited;
        rig.ok(tags_result(token, Outcome::Observed(true)));
        let work = rig.state.work();
        assert!(
            matches!(work.as_slice(), [Work::Evacuate(work)] if work.is_retry == listens && work.not_before.0 == 0)
        );
    }
}

#[test]
fn first_tags_result_is_final_and_a_server_without_the_tag_does_not_count_as_parked() {
    for is_yes in [false, true] {
        let mut rig = cloud(Platform::Nova);
        let token = planned(&mut rig, 1, vec![unread(1)]);
        let events = rig.apply(tags_result(token, Outcome::Observed(is_yes))).events;
        assert_eq!(events, if is_yes { vec![] } else { stay_events(token, Stay::NotOptedIn, 0) });
        for late in [Outcome::Observed(!is_yes), UNREAD] {
            assert_eq!(rig.refused(tags_result(token, late)), Rejected::NoAssignment(instance(1)));
        }
        assert_eq!((reads(&rig), asked(&rig).len()), (0, usize::from(is_yes)));
    }
}

#[test]
fn hanging_tag_reads_do_not_hold_evacuations_back() {
    let mut rig = cloud(Platform::Nova);
    let hanging = (1..=20).map(|number| NovaInstance { priority: 1000, ..unread(number) });
    planned(&mut rig, 1, hanging.chain([running(21)]).collect());
    assert_eq!((reads(&rig), asked(&rig)), (8, vec![(instance(21), false)]));
}

#[test]
fn tags_of_a_server_that_cannot_move_are_not_read() {
    let mut rig = cloud(Platform::Nova);
    let token = planned(&mut rig, 1, vec![NovaInstance { has_local_disk: true, ..unread(1) }]);
    assert_eq!(reads(&rig), 0);
    assert_eq!(rig.refused(tags_result(token, Outcome::Observed(true))), Rejected::NoAssignment(instance(1)));
}

#[test]
fn only_commands_about_unread_tags_need_cluster_version_3() {
    let token = Token(LogIndex(41));
    let plan =
        |one| Change::EvacuationPlan { token, instances: Outcome::Observed(vec![running(1), one]), settled: None };
    let changes = [plan(running(2)), plan(unread(2)), tags_result(token, UNREAD)];
    assert_eq!(changes.map(|change| change.since()), [2, 3, 3].map(Version));
}
