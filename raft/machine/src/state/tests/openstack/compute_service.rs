//! Tests of segment rules and compute service updates.

use super::evacuation::{cloud, enrol, planned, reasons, running};
use crate::command::{Change, Verdict};
use crate::event::Event;
use crate::openstack::evacuation::{NovaInstance, NovaState, Stay};
use crate::openstack::notification::{Finding, Notice, NoticeKind};
use crate::openstack::rules::Rules;
use crate::openstack::service::{Availability, DesiredService, ServiceState, ServiceStep};
use crate::outcome::{Doubt, Outcome, Refusal};
use crate::reason::Reason;
use crate::reply::Rejected;
use crate::segment::{Platform, RecoveryMethod, Segment};
use crate::state::Evacuee;
use crate::state::tests::rig::{Rig, boot, host};
use crate::time::{ClusterTime, Millis, WallMillis};
use crate::token::LogIndex;
use crate::version::Version;
use crate::work::{ServiceWork, Work};

const LIFE: Millis = Millis(20_000);
pub(crate) const ENABLED: Outcome<ServiceState> = Outcome::Observed(ServiceState::Enabled);
pub(crate) const DISABLED: Outcome<ServiceState> = Outcome::Observed(ServiceState::Disabled);
pub(crate) const NOTHING: [&str; 0] = [];

pub(crate) fn rule(rules: Rules) -> Change {
    Change::SegmentRecovery { segment: "cloud".parse().unwrap(), method: None, rules: Some(rules) }
}

fn ruled(rules: Rules) -> Rig {
    let mut rig = cloud(Platform::Nova);
    rig.ok(rule(rules));
    rig
}

pub(crate) fn step(number: u8, step: ServiceStep) -> Change {
    Change::HostService { host: host(number), step }
}

/// Returns what the history says of a change that is taken.
pub(crate) fn messages(rig: &mut Rig, change: Change) -> Vec<String> {
    let applied = rig.apply(change);
    applied.reply.unwrap();
    applied.events.iter().map(ToString::to_string).collect()
}

pub(crate) fn errand(rig: &Rig, number: u8) -> Option<ServiceWork> {
    rig.state.work().into_iter().find_map(|work| match work {
        Work::Service(work) if work.host == host(number) => Some(work),
        _ => None,
    })
}

/// Returns what Nova is to be told, whether the host returns, and how long that waits.
fn due(rig: &Rig, number: u8) -> Option<(DesiredService, bool, u64)> {
    errand(rig, number).map(|work| (work.duty, work.returns, work.not_before.0.saturating_sub(rig.clock)))
}

fn intend(rig: &mut Rig, number: u8) -> LogIndex {
    let work = errand(rig, number).unwrap();
    rig.clock = rig.clock.max(work.not_before.0);
    rig.ok(step(number, ServiceStep::Intent { errand: work.errand, life: LIFE }));
    LogIndex(rig.index)
}

pub(crate) fn update(rig: &mut Rig, number: u8, outcome: Outcome<ServiceState>) -> Vec<String> {
    let intent = intend(rig, number);
    messages(rig, step(number, ServiceStep::Result { intent, outcome }))
}

/// Admits host 1 in another boot, and returns what is said of services.
pub(crate) fn readmit(rig: &mut Rig, number: u8) -> Vec<String> {
    rig.clock += 400_000;
    rig.report(1, number, &[]);
    rig.vote_all(1, Verdict::Alive { boot: boot(number) });
    let mut messages = messages(rig, Change::HostAdmit { host: host(1), boot: boot(number) }).split_off(1);
    messages.retain(|line| line.starts_with("host "));
    messages
}

pub(super) fn fence_and_force_down(rig: &mut Rig, state: NovaState) {
    let token = rig.fence(1);
    rig.ok(Change::EvacuationIntent { token, instance: None, life: LIFE });
    let instances = Outcome::Observed(vec![NovaInstance { state, ..running(1) }]);
    rig.ok(Change::EvacuationPlan { token, instances, settled: None });
}

pub(crate) fn report(rig: &mut Rig, number: u8, process: &str, event: &str) -> Vec<String> {
    let details = [("process_name".into(), process.into()), ("event".into(), event.into())].into();
    let generated = WallMillis(rig.index * 1_000_000);
    messages(
        rig,
        Change::NotificationCreate {
            notice: Notice { host: host(number), kind: NoticeKind::Process, generated, details },
        },
    )
}

#[test]
fn rules_are_for_nova_and_go_with_each_survey() {
    let mut rig = cloud(Platform::Nova);
    let keyed = |key: &str| Rules { evacuate_all_instances: false, metadata_key: key.into(), ..Rules::default() };
    for key in ["", "a=b", &"k".repeat(256)] {
        assert!(matches!(rig.refused(rule(keyed(key))), Rejected::Invalid(_)), "{key}");
    }
    let libvirt = Change::SegmentRecovery { segment: Segment::default().id, method: None, rules: Some(keyed("a")) };
    assert_eq!(libvirt.to_string(), "change how segment default recovers");
    assert!(matches!(rig.refused(libvirt), Rejected::Invalid(_)));
    let words = "segment cloud recovers by method auto, with evacuate_all_instances=false, metadata_key=a:b";
    assert_eq!(messages(&mut rig, rule(keyed("a:b"))), [words]);
    rig.fence(1);
    assert!(matches!(rig.state.work().as_slice(), [Work::Survey(work)] if work.rules == keyed("a:b")));
}

#[test]
fn methods_have_masakaris_names_and_all_but_one_need_the_second_version() {
    let named = ["auto", "reserved_host", "auto_priority", "rh_priority"].map(RecoveryMethod::named);
    assert_eq!((named, RecoveryMethod::named("luck")), (RecoveryMethod::ALL.map(Some), None));
    let since = |method| Change::SegmentCreate { segment: Segment { method, ..Segment::default() } }.since();
    assert_eq!(RecoveryMethod::ALL.map(since), [1, 2, 2, 2].map(Version));
}

#[test]
fn each_unevacuable_state_has_a_reason_and_only_opted_in_servers_count_as_parked() {
    let states = [NovaState::NotOptedIn, NovaState::Broken, NovaState::Paused, NovaState::Resized, NovaState::Shelved];
    let instances: Vec<_> =
        states.into_iter().zip(1..).map(|(state, at)| NovaInstance { state, ..running(at) }).collect();
    let whys: Vec<_> = instances.iter().filter_map(|row| Evacuee::of(row, Platform::Nova).stays()).collect();
    assert_eq!(whys, [Stay::NotOptedIn, Stay::Broken, Stay::Paused, Stay::Resized, Stay::Shelved]);
    let mut rig = cloud(Platform::Nova);
    let token = planned(&mut rig, 1, instances);
    assert_eq!(rig.last_event(), Event::RecoveryFinished { host: host(1), token, started: 0, parked: 4 });
    assert_eq!(rig.state.work(), []);
}

#[test]
fn forced_down_host_is_marked_up_after_its_probation_with_retries() {
    let mut rig = ruled(Rules { return_hosts: true, ..Rules::default() });
    fence_and_force_down(&mut rig, NovaState::Paused);
    assert_eq!(readmit(&mut rig, 11), ["host host1 is on probation before it is marked up in Nova"]);
    let since = LogIndex(rig.index);
    let intent = |life| step(1, ServiceStep::Intent { errand: since, life });
    assert_eq!(rig.refused(intent(LIFE)), Rejected::Held(Reason::WaitsForPermits));
    assert!(matches!(rig.refused(intent(LIFE + Millis(180_001))), Rejected::Invalid(_)));
    rig.ok(step(1, ServiceStep::Unreserve));
    assert_eq!(rig.refused(intent(LIFE)), Rejected::NoParent(since), "it is another errand");
    assert_eq!(due(&rig, 1), Some((DesiredService::Works, true, 60_000)), "and the same probation");
    let hindrances = [ServiceState::NotRestarted, ServiceState::Silent, ServiceState::ForcedDown].into_iter().cycle();
    for (seconds, state) in [1, 2, 4, 8, 16, 32, 64, 64].into_iter().zip(hindrances) {
        assert_eq!(update(&mut rig, 1, Outcome::Observed(state)), NOTHING);
        assert_eq!(due(&rig, 1), Some((DesiredService::Works, true, seconds * 1000)));
        assert_eq!(reasons(&rig, 1), [Reason::WaitsForService { why: Outcome::Observed(state) }]);
    }
    assert_eq!(update(&mut rig, 1, ENABLED), ["host host1 has a compute service that is enabled"]);
    assert_eq!(rig.state.host(&host(1)).unwrap().service, Availability::default());
}

#[test]
fn host_is_marked_up_only_if_the_rule_is_set_it_was_forced_down_and_no_server_is_in_doubt() {
    let mut rig = cloud(Platform::Nova);
    fence_and_force_down(&mut rig, NovaState::Paused);
    assert_eq!((readmit(&mut rig, 11).len(), due(&rig, 1)), (0, None));
    rig.ok(rule(Rules { return_hosts: true, ..Rules::default() }));
    planned(&mut rig, 1, Vec::new());
    assert_eq!((readmit(&mut rig, 12).len(), due(&rig, 1)), (0, None));
    rig.ok(step(1, ServiceStep::Unreserve));
    fence_and_force_down(&mut rig, NovaState::Moving);
    assert!(readmit(&mut rig, 13)[0].starts_with("host host1 stays down in Nova"));
    assert_eq!(due(&rig, 1), None);
}

#[test]
fn host_that_dies_on_probation_is_not_marked_up_until_it_returns_again() {
    let mut rig = ruled(Rules { return_hosts: true, ..Rules::default() });
    fence_and_force_down(&mut rig, NovaState::Paused);
    readmit(&mut rig, 11);
    let errand = LogIndex(rig.index);
    rig.clock += 60_000;
    planned(&mut rig, 1, Vec::new());
    assert_eq!(rig.refused(step(1, ServiceStep::Intent { errand, life: LIFE })), Rejected::NoParent(errand));
    readmit(&mut rig, 12);
    assert_eq!(due(&rig, 1), Some((DesiredService::Works, true, 60_000)));
}

#[test]
fn service_update_waits_until_no_call_of_the_previous_one_can_arrive() {
    let (lost, refused) = (Outcome::Unknown(Doubt::Timeout), Outcome::Refused(Refusal::Privilege));
    for (intents, outcome, waits) in [(1, DISABLED, 0), (1, refused, 0), (1, lost, 320_000), (2, DISABLED, 320_000)] {
        let mut rig = cloud(Platform::Nova);
        rig.ok(step(3, ServiceStep::Reserve));
        let intent = (0..intents).map(|_| intend(&mut rig, 3)).max().unwrap();
        assert_eq!(due(&rig, 3), Some((DesiredService::Reserved, false, 0)), "a new leader repeats it at once");
        rig.ok(step(3, ServiceStep::Unreserve));
        assert_eq!(messages(&mut rig, step(3, ServiceStep::Result { intent, outcome })), NOTHING);
        assert_eq!(due(&rig, 3), Some((DesiredService::Works, false, waits)));
    }
}

#[test]
fn nova_is_told_nothing_of_a_host_in_maintenance_or_outside_its_segments() {
    let mut rig = cloud(Platform::Nova);
    for number in 1..=3 {
        rig.ok(step(number, ServiceStep::Reserve));
    }
    intend(&mut rig, 3);
    rig.ok(Change::HostMaintenance { host: host(1), reason: Some("fans".into()) });
    enrol(&mut rig, 2, "default").unwrap();
    rig.ok(Change::HostRelease { host: host(3) });
    assert_eq!(rig.state.work(), []);
    let left = Availability { quiet_from: ClusterTime(320_000), ..Availability::default() };
    assert_eq!(rig.state.host(&host(3)).unwrap().service, left);
    assert_eq!(rig.refused(step(3, ServiceStep::Reserve)), Rejected::Held(Reason::NotEnrolled));
}

#[test]
fn a_compute_service_is_disabled_while_its_process_is_stopped() {
    let mut rig = ruled(Rules { disable_stopped_compute: true, ..Rules::default() });
    assert_eq!((report(&mut rig, 1, "nova-compute", "STARTED").len(), due(&rig, 1)), (0, None));
    assert_eq!(report(&mut rig, 1, "/usr/bin/nova-compute", "STOPPED").len(), 1);
    let row = rig.state.notifications().next_back().unwrap().clone();
    let finding = |rig: &Rig, clock| rig.state.finding(&row, ClusterTime(clock));
    assert_eq!((finding(&rig, 0), finding(&rig, 86_400_000)), (None, Some(Finding::Expired)));
    assert_eq!((due(&rig, 1), rig.state.reported_dead().count()), (Some((DesiredService::Stopped, false, 0)), 0));
    update(&mut rig, 1, DISABLED);
    assert_eq!(finding(&rig, 0), Some(Finding::NovaKnows));
    report(&mut rig, 1, "nova-compute", "STARTED");
    assert_eq!(due(&rig, 1), Some((DesiredService::Works, false, 0)));
    update(&mut rig, 1, Outcome::Observed(ServiceState::DisabledByOthers));
    assert_eq!(due(&rig, 1), None, "their word stays");
}

#[test]
fn a_host_whose_process_stopped_is_recovered_as_any_other() {
    let mut rig = ruled(Rules { disable_stopped_compute: true, return_hosts: true, ..Rules::default() });
    report(&mut rig, 1, "nova-compute", "STOPPED");
    intend(&mut rig, 1);
    fence_and_force_down(&mut rig, NovaState::Running);
    assert!(matches!(rig.state.work().as_slice(), [Work::Evacuate(work)] if work.not_before.0 == 0));
    readmit(&mut rig, 11);
    assert_eq!(due(&rig, 1), Some((DesiredService::Works, true, 60_000)));
}

#[test]
fn other_reports_of_processes_are_not_acted_on() {
    let arm = Change::Arm { reason: "tests".into() };
    let rest = Change::HostMaintenance { host: host(1), reason: Some("fans".into()) };
    let others = [rest, Change::Disarm { reason: "tests".into() }, rule(Rules::default())];
    for (change, process) in others.map(|change| (change, "nova-compute")).into_iter().chain([(arm, "sshd")]) {
        let mut rig = ruled(Rules { disable_stopped_compute: true, ..Rules::default() });
        rig.ok(change);
        assert_eq!(report(&mut rig, 1, process, "STOPPED"), NOTHING);
        let settled = rig.state.notifications().next_back().unwrap().settled.clone().unwrap();
        let finding = if process == "sshd" { Finding::NovaKnows } else { Finding::NotActedOn };
        assert_eq!((settled.finding, due(&rig, 1)), (finding, None));
    }
}

#[test]
fn host_whose_survey_never_succeeded_stays_down_in_nova() {
    let mut rig = ruled(Rules { return_hosts: true, ..Rules::default() });
    let token = rig.fence(1);
    rig.ok(Change::EvacuationIntent { token, instance: None, life: LIFE });
    rig.ok(Change::EvacuationPlan { token, instances: Outcome::Unknown(Doubt::Timeout), settled: None });
    assert!(readmit(&mut rig, 11)[0].starts_with("host host1 stays down in Nova"));
}

#[test]
fn host_is_not_marked_up_after_a_disarm_or_without_the_rule() {
    for brake in [Change::Disarm { reason: "tests".into() }, rule(Rules::default())] {
        let mut rig = ruled(Rules { return_hosts: true, ..Rules::default() });
        fence_and_force_down(&mut rig, NovaState::Paused);
        readmit(&mut rig, 11);
        rig.ok(brake);
        assert_eq!(due(&rig, 1), Some((DesiredService::Works, false, 60_000)));
    }
}

#[test]
fn stopped_process_is_cleared_by_a_new_boot_or_by_its_start_even_while_disarmed() {
    let mut rig = ruled(Rules { disable_stopped_compute: true, ..Rules::default() });
    for number in 1..=3 {
        report(&mut rig, number, "nova-compute", "STOPPED");
    }
    planned(&mut rig, 1, Vec::new());
    readmit(&mut rig, 11);
    rig.ok(Change::Disarm { reason: "tests".into() });
    report(&mut rig, 2, "nova-compute", "STARTED");
    report(&mut rig, 3, "sshd", "STARTED");
    assert_eq!(
        [1, 2, 3].map(|number| errand(&rig, number).unwrap().duty),
        [DesiredService::Works, DesiredService::Works, DesiredService::Stopped]
    );
}

#[test]
fn start_notification_ends_the_backoff_only_if_the_return_waits_for_the_service() {
    let mut rig = ruled(Rules { return_hosts: true, ..Rules::default() });
    let started = |rig: &mut Rig| {
        let (details, generated) = (Default::default(), WallMillis(rig.index * 200_000));
        let notice = Notice { host: host(1), kind: NoticeKind::HostStarted, generated, details };
        rig.ok(Change::NotificationCreate { notice });
        due(rig, 1).unwrap().2
    };
    fence_and_force_down(&mut rig, NovaState::Stopped);
    readmit(&mut rig, 11);
    assert_eq!(started(&mut rig), 60_000, "it is on probation");
    update(&mut rig, 1, Outcome::Refused(Refusal::Credentials));
    let pause = due(&rig, 1).unwrap().2;
    assert_eq!((started(&mut rig), pause > 0), (pause, true), "a login that is tried often may be locked");
    for _ in 0..6 {
        update(&mut rig, 1, Outcome::Observed(ServiceState::NotRestarted));
    }
    assert_eq!(started(&mut rig), 0);
    update(&mut rig, 1, Outcome::Observed(ServiceState::Silent));
    assert_eq!(due(&rig, 1).unwrap().2, 8000, "three failures still count, for which a reserve is passed over");
    report(&mut rig, 1, "nova-compute", "STARTED");
    assert_eq!(due(&rig, 1).unwrap().2, 0);
}
