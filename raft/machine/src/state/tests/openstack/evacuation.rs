//! Evacuation tests: which Nova calls are permitted, and when.

mod returning;

use crate::command::{Change, Verdict};
use crate::event::Event;
use crate::id::{HostId, InstanceId};
use crate::openstack::evacuation::{Ending, NovaInstance, NovaState, Stay};
use crate::outcome::{Doubt, Outcome, Refusal};
use crate::policy::{View, decide};
use crate::reason::Reason;
use crate::reply::{Rejected, Reply};
use crate::segment::{Label, Platform, Segment};
use crate::state::Settings;
use crate::state::tests::rig::{Rig, boot, host, instance};
use crate::time::Millis;
use crate::token::{LogIndex, Token};
use crate::work::Work;

const LIFE: Millis = Millis(20_000);

/// From an intent until its call cannot arrive any more: its life, and as long as it may lie with Nova.
const QUIET: u64 = 320_000;

/// Hosts 1 to 3 in a segment whose instances are Nova's.
pub(crate) fn cloud(platform: Platform) -> Rig {
    let mut rig = Rig::green().upgraded();
    let id = "cloud".parse().unwrap();
    rig.ok(Change::SegmentCreate {
        segment: Segment { id, platform, minimum_healthy_percent: 30, ..Segment::default() },
    });
    for number in 1..=3 {
        enrol(&mut rig, number, "cloud").unwrap();
    }
    rig
}

pub(crate) fn enrol(rig: &mut Rig, number: u8, segment: &str) -> Result<Reply, Rejected> {
    let Change::HostEnrol { host, mut enrolment } = rig.enrolment(number, 1) else { panic!("it enrols") };
    enrolment.segment = segment.parse().unwrap();
    rig.apply(Change::HostEnrol { host, enrolment }).reply
}

pub(crate) fn running(number: u8) -> NovaInstance {
    NovaInstance {
        id: instance(number),
        name: format!("vm{number}"),
        state: NovaState::Running,
        has_local_disk: false,
        group: None,
        last_migration: 0,
        harmless_to: 0,
        priority: 500,
        tags_unread: false,
        restore: None,
    }
}

fn grouped(number: u8, group: &str) -> NovaInstance {
    NovaInstance { group: Some(group.into()), ..running(number) }
}

pub(crate) fn planned(rig: &mut Rig, number: u8, instances: Vec<NovaInstance>) -> Token {
    let token = rig.fence(number);
    rig.ok(Change::EvacuationPlan { token, instances: Outcome::Observed(instances), settled: None });
    token
}

fn intent(token: Token, number: u8) -> Change {
    Change::EvacuationIntent { token, instance: Some(instance(number)), life: LIFE }
}

pub(crate) fn intend(rig: &mut Rig, token: Token, number: u8) -> Result<LogIndex, Rejected> {
    match rig.apply(intent(token, number)).reply? {
        Reply::Permit(at) => Ok(at),
        other => panic!("an intent answers with its index, not {other:?}"),
    }
}

/// What somebody says who has an answer to the call.
fn result(rig: &mut Rig, token: Token, number: u8, intent: LogIndex, outcome: Outcome<Ending>) -> Vec<Event> {
    let instance = instance(number);
    let applied = rig.apply(Change::EvacuationResult { token, instance, intent, outcome, is_settled: true });
    assert_eq!(applied.reply, Ok(Reply::Done));
    applied.events
}

pub(super) fn reasons(rig: &Rig, number: u8) -> Vec<Reason> {
    decide(&rig.state, &View::default(), Millis(0)).report.hosts.get(&host(number)).cloned().unwrap_or_default()
}

fn finished(token: Token, started: u32, parked: u32) -> Event {
    Event::RecoveryFinished { host: host(1), token, started, parked }
}

/// The instances that Nova is to be asked about, each with whether an intent is open.
pub(crate) fn asked(rig: &Rig) -> Vec<(InstanceId, bool)> {
    let evacuations = rig.state.work().into_iter().filter_map(|work| match work {
        Work::Evacuate(work) => Some((work.instance, work.intent.is_some())),
        _ => None,
    });
    evacuations.collect()
}

fn stays(number: u8, on: HostId, token: Token, why: Stay) -> Event {
    Event::InstanceStays { instance: instance(number), host: on, token, why }
}

#[test]
fn inventories_register_no_guests_in_a_nova_segment() {
    let mut rig = cloud(Platform::Nova);
    assert_eq!(rig.state.instances().count(), 0, "what they claimed before is let go");
    let lists = |number: u8| rig.state.host(&host(number)).unwrap().agent.as_ref().unwrap().runs(&instance(number));
    assert!(!(1..=3).any(lists), "and their lists are forgotten");
    rig.report(1, 1, &[1, 7]);
    assert_eq!(rig.state.instances().count(), 0);
    let token = rig.fence(1);
    let surveys = rig.state.work();
    assert!(
        matches!(surveys.as_slice(), [Work::Survey(work)] if work.token == token && work.takes_down),
        "{surveys:?}"
    );
    assert!(matches!(enrol(&mut rig, 1, "default"), Err(Rejected::Conflict(_))), "its evacuation is under way");
    enrol(&mut rig, 2, "default").unwrap();
    rig.report(2, 2, &[2]);
    assert_eq!(rig.state.instances().count(), 1, "it is libvirt's again");
}

#[test]
fn nova_is_asked_nothing_before_the_proof() {
    let mut rig = cloud(Platform::Nova);
    let token = rig.decide(1);
    assert!(rig.state.work().iter().all(|work| matches!(work, Work::Fence(_))));
    let plan = Change::EvacuationPlan { token, instances: Outcome::Observed(vec![running(1)]), settled: None };
    assert_eq!(rig.refused(plan), Rejected::NoParent(token.0));
    assert_eq!(rig.refused(intent(token, 1)), Rejected::NoAssignment(instance(1)));
    let take_down = Change::EvacuationIntent { token, instance: None, life: LIFE };
    assert_eq!(rig.refused(take_down), Rejected::NoParent(token.0));
}

#[test]
fn an_intent_outlives_a_permit_by_three_minutes_at_most() {
    let mut rig = cloud(Platform::Nova);
    let token = planned(&mut rig, 1, vec![running(1)]);
    let for_long = |life| Change::EvacuationIntent { token, instance: Some(instance(1)), life };
    assert!(matches!(rig.refused(for_long(LIFE + Millis(180_001))), Rejected::Invalid(_)));
    rig.ok(for_long(LIFE + Millis(180_000)));
}

#[test]
fn server_with_a_local_disk_or_an_unsupported_state_stays_and_is_reported() {
    let on_disk = NovaInstance { has_local_disk: true, ..running(1) };
    let paused = NovaInstance { state: NovaState::Other, ..running(2) };
    for (platform, stay) in [(Platform::Nova, 2), (Platform::NovaSharedDisks, 1)] {
        let mut rig = cloud(platform);
        let token = planned(&mut rig, 1, vec![on_disk.clone(), paused.clone(), running(3)]);
        assert_eq!(asked(&rig).len(), 3 - stay, "{platform:?}");
        let reasons = reasons(&rig, 1);
        assert!(reasons.contains(&Reason::InstancesStay { instances: 1, why: Stay::State }), "{reasons:?}");
        let intent = intend(&mut rig, token, 3).unwrap();
        let events = result(&mut rig, token, 3, intent, Outcome::Observed(Ending::On(host(2))));
        let moved = Event::InstanceEvacuated { instance: instance(3), from: host(1), to: host(2), token };
        let parked = u32::try_from(stay).unwrap();
        let expected = if stay == 2 { vec![moved, finished(token, 1, parked)] } else { vec![moved] };
        assert_eq!(events, expected, "{platform:?}");
    }
}

#[test]
fn servers_are_evacuated_in_order_of_priority() {
    let mut rig = cloud(Platform::Nova);
    let instances = (1..=10).map(|number| NovaInstance { priority: u16::from(number % 5), ..running(number) });
    planned(&mut rig, 1, instances.collect());
    let first: Vec<InstanceId> = asked(&rig).into_iter().map(|(id, _)| id).collect();
    assert_eq!(first, [1, 2, 3, 4, 6, 7, 8, 9].map(instance), "the two that matter least wait");
}

#[test]
fn members_of_a_server_group_are_moved_one_after_the_other() {
    let mut rig = cloud(Platform::Nova);
    let token = planned(&mut rig, 1, vec![grouped(1, "a"), grouped(2, "a"), grouped(3, "b"), running(4)]);
    let ids = |rig: &Rig| asked(rig).into_iter().map(|(id, _)| id).collect::<Vec<_>>();
    assert_eq!(ids(&rig), [1, 3, 4].map(instance));
    let intent = intend(&mut rig, token, 1).unwrap();
    assert_eq!(intend(&mut rig, token, 2), Err(Rejected::NoAssignment(instance(2))));
    result(&mut rig, token, 1, intent, Outcome::Observed(Ending::On(host(2))));
    assert_eq!(ids(&rig), [2, 3, 4].map(instance));
    let other = planned(&mut rig, 2, vec![grouped(5, "b"), grouped(6, "c")]);
    assert_eq!(ids(&rig), [2, 3, 4, 6].map(instance), "a group has members on several hosts");
    assert!(intend(&mut rig, other, 6).is_ok());
}

#[test]
fn an_open_intent_is_read_back_before_anybody_calls_again() {
    let mut rig = cloud(Platform::Nova);
    let token = planned(&mut rig, 1, vec![running(1)]);
    let intent = intend(&mut rig, token, 1).unwrap();
    assert_eq!(asked(&rig), [(instance(1), true)]);
    assert_eq!(intend(&mut rig, token, 1), Err(Rejected::NoAssignment(instance(1))));
    let told = |outcome, is_settled| {
        let instance = instance(1);
        Change::EvacuationResult { token, instance, intent, outcome, is_settled }
    };
    rig.ok(told(Outcome::Unknown(Doubt::Timeout), false));
    assert_eq!(asked(&rig), [(instance(1), true)], "nobody knows, so nothing has changed");

    let never = || told(Outcome::Observed(Ending::NeverBegan), false);
    rig.clock += QUIET - 1;
    assert_eq!(rig.refused(never()), Rejected::Held(Reason::WaitsForPermits), "its call may still arrive");
    rig.clock += 1;
    rig.ok(never());
    let second = intend(&mut rig, token, 1).unwrap();
    let late = told(Outcome::Observed(Ending::Failed(3)), true);
    assert_eq!(rig.refused(late), Rejected::NoAssignment(instance(1)), "it is another intent's turn");
    result(&mut rig, token, 1, second, Outcome::Observed(Ending::On(host(3))));
    assert_eq!(asked(&rig), []);
}

#[test]
fn a_call_that_was_never_sent_is_soon_tried_again() {
    let mut rig = cloud(Platform::Nova);
    let token = planned(&mut rig, 1, vec![running(1)]);
    let intent = intend(&mut rig, token, 1).unwrap();
    result(&mut rig, token, 1, intent, Outcome::Observed(Ending::NeverBegan));
    let next = rig.state.work();
    assert!(matches!(next.as_slice(), [Work::Evacuate(work)] if work.not_before.0 == rig.clock + 16_000), "{next:?}");
}

#[test]
fn parked_server_stays_parked_when_a_retry_never_reaches_nova() {
    let mut rig = cloud(Platform::Nova);
    let token = planned(&mut rig, 1, vec![running(1)]);
    for ending in [Ending::NoHost(7), Ending::NeverBegan] {
        let intent = intend(&mut rig, token, 1).unwrap();
        result(&mut rig, token, 1, intent, Outcome::Observed(ending));
        assert_eq!(rig.state.evacuee(&token, &instance(1)).unwrap().stays(), Some(Stay::NoHost));
    }
    let next = rig.state.work();
    assert!(
        matches!(next.as_slice(), [Work::Evacuate(work)] if work.not_before.0 > rig.clock),
        "others go first: {next:?}"
    );
}

#[test]
fn server_without_a_target_is_parked_retried_with_backoff_and_reported_once() {
    let mut rig = cloud(Platform::Nova);
    let token = planned(&mut rig, 1, vec![running(1)]);
    let next = |rig: &Rig| match rig.state.work().as_slice() {
        [Work::Evacuate(work)] => (work.not_before.0 - rig.clock, work.last_migration),
        other => panic!("one evacuation is due, not {other:?}"),
    };
    let mut told = vec![stays(1, host(1), token, Stay::NoHost), finished(token, 0, 1)];
    for (migration, pause) in (7..).zip([30_000, 60_000, 120_000, 240_000, 480_000, 480_000]) {
        let intent = intend(&mut rig, token, 1).unwrap();
        assert_eq!(result(&mut rig, token, 1, intent, Outcome::Observed(Ending::NoHost(migration))), told);
        told.clear();
        assert_eq!(next(&rig), (pause, migration), "and what ended so is not taken for the next one");
        rig.clock += pause;
    }
    let intent = rig.apply(intent(token, 1));
    assert_eq!(intent.events, [], "nor is it told that Nova is asked again");
    let Ok(Reply::Permit(intent)) = intent.reply else { panic!("{intent:?}") };
    let events = result(&mut rig, token, 1, intent, Outcome::Observed(Ending::On(host(2))));
    let moved = Event::InstanceEvacuated { instance: instance(1), from: host(1), to: host(2), token };
    assert_eq!(events, [moved, finished(token, 1, 0)]);
}

#[test]
fn failed_evacuation_is_retried_and_parked_after_three_failures() {
    let mut rig = cloud(Platform::Nova);
    let token = planned(&mut rig, 1, vec![running(1)]);
    let endings = [
        Outcome::Observed(Ending::Failed(1)),
        Outcome::Refused(Refusal::Hypervisor),
        Outcome::Observed(Ending::Failed(2)),
    ];
    let mut stages = Vec::new();
    for ending in endings {
        let intent = intend(&mut rig, token, 1).unwrap();
        result(&mut rig, token, 1, intent, ending);
        stages.push(rig.state.evacuee(&token, &instance(1)).unwrap().stays());
        rig.clock += 60_000;
    }
    assert_eq!(stages, [None, None, Some(Stay::Failed)]);
}

#[test]
fn server_that_may_run_elsewhere_or_would_start_unasked_is_left_to_an_operator() {
    let mut rig = cloud(Platform::Nova);
    let stopped = NovaInstance { state: NovaState::Stopped, ..running(2) };
    let migrating = NovaInstance { state: NovaState::Moving, ..running(3) };
    let token = planned(&mut rig, 1, vec![running(1), stopped, migrating]);
    let endings = [(1, Ending::Unclear, Stay::Unclear), (2, Ending::NoHost(7), Stay::WouldStart)];
    for (number, ending, why) in endings {
        let intent = intend(&mut rig, token, number).unwrap();
        let events = result(&mut rig, token, number, intent, Outcome::Observed(ending));
        assert_eq!(events[0], stays(number, host(1), token, why));
    }
    rig.clock += 24 * 3_600_000;
    let [Work::Watch(first), Work::Watch(third)] = &rig.state.work()[..] else { panic!("{:?}", rig.state.work()) };
    assert_eq!((first.instance, third.instance), (instance(1), instance(3)), "they are watched, and not ordered");
    assert!(reasons(&rig, 1).contains(&Reason::InstancesStay { instances: 2, why: Stay::Unclear }));
}

#[test]
fn unanswered_survey_is_retried_with_backoff_and_reported() {
    let mut rig = cloud(Platform::Nova);
    let token = rig.fence(1);
    for (pause, trouble) in [(1000, Outcome::Unknown(Doubt::Timeout)), (2000, Outcome::Unknown(Doubt::Busy))] {
        let instances = match &trouble {
            Outcome::Unknown(doubt) => Outcome::Unknown(*doubt),
            other => panic!("{other:?}"),
        };
        rig.ok(Change::EvacuationPlan { token, instances, settled: None });
        assert!(reasons(&rig, 1).contains(&Reason::WaitsForNova { why: trouble }));
        let work = rig.state.work();
        assert!(matches!(work.as_slice(), [Work::Survey(work)] if work.not_before.0 == rig.clock + pause), "{work:?}");
    }
}

#[test]
fn hanging_evacuations_stop_counting_against_the_concurrency_limit() {
    let mut rig = cloud(Platform::Nova);
    let token = planned(&mut rig, 1, (1..=10).map(running).collect());
    for number in 1..=8 {
        intend(&mut rig, token, number).unwrap();
    }
    assert_eq!(asked(&rig).len(), 8, "so many at once");
    rig.clock += 140_000;
    rig.vote_all(2, Verdict::Alive { boot: boot(2) });
    assert_eq!(asked(&rig).len(), 10);
}

#[test]
fn releasing_a_host_reports_its_unevacuated_servers() {
    let mut rig = cloud(Platform::Nova);
    let token = planned(&mut rig, 1, vec![running(1)]);
    let intent = intend(&mut rig, token, 1).unwrap();
    result(&mut rig, token, 1, intent, Outcome::Observed(Ending::NoHost(7)));
    let events = rig.apply(Change::HostRelease { host: host(1) }).events;
    assert!(events.contains(&stays(1, host(1), token, Stay::Released)), "{events:?}");
}

#[test]
fn releasing_a_host_reports_an_unknown_evacuation_only_after_a_failed_survey() {
    let answers = [Outcome::Unknown(Doubt::Timeout), Outcome::Observed(Vec::new())];
    for (answers, is_unknown) in [(&answers[..0], false), (&answers[..1], true), (&answers[..], false)] {
        let mut rig = cloud(Platform::Nova);
        let token = rig.fence(1);
        for instances in answers {
            rig.ok(Change::EvacuationPlan { token, instances: instances.clone(), settled: None });
        }
        rig.report(1, 11, &[]);
        rig.vote_all(1, Verdict::Alive { boot: boot(11) });
        let unknown = Event::EvacuationUnknown { host: host(1), token };
        let events = rig.apply(Change::HostRelease { host: host(1) }).events;
        assert_eq!(events.contains(&unknown), is_unknown, "{answers:?}: {events:?}");
    }
}

#[test]
fn server_is_parked_and_reported_after_three_unanswered_calls() {
    let mut rig = cloud(Platform::Nova);
    let token = planned(&mut rig, 1, vec![running(1)]);
    for _ in 0..3 {
        let intent = intend(&mut rig, token, 1).unwrap();
        rig.clock += QUIET;
        let (instance, outcome) = (instance(1), Outcome::Observed(Ending::NeverBegan));
        rig.ok(Change::EvacuationResult { token, instance, intent, outcome, is_settled: false });
        rig.clock += 60_000;
    }
    assert!(reasons(&rig, 1).contains(&Reason::InstancesStay { instances: 1, why: Stay::NoAnswer }));
}

#[test]
fn nothing_is_moved_where_evacuation_is_off() {
    let mut rig = cloud(Platform::Nova);
    let off = |on| Change::SegmentSet {
        segment: "cloud".parse().unwrap(),
        evacuation_enabled: Some(on),
        label: Label::default(),
    };
    rig.ok(off(false));
    rig.fence(1);
    assert_eq!(rig.state.work(), []);
    rig.ok(off(true));
    assert_eq!(rig.state.work().len(), 1);
    rig.ok(off(false));
    rig.ok(Change::HostRelease { host: host(1) });
}
