//! Desired states of libvirt guests, and the reconciler's steps.

mod failed_starts;

use std::sync::Arc;

use super::{first, list, request, running, send, site, site_under};
use crate::agent::Location;
use crate::command::{AgentReport, Change, Evidence, Verdict, Vote};
use crate::desired::{DesiredState, Intent, OutageCause, ReconcileStep};
use crate::guest::{GuestAction, GuestDetails, HostDetails, RequestResult, StartChecks};
use crate::id::ControllerId;
use crate::incident::IncidentCause;
use crate::lifecycle::{Announcement, HostStep, StopKind};
use crate::monitor::{FaultKind, GuestFault};
use crate::outcome::InstanceState::{self, Crashed, Moving, Running, Stopped};
use crate::state::tests::rig::{Rig, boot, host, instance};
use crate::time::Millis;
use crate::version::Version;

const NO_STEP: [ReconcileStep; 0] = [];

fn desired(rig: &Rig) -> &DesiredState {
    rig.state.desired_state(&instance(1)).unwrap()
}

fn intent_and_outage(rig: &Rig) -> (Intent, Option<OutageCause>) {
    (desired(rig).intent, desired(rig).outage_cause())
}

fn host_details(report: &mut AgentReport) -> &mut HostDetails {
    Arc::make_mut(report.details.as_mut().unwrap())
}

fn listing(state: InstanceState) -> AgentReport {
    list(1, &[1], state, &GuestDetails::default())
}

fn report(rig: &mut Rig, state: InstanceState) {
    send(rig, 1, listing(state));
}

fn paused(state: InstanceState) -> AgentReport {
    let mut details = GuestDetails::default();
    details.notes.is_paused = true;
    list(1, &[1], state, &details)
}

/// Returns the requests that host1 is to carry out now.
fn due(rig: &Rig) -> Vec<GuestAction> {
    rig.state.guest_record(&host(1), instance(1)).unwrap().requests.into_iter().map(|open| open.action).collect()
}

/// Sends a report that has the result of the open request.
fn answer_with(rig: &mut Rig, number: u8, mut report: AgentReport, failure: &str) {
    let token = first(rig).tracking.requests[0].token;
    host_details(&mut report).results.push(RequestResult { instance: instance(1), token, failure: failure.into() });
    send(rig, number, report);
}

fn answer(rig: &mut Rig, state: InstanceState, failure: &str) {
    answer_with(rig, 1, listing(state), failure);
}

pub(in crate::state::tests) fn announce(rig: &mut Rig, sent: u64, stop: Option<StopKind>) {
    let announcement = Some(Box::new(Announcement { boot: boot(1), sent: Millis(sent), stop }));
    let evidence = Evidence { announcement: crate::added::Added(announcement), ..Evidence::default() };
    let vote = Vote { host: host(1), verdict: Verdict::Alive { boot: boot(1) }, evidence };
    rig.ok(Change::Votes { controller: ControllerId(1), votes: vec![vote] });
}

/// Lets host1 announce a reboot and come back as `report` says.
pub(super) fn reboot_in_order(rig: &mut Rig, report: AgentReport) {
    announce(rig, 1000, Some(StopKind::Host));
    let new_boot = report.boot;
    send(rig, 1, report.clone());
    rig.vote_all(1, Verdict::Alive { boot: new_boot });
    rig.ok(Change::HostAdmit { host: host(1), boot: new_boot });
    rig.ok(Change::AgentReport { host: host(1), report });
}

/// Lets the guest run and crash, and returns how long the reconciler waits before its next step.
fn run_and_crash(rig: &mut Rig) -> (u64, Vec<ReconcileStep>) {
    send(rig, 1, running(1, &[1]));
    report(rig, Crashed);
    wait_for_step(rig, 100)
}

/// Returns the seconds until the reconciler's next steps, and those steps.
fn wait_for_step(rig: &mut Rig, seconds_max: u64) -> (u64, Vec<ReconcileStep>) {
    for seconds in 0..seconds_max {
        let steps = rig.reconcile();
        if !steps.is_empty() {
            return (seconds, steps);
        }
        rig.clock += 1000;
    }
    (seconds_max, Vec::new())
}

fn crashed_once() -> Rig {
    let mut rig = site();
    report(&mut rig, Crashed);
    assert_eq!(rig.reconcile(), [ReconcileStep::Start]);
    assert_eq!(due(&rig), [GuestAction::AfterCrash(Millis::ZERO)]);
    rig
}

#[test]
fn at_rest_the_reconciler_has_no_guest_to_look_at() {
    let mut rig = site();
    assert_eq!(rig.state.desired_states().count(), 3);
    assert_eq!(rig.state.unmet_desired_states().count(), 0);
    assert_eq!(wait_for_step(&mut rig, 600).1, NO_STEP);
}

#[test]
fn a_crashing_guest_is_restarted_with_backoff_and_then_evicted_in_one_incident() {
    let mut rig = crashed_once();
    let steps = [(); 3].map(|()| run_and_crash(&mut rig));
    assert_eq!(
        steps,
        [(10, vec![ReconcileStep::Start]), (20, vec![ReconcileStep::Start]), (0, vec![ReconcileStep::Evict])]
    );
    assert_eq!(rig.state.custody(&host(1), boot(1), &[instance(1)]).guests[&instance(1)].location, Location::Undecided);
    answer(&mut rig, Stopped, "");
    assert!(first(&rig).is_relocated());
    let incidents =
        Vec::from_iter(rig.state.recorded_incidents().map(|incident| (incident.cause, incident.is_crash_loop())));
    assert_eq!(incidents, [(IncidentCause::GuestCrash, true)]);
}

#[test]
fn a_parked_guest_stays_down_across_a_restart_of_libvirt_until_an_operator_decides() {
    let mut rig = crashed_once();
    for number in [2, 3] {
        rig.ok(Change::HostMaintenance { host: host(number), reason: Some("fans".into()) });
    }
    assert_eq!([(); 3].map(|()| run_and_crash(&mut rig))[2].1, [ReconcileStep::Park]);
    report(&mut rig, Stopped);
    assert_eq!(wait_for_step(&mut rig, 600).1, NO_STEP);
    assert!(rig.state.guest_problems()[0].text.contains("it crashed on host1 again after 3 restart(s)"));
    rig.ok(request(GuestAction::Start));
    assert_eq!(run_and_crash(&mut rig), (0, vec![ReconcileStep::Start]));
}

#[test]
fn a_guests_own_limit_of_restarts_counts_and_those_of_an_hour_ago_do_not() {
    let mut rig = site();
    send(&mut rig, 1, list(1, &[1], Crashed, &GuestDetails { max_restarts: Some(0), ..GuestDetails::default() }));
    assert_eq!(rig.reconcile(), [ReconcileStep::Evict]);

    let mut rig = crashed_once();
    rig.clock += 3_600_000;
    assert_eq!(run_and_crash(&mut rig), (0, vec![ReconcileStep::Start]));
}

#[test]
fn a_guest_that_crashes_under_a_brake_is_down_and_stays_down_after_it() {
    let maintenance = |reason: Option<&str>| Change::HostMaintenance { host: host(1), reason: reason.map(Into::into) };
    let arming = (Change::Disarm { reason: "test".into() }, Change::Arm { reason: "test".into() });
    for (brake, release) in [arming, (maintenance(Some("fans")), maintenance(None))] {
        let mut rig = site();
        rig.ok(brake);
        report(&mut rig, Crashed);
        rig.ok(release);
        report(&mut rig, Stopped);
        assert_eq!(wait_for_step(&mut rig, 600).1, NO_STEP);
        assert_eq!(intent_and_outage(&rig), (Intent::FoundRunning, Some(OutageCause::NotRestarted)));
        assert!(rig.state.incident_of_guest(instance(1)).is_some());

        rig.ok(request(GuestAction::Shutdown));
        assert_eq!((rig.state.guest_problems(), rig.state.open_incidents().count()), (vec![], 0));
    }
}

#[test]
fn a_crash_counts_although_no_inventory_has_shown_the_run() {
    let mut rig = site();
    report(&mut rig, Stopped);
    rig.ok(request(GuestAction::Start));
    answer(&mut rig, Crashed, "");
    assert_eq!(intent_and_outage(&rig), (Intent::Started, Some(OutageCause::Crash)));

    for (since, expected) in
        [(Some(Millis(5000)), (Intent::Started, Some(OutageCause::Crash))), (None, (Intent::ShutDown, None))]
    {
        let mut rig = site();
        report(&mut rig, Stopped);
        let mut crashed = listing(Crashed);
        host_details(&mut crashed).monitors.guests.insert(instance(1), GuestFault { kind: FaultKind::Crashed, since });
        send(&mut rig, 1, crashed);
        assert_eq!(intent_and_outage(&rig), expected);
    }
}

#[test]
fn an_end_that_nothing_explains_is_left_to_a_person() {
    let under_libvirt_run = |state, libvirt_run| {
        let mut report = listing(state);
        *host_details(&mut report).start_checks = Some(StartChecks { libvirt_run, ..StartChecks::default() });
        report
    };
    let subscription = |number| StartChecks::run_number(1, number);
    let unexplained = (Intent::FoundRunning, Some(OutageCause::Unexplained));
    for (reports, expected) in [
        (vec![under_libvirt_run(Running, 1), under_libvirt_run(Stopped, 2)], unexplained),
        (
            vec![under_libvirt_run(Running, 1), under_libvirt_run(Running, 2), under_libvirt_run(Stopped, 2)],
            (Intent::ShutDown, None),
        ),
        (vec![under_libvirt_run(Running, subscription(1)), under_libvirt_run(Stopped, subscription(2))], unexplained),
        (vec![listing(Moving), listing(Crashed)], unexplained),
        (vec![listing(Crashed), listing(Stopped)], unexplained),
    ] {
        let mut rig = site();
        reports.into_iter().for_each(|report| send(&mut rig, 1, report));
        assert_eq!(intent_and_outage(&rig), expected);
        assert!(!wait_for_step(&mut rig, 600).1.contains(&ReconcileStep::Start));
        assert_eq!(rig.state.incident_of_guest(instance(1)).is_some(), expected.1.is_some());
    }
}

#[test]
fn a_failed_start_of_a_stopped_guest_is_not_retried_and_not_recovered() {
    let mut rig = site();
    report(&mut rig, Stopped);
    rig.ok(request(GuestAction::Start));
    report(&mut rig, Moving);
    answer(&mut rig, Crashed, "no disk");
    assert_eq!(intent_and_outage(&rig), (Intent::ShutDown, None));
    assert_eq!(wait_for_step(&mut rig, 600).1, NO_STEP);
    rig.fence(1);
    assert_eq!(first(&rig).recovery, None);
}

#[test]
fn a_guest_that_is_started_paused_has_not_run_until_it_is_resumed() {
    for is_resumed in [false, true] {
        let mut rig = site();
        report(&mut rig, Stopped);
        send(&mut rig, 1, paused(Running));
        if is_resumed {
            report(&mut rig, Running);
        }
        rig.fence(1);
        assert_eq!(first(&rig).recovery.is_some(), is_resumed);
    }
}

#[test]
fn a_saved_guest_is_left_alone_until_its_host_dies_and_is_then_in_that_incident() {
    let mut rig = site();
    send(&mut rig, 1, paused(Stopped));
    assert_eq!((intent_and_outage(&rig), rig.state.guest_problems()), ((Intent::FoundRunning, None), vec![]));
    rig.fence(1);
    assert_eq!((desired(&rig).outage_cause(), &first(&rig).recovery), (Some(OutageCause::SavedOnLostHost), &None));
    assert_eq!(rig.state.incident_of_guest(instance(1)), rig.state.incident_of_host(&host(1)));
    assert!(rig.state.guest_problems()[0].text.contains("somebody had saved it"));
}

#[test]
fn a_stopped_guest_that_is_started_paused_and_killed_stays_stopped() {
    let mut rig = site();
    report(&mut rig, Stopped);
    send(&mut rig, 1, paused(Running));
    report(&mut rig, Crashed);
    assert_eq!(intent_and_outage(&rig), (Intent::ShutDown, None));
}

#[test]
fn a_guest_that_was_saved_before_an_orderly_reboot_is_down_afterwards() {
    let mut rig = site();
    send(&mut rig, 1, paused(Stopped));
    reboot_in_order(&mut rig, AgentReport { boot: boot(11), ..paused(Stopped) });
    assert_eq!(desired(&rig).outage_cause(), Some(OutageCause::SavedOnLostHost));
}

#[test]
fn a_guest_that_was_saved_to_a_file_is_left_to_a_person_once_libvirt_has_forgotten_that() {
    let under = |mut report: AgentReport, libvirt_run| {
        *host_details(&mut report).start_checks = Some(StartChecks { libvirt_run, ..StartChecks::default() });
        report
    };
    for (libvirt_run, cause) in [(1, None), (2, Some(OutageCause::Unexplained))] {
        let mut rig = site();
        send(&mut rig, 1, under(listing(Running), 1));
        send(&mut rig, 1, under(paused(Stopped), 1));
        send(&mut rig, 1, under(listing(Stopped), libvirt_run));
        assert_eq!((desired(&rig).should_run(), desired(&rig).outage_cause()), (cause.is_some(), cause));
    }
}

#[test]
fn a_stall_does_not_count_from_an_earlier_restart_of_the_agent() {
    let began = [false, true].map(|has_restarted| {
        let mut rig = site();
        if has_restarted {
            announce(&mut rig, 1000, Some(StopKind::Agent));
            announce(&mut rig, 2000, None);
        }
        rig.clock += 600_000;
        let stalled =
            GuestDetails { stall: crate::added::Added("its QEMU does not answer".into()), ..Default::default() };
        let report = AgentReport { listed: Millis(600_000), ..list(1, &[1], Running, &stalled) };
        rig.ok(Change::AgentReport { host: host(1), report });
        desired(&rig).outage.as_ref().unwrap().began
    });
    assert_eq!(began[0], began[1]);
}

#[test]
fn a_crash_does_not_count_from_an_earlier_restart_of_the_agent() {
    let began = [false, true].map(|has_restarted| {
        let mut rig = site();
        if has_restarted {
            announce(&mut rig, 1000, Some(StopKind::Agent));
            announce(&mut rig, 2000, None);
        }
        rig.clock += 600_000;
        let mut report = AgentReport { listed: Millis(600_000), ..listing(Crashed) };
        let fault = GuestFault { kind: FaultKind::Crashed, since: Some(Millis(600_000)) };
        host_details(&mut report).monitors.guests.insert(instance(1), fault);
        rig.ok(Change::AgentReport { host: host(1), report });
        assert_eq!(desired(&rig).outage_cause(), Some(OutageCause::Crash));
        desired(&rig).outage.as_ref().unwrap().began
    });
    assert_eq!(began[0], began[1]);
}

#[test]
fn a_guest_that_ends_while_its_agent_is_stopped_is_left_to_a_person() {
    for (listed, cause) in [(2500, Some(OutageCause::Unexplained)), (60_000, None)] {
        let mut rig = site();
        announce(&mut rig, 1000, Some(StopKind::Agent));
        announce(&mut rig, 2000, None);
        rig.ok(Change::AgentReport {
            host: host(1),
            report: AgentReport { listed: Millis(listed), ..listing(Stopped) },
        });
        assert_eq!((desired(&rig).should_run(), desired(&rig).outage_cause()), (cause.is_some(), cause));
    }
}

#[test]
fn the_runs_between_the_crashes_of_a_loop_are_no_downtime() {
    let mut rig = crashed_once();
    for _ in 0..2 {
        rig.clock += 1000;
        answer(&mut rig, Running, "");
        rig.clock += 200_000;
        report(&mut rig, Crashed);
        wait_for_step(&mut rig, 100);
    }
    let [incident] = Vec::from_iter(rig.state.recorded_incidents())[..] else { panic!("there is one incident") };
    let downtime = incident.downtime(&incident.guests[&instance(1)], crate::time::WallMillis(rig.clock));
    assert_eq!(downtime, Millis(1000 + 10_000 + 1000 + 20_000));
}

#[test]
fn a_guest_that_ignores_its_shutdown_is_not_recovered_until_it_is_started_again() {
    for is_started in [false, true] {
        let mut rig = site();
        rig.ok(request(GuestAction::Shutdown));
        answer(&mut rig, Running, "");
        if is_started {
            rig.ok(request(GuestAction::Start));
            answer(&mut rig, Running, "");
        }
        rig.fence(1);
        assert_eq!(first(&rig).recovery.is_some(), is_started);
    }
}

#[test]
fn a_soft_reboot_restarts_what_it_ended_in_either_order_of_the_news() {
    for is_listed_first in [false, true] {
        let mut rig = site();
        announce(&mut rig, 1000, Some(StopKind::Host));
        let stopped = AgentReport { listed: Millis(20_000), ..listing(Stopped) };
        if is_listed_first {
            send(&mut rig, 1, stopped);
            assert_eq!(rig.reconcile(), NO_STEP, "its host is still shutting down");
            announce(&mut rig, 21_000, None);
        } else {
            announce(&mut rig, 19_000, None);
            send(&mut rig, 1, stopped);
        }
        assert_eq!((rig.reconcile(), due(&rig)), (vec![ReconcileStep::Start], vec![GuestAction::Restart]));
    }
}

#[test]
fn a_guest_that_outlives_an_announced_shutdown_can_be_stopped_as_usual() {
    let mut rig = site();
    announce(&mut rig, 1000, Some(StopKind::Host));
    announce(&mut rig, 9000, None);
    send(&mut rig, 1, AgentReport { listed: Millis(10_000), ..listing(Running) });
    send(&mut rig, 1, AgentReport { listed: Millis(11_000), ..listing(Stopped) });
    assert_eq!(intent_and_outage(&rig), (Intent::ShutDown, None));
}

#[test]
fn a_host_that_boots_without_a_definition_differs_from_a_guest_that_is_undefined() {
    let mut rig = site();
    reboot_in_order(&mut rig, running(11, &[]));
    assert_eq!(intent_and_outage(&rig), (Intent::FoundRunning, Some(OutageCause::LostDefinition)));

    let mut rig = crashed_once();
    send(&mut rig, 1, running(1, &[]));
    assert_eq!((intent_and_outage(&rig), due(&rig)), ((Intent::Undefined, None), vec![]));
}

#[test]
fn the_upgrade_starts_only_what_was_requested() {
    let mut rig = site_under(Version(6));
    report(&mut rig, Crashed);
    rig.ok(Change::Disarm { reason: "test".into() });
    send(&mut rig, 2, list(2, &[2], Crashed, &GuestDetails::default()));
    send(&mut rig, 3, list(3, &[3], Stopped, &GuestDetails::default()));
    rig.ok(Change::Arm { reason: "test".into() });
    rig.ok(Change::ClusterUpgrade { to: Version::KEEPS_DESIRED_STATES });
    let derived = Vec::from_iter(rig.state.desired_states().map(|desired| (desired.intent, desired.outage_cause())));
    let down = |cause| (Intent::FoundRunning, Some(cause));
    assert_eq!(derived, [down(OutageCause::Crash), down(OutageCause::NotRestarted), (Intent::FoundStopped, None)]);

    answer(&mut rig, Crashed, "no disk");
    rig.clock += 600_000;
    rig.reconcile();
    let requested = Vec::from_iter(rig.state.instances().map(|guest| guest.is_requested_to_run()));
    assert_eq!(requested, [true, false, false]);
}

#[test]
fn a_step_that_was_chosen_before_an_operators_stop_is_refused() {
    let mut rig = site();
    report(&mut rig, Crashed);
    rig.ok(request(GuestAction::Shutdown));
    rig.refused(Change::Reconcile(vec![(instance(1), ReconcileStep::Start)]));
}

#[test]
fn a_start_takes_back_a_stop_that_has_not_happened_yet() {
    let mut rig = site();
    rig.ok(request(GuestAction::Shutdown));
    rig.ok(request(GuestAction::Start));
    answer(&mut rig, Running, "");
    assert_eq!(intent_and_outage(&rig), (Intent::Started, None));
    rig.fence(1);
    assert_eq!(intent_and_outage(&rig), (Intent::Started, Some(OutageCause::Recovery)));
}

#[test]
fn a_refusals_commands_name_a_guest_by_its_uuid_if_a_shell_would_run_its_name() {
    let mut rig = crashed_once();
    let mut guest = rig.state.instance(&instance(1)).unwrap().clone();
    guest.name = "Local $(id) guest".into();
    rig.state.instances.insert(guest.id, guest);
    let refusal = rig.refused(Change::Host { host: host(1), step: HostStep::Remove }).to_string();
    assert!(refusal.ends_with(&format!("'quorumfence instance stop {}'", instance(1))), "{refusal}");
}

#[test]
fn a_host_is_not_removed_between_two_starts_of_its_guest() {
    let remove = || Change::Host { host: host(1), step: HostStep::Remove };
    let mut rig = crashed_once();
    answer(&mut rig, Stopped, "no disk");
    assert!(rig.refused(remove()).to_string().contains("waits to start on host1"));
    rig.ok(request(GuestAction::Shutdown));
    rig.ok(remove());
    assert_eq!(rig.state.desired_state(&instance(1)), None);
}

#[test]
fn a_reset_that_destroys_a_hung_guest_and_fails_to_start_it_is_retried() {
    let mut rig = site();
    let mut hung = listing(Running);
    let fault = GuestFault { kind: FaultKind::Hung, since: Some(Millis(5)) };
    host_details(&mut hung).monitors.guests.insert(instance(1), fault);
    send(&mut rig, 1, hung);
    assert_eq!(rig.reconcile(), [ReconcileStep::Start]);
    answer(&mut rig, Stopped, "the hypervisor refused");
    assert_eq!(wait_for_step(&mut rig, 100), (5, vec![ReconcileStep::Start]));
}

#[test]
fn a_stalled_guest_is_an_incident_after_a_grace_and_until_it_works() {
    let mut rig = site();
    rig.clock += 100_000;
    let stalled =
        GuestDetails { stall: crate::added::Added("its disk does not answer".into()), ..GuestDetails::default() };
    send(&mut rig, 1, list(1, &[1], Running, &stalled));
    let began = rig.clock - 30_000;
    assert_eq!(wait_for_step(&mut rig, 100), (15, vec![ReconcileStep::Report]));
    assert_eq!(wait_for_step(&mut rig, 600).1, NO_STEP);
    report(&mut rig, Running);
    let incident = rig.state.recorded_incidents().last().unwrap();
    assert_eq!((incident.began.0, incident.ended.map(|ended| ended.0)), (began, Some(rig.clock)));
}
