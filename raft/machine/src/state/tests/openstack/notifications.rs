//! Notification tests: monitors' reports and their results.

use std::collections::BTreeMap;

use crate::command::{Change, Destination, Move, Parking, Uncertainty, Verdict};
use crate::event::Event;
use crate::openstack::notification::{Finding, Notice, NoticeKind};
use crate::outcome::{InstanceState, Outcome};
use crate::policy::{View, decide};
use crate::reply::{Rejected, Reply};
use crate::segment::Segment;
use crate::state::tests::rig::{OFF, Rig, boot, host, instance};
use crate::state::{Settings, State};
use crate::time::{Millis, WallMillis};
use crate::token::{LogIndex, Token};

/// A host counts as alive after twice the silence that would get it voted dead.
const ALIVE_AFTER: u64 = 6000;

const DAY: u64 = 86_400_000;

pub(crate) fn stopped(number: u8) -> Notice {
    Notice {
        host: host(number),
        kind: NoticeKind::HostStopped,
        generated: WallMillis(1_700_000_000_000),
        details: BTreeMap::from([("event".into(), "STOPPED".into())]),
    }
}

fn notify(rig: &mut Rig, notice: Notice) -> LogIndex {
    rig.ok(Change::NotificationCreate { notice });
    LogIndex(rig.index)
}

/// What a leader settles at this moment.
fn due(rig: &Rig) -> Vec<Change> {
    let changes = decide(&rig.state, &View::default(), Millis(0)).changes;
    changes.into_iter().filter(|change| matches!(change, Change::NotificationSettle { .. })).collect()
}

/// Lets time pass, and settles what a leader would.
fn wait(rig: &mut Rig, millis: u64) {
    rig.clock += millis;
    rig.ok(Change::SettingsSet { settings: Settings::default() });
    for change in due(rig) {
        assert_eq!(rig.ok(change), Reply::Done);
    }
}

fn findings(state: &State) -> Vec<Option<Finding>> {
    state.notifications().map(|row| row.settled.as_ref().map(|settled| settled.finding)).collect()
}

#[test]
fn monitor_report_does_not_fence_a_host_that_a_quorum_hears() {
    let mut rig = Rig::green().upgraded();
    let (hosts, work) = (rig.state.hosts().cloned().collect::<Vec<_>>(), rig.state.work());
    let id = notify(&mut rig, stopped(1));
    wait(&mut rig, ALIVE_AFTER - 1);
    assert_eq!(findings(&rig.state), [None], "silence could still condemn it");
    let early = Rejected::Conflict(format!("what came of notification {id} is not known yet"));
    assert_eq!(rig.refused(Change::NotificationSettle { notification: id }), early);
    wait(&mut rig, 1);
    assert_eq!(findings(&rig.state), [Some(Finding::HostLives)]);
    assert_eq!((hosts, work), (rig.state.hosts().cloned().collect(), rig.state.work()));
    let settled = Event::NotificationSettled { host: host(1), notification: id, finding: Finding::HostLives };
    assert_eq!(rig.last_event(), settled);
    assert_eq!(rig.ok(Change::NotificationSettle { notification: id }), Reply::Done, "once more changes nothing");
    assert_eq!(rig.last_event(), settled);
}

#[test]
fn a_dead_hosts_notification_ends_with_its_recovery() {
    let mut rig = Rig::green().upgraded();
    notify(&mut rig, stopped(1));
    let token = rig.fence(1);
    wait(&mut rig, ALIVE_AFTER);
    assert_eq!(findings(&rig.state), [None], "its instance has no home yet");
    let to = Destination::Host { host: host(2), boot: boot(2) };
    rig.ok(Change::RecoveryPlan { token, moves: vec![Move { instance: instance(1), to }] });
    let start = rig.state.instance(&instance(1)).unwrap().assignment().unwrap().token;
    assert_eq!(due(&rig), []);
    let outcome = Outcome::Observed(InstanceState::Running);
    rig.ok(Change::RecoveryResult { instance: instance(1), token: start, outcome, reason: Default::default() });
    wait(&mut rig, 0);
    assert_eq!(findings(&rig.state), [Some(Finding::Recovered { started: 1 })]);
    let row = rig.state.notifications().next().unwrap().clone();
    assert_eq!(rig.state.fence_behind(&row).map(|fence| fence.token), Some(token));
}

#[test]
fn notification_after_the_recovery_is_settled_at_once() {
    let mut rig = Rig::green().upgraded();
    let token = rig.fence(1);
    let to = Destination::Parked(Parking::NoRoom);
    rig.ok(Change::RecoveryPlan { token, moves: vec![Move { instance: instance(1), to }] });
    notify(&mut rig, stopped(1));
    assert_eq!(findings(&rig.state), [Some(Finding::Parked { parked: 1 })]);
}

#[test]
fn notification_names_the_reason_why_a_host_is_not_recovered() {
    let check = |before, finding| {
        let mut rig = Rig::green().upgraded();
        rig.ok(before);
        notify(&mut rig, stopped(1));
        assert_eq!(findings(&rig.state), [Some(finding)]);
    };
    let maintain = Change::HostMaintenance { host: host(1), reason: Some("a new disk".into()) };
    check(maintain, Finding::Maintenance);
    check(Change::HostRelease { host: host(1) }, Finding::NotWatched);
    let segment = Segment::default();
    let (evacuation_enabled, label) = (Some(false), segment.label);
    let quiet = Change::SegmentSet { segment: segment.id, evacuation_enabled, label };
    check(quiet, Finding::EvacuationDisabled);
    let mut rig = Rig::green().upgraded();
    rig.join(4);
    rig.ok(rig.enrolment(4, 1));
    notify(&mut rig, stopped(4));
    assert_eq!(findings(&rig.state), [Some(Finding::NotWatched)], "it was never admitted");
}

#[test]
fn notifications_other_than_host_stopped_are_settled_at_once_for_a_libvirt_host() {
    let mut rig = Rig::green().upgraded();
    let kinds = [NoticeKind::HostStarted, NoticeKind::Process, NoticeKind::Instance];
    for kind in kinds {
        notify(&mut rig, Notice { kind, ..stopped(1) });
    }
    let expected = [Finding::HostStarted, Finding::NotActedOn, Finding::NotActedOn];
    assert_eq!(findings(&rig.state), expected.map(Some));
}

#[test]
fn undecided_notification_expires_after_a_day() {
    let mut rig = Rig::green().upgraded();
    rig.vote(1, 1, Verdict::CannotTell(Uncertainty::CutOff));
    rig.vote(2, 1, Verdict::CannotTell(Uncertainty::CutOff));
    notify(&mut rig, stopped(1));
    wait(&mut rig, DAY - 1);
    assert_eq!(findings(&rig.state), [None]);
    wait(&mut rig, 1);
    assert_eq!(findings(&rig.state), [Some(Finding::Expired)]);
}

#[test]
fn one_death_that_many_monitors_report_is_one_notification() {
    let mut rig = Rig::green().upgraded();
    notify(&mut rig, stopped(1));
    let later = |seconds: u64| Notice { generated: WallMillis(stopped(1).generated.0 + 1000 * seconds), ..stopped(1) };
    let repeated =
        |rig: &mut Rig, notice| matches!(rig.refused(Change::NotificationCreate { notice }), Rejected::Conflict(_));
    assert!(repeated(&mut rig, later(3600)), "the first one is open");
    notify(&mut rig, stopped(2));
    wait(&mut rig, ALIVE_AFTER);
    assert!(repeated(&mut rig, later(179)));
    assert!(repeated(&mut rig, Notice { generated: WallMillis(stopped(1).generated.0 - 179_000), ..stopped(1) }));
    notify(&mut rig, later(180));
    let unknown = Change::NotificationCreate { notice: stopped(9) };
    assert_eq!(rig.refused(unknown), Rejected::UnknownHost(host(9)));
}

#[test]
fn flood_of_process_notifications_evicts_neither_host_notifications_nor_events() {
    let mut rig = Rig::green().upgraded();
    let open = notify(&mut rig, stopped(1));
    for number in 0..=1000 {
        let generated = WallMillis(number * 180_000);
        notify(&mut rig, Notice { kind: NoticeKind::Process, generated, ..stopped(2) });
    }
    assert_eq!(rig.state.notifications().count(), 1001);
    let names: Vec<_> = rig.state.notifications().map(|row| row.at).collect();
    assert_eq!(names[..2], [open, LogIndex(open.0 + 2)]);
    let reported = Event::HostReported { host: host(1), kind: NoticeKind::HostStopped };
    assert_eq!(rig.last_event(), reported, "what nobody acts on pushes nothing out of the history");
    wait(&mut rig, ALIVE_AFTER);
    notify(&mut rig, Notice { kind: NoticeKind::Process, generated: WallMillis(0), ..stopped(3) });
    assert_eq!(rig.state.notifications().next().unwrap().at, open, "nor a host's notification");
}

/// Host 1 is fenced, its instance moves, and it is admitted again in another boot.
fn dies_and_returns(rig: &mut Rig, boot_number: u8) -> Token {
    let token = rig.fence(1);
    if rig.state.instance(&instance(1)).unwrap().recovery.is_some() {
        let to = Destination::Host { host: host(2), boot: boot(2) };
        rig.ok(Change::RecoveryPlan { token, moves: vec![Move { instance: instance(1), to }] });
        let start = rig.state.instance(&instance(1)).unwrap().assignment().unwrap().token;
        let outcome = Outcome::Observed(InstanceState::Running);
        rig.ok(Change::RecoveryResult { instance: instance(1), token: start, outcome, reason: Default::default() });
    }
    rig.report(1, boot_number, &[]);
    for _ in 0..2 {
        rig.vote_all(1, Verdict::Alive { boot: boot(boot_number) });
        rig.clock += 60_000;
    }
    rig.ok(Change::HostAdmit { host: host(1), boot: boot(boot_number) });
    token
}

#[test]
fn notification_is_linked_to_the_next_fence_and_not_to_a_finished_one() {
    let mut rig = Rig::green().upgraded();
    dies_and_returns(&mut rig, 11);
    let id = notify(&mut rig, stopped(1));
    let behind = |rig: &Rig| rig.state.fence_behind(rig.state.notification(&id).unwrap()).map(|fence| fence.token);
    assert_eq!(behind(&rig), None);
    let token = dies_and_returns(&mut rig, 12);
    assert_eq!(behind(&rig), Some(token));
}

#[test]
fn notification_stays_open_while_its_host_is_lost_or_being_recovered() {
    let mut rig = Rig::green().upgraded();
    notify(&mut rig, stopped(1));
    rig.lose(1);
    wait(&mut rig, ALIVE_AFTER);
    assert_eq!(findings(&rig.state), [None], "it is lost, and nothing is decided");
    rig.vote_all(1, Verdict::Alive { boot: boot(1) });
    wait(&mut rig, 0);
    assert_eq!(findings(&rig.state), [Some(Finding::HostLives)]);
    let token = rig.decide(2);
    notify(&mut rig, stopped(2));
    let permit = rig.permit(token);
    assert_eq!(findings(&rig.state)[1], None);
    rig.ok(Change::FenceResult { token, permit, outcomes: vec![OFF] });
    assert_eq!(due(&rig), [], "its instance has no home yet");
}
