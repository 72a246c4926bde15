//! Desired states of Nova's servers.

use super::compute_service::rule;
use super::restart::{report, take, work};
use super::servers::{lists, problems, site};
use crate::command::{Change, Verdict};
use crate::desired::ReconcileStep::{self, DismissServer, ListServer, Report, Start};
use crate::guest::HostDetails;
use crate::lifecycle::{HostStep, StopKind};
use crate::monitor::{FaultKind, GuestFault};
use crate::openstack::restart::{RestartEnding, RestartStep};
use crate::openstack::rules::Rules;
use crate::policy::ServerStanding;
use crate::state::tests::guests::desired::announce;
use crate::state::tests::rig::{Rig, boot, host, instance};
use crate::time::Millis;

const NO_STEP: [ReconcileStep; 0] = [];

fn protected_on(number: u8) -> ServerStanding {
    ServerStanding::Protected { name: "vm1".into(), host: host(number), is_in_error: false }
}

fn reconcile(rig: &mut Rig) -> Vec<ReconcileStep> {
    rig.reconcile_servers(&protected_on(1))
}

fn should_run(rig: &Rig) -> bool {
    rig.state.desired_state(&instance(1)).is_some()
}

/// Host 1 has rebooted in order, and has come back without its server.
fn rebooted() -> Rig {
    let mut rig = site();
    announce(&mut rig, 1000, Some(StopKind::Host));
    lists(&mut rig, 1, 11, &[]);
    rig.vote_all(1, Verdict::Alive { boot: boot(11) });
    rig.ok(Change::HostAdmit { host: host(1), boot: boot(11) });
    rig
}

fn have_nova_asked(rig: &mut Rig) {
    assert_eq!(reconcile(rig), [ListServer("vm1".into())]);
    assert_eq!(reconcile(rig), [Start]);
    rig.ok(Change::Host { host: host(1), step: HostStep::Monitor });
    assert_eq!(work(rig).len(), 1);
}

#[test]
fn a_server_that_waits_for_its_start_after_a_reboot_does_not_count_as_running() {
    use crate::health::protection::cloud::{ComputeService, ComputeStatus, NovaServices};
    use crate::health::{Inputs, health};

    let mut rig = rebooted();
    have_nova_asked(&mut rig);
    for status in [ComputeStatus::Enabled, ComputeStatus::Down] {
        let mut inputs = Inputs::default();
        let computes = [(host(1), ComputeService { status, zone: "nova".into() })].into();
        inputs.observations.cloud.answers.services = Some(NovaServices { missing: Vec::new(), computes }.into());
        let health = health(&rig.state, &inputs, &Default::default(), &Default::default());
        assert!(health.headline().contains("is DOWN: vm1"), "{}", health.headline());
        let advice = health.present.outages[0].reason.advice.to_string();
        assert_eq!(advice.contains("nova-compute on host1 as down"), status == ComputeStatus::Down, "{advice}");
    }
}

/// Has the agent of host 1 report that the server has crashed.
fn crash(rig: &mut Rig) {
    let mut found = Rig::list(1, &[]);
    let mut details = HostDetails::default();
    details
        .monitors
        .guests
        .insert(instance(1), GuestFault { kind: FaultKind::Crashed, since: Some(Millis(rig.clock)) });
    *found.details = Some(details.into());
    let report = rig.state.with_server_list(&host(1), &found).into_owned();
    rig.ok(Change::AgentReport { host: host(1), report });
}

#[test]
fn a_server_that_ended_with_an_orderly_reboot_is_down_until_nova_has_started_it() {
    let mut rig = rebooted();
    have_nova_asked(&mut rig);
    assert_eq!(problems(&rig), ["vm1 is down since host1 shut down or rebooted: Nova is starting it"]);
    assert_eq!(reconcile(&mut rig), NO_STEP);

    lists(&mut rig, 1, 11, &[1]);
    assert_eq!((problems(&rig), rig.state.unmet_desired_states().count()), (vec![], 0));
}

#[test]
fn a_server_that_ends_in_normal_operation_is_owed_nothing() {
    let mut rig = site();
    assert!(should_run(&rig));
    lists(&mut rig, 1, 1, &[]);
    assert!(!should_run(&rig));
    assert_eq!(reconcile(&mut rig), NO_STEP);
}

#[test]
fn a_server_that_its_user_has_stopped_moved_or_deleted_since_the_reboot_is_dismissed() {
    let mut stopped = rebooted();
    have_nova_asked(&mut stopped);
    take(&mut stopped, RestartStep::End(RestartEnding::LeftAlone));

    for (mut rig, standing) in
        [(stopped, protected_on(1)), (rebooted(), protected_on(2)), (rebooted(), ServerStanding::Unlisted)]
    {
        rig.clock += 60_000;
        assert_eq!(rig.reconcile_servers(&standing), [DismissServer], "{standing:?}");
        assert_eq!((should_run(&rig), problems(&rig)), (false, vec![]));
    }
}

#[test]
fn a_server_on_which_nova_is_working_is_left_alone() {
    let mut rig = rebooted();
    rig.clock += 600_000;
    assert_eq!(rig.reconcile_servers(&ServerStanding::Busy), NO_STEP);
    assert!(should_run(&rig));
}

#[test]
fn a_server_is_not_started_after_a_reboot_while_the_cluster_is_disarmed() {
    let mut rig = rebooted();
    rig.ok(Change::Disarm { reason: "work".into() });
    assert_eq!(reconcile(&mut rig), [ListServer("vm1".into())]);
    assert_eq!(reconcile(&mut rig), NO_STEP);
    assert!(problems(&rig)[0].contains("it waits while recovery is disarmed"), "{:?}", problems(&rig));
}

#[test]
fn a_crashed_server_that_no_rule_restarts_is_down_and_in_an_incident() {
    let mut rig = site();
    crash(&mut rig);
    rig.ok(Change::Host { host: host(1), step: HostStep::Monitor });
    assert_eq!(reconcile(&mut rig), [ListServer("vm1".into())]);
    assert_eq!(reconcile(&mut rig), [Report]);
    rig.clock += 600_000;
    assert_eq!(reconcile(&mut rig), NO_STEP);
    let why = "vm1 has crashed on host1: it is not restarted, because its segment's rule restart_instances is false";
    assert_eq!(problems(&rig), [why]);
    assert!(rig.state.incident_of_guest(instance(1)).is_some());

    lists(&mut rig, 1, 1, &[1]);
    assert!(rig.state.incident_of_guest(instance(1)).is_none());
}

#[test]
fn a_crash_that_follows_a_start_is_no_duplicate() {
    let mut rig = site();
    crash(&mut rig);
    rig.ok(report(instance(1), "STOPPED_FAILED", rig.clock));
    let rules = Rules { restart_instances: true, ..Rules::default() };
    rig.ok(rule(rules));
    rig.clock += 20_000;
    let finding = rig.state.notifications().next_back().unwrap().at;
    rig.ok(Change::NotificationSettle { notification: finding });
    lists(&mut rig, 1, 1, &[1]);

    rig.clock += 20_000;
    crash(&mut rig);
    rig.ok(report(instance(1), "STOPPED_FAILED", rig.clock));
    assert_eq!(work(&rig).len(), 1);
}
