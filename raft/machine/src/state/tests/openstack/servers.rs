//! Nova's servers as agents see them: the start guard, retries after a target failed, and restarts after a reset.

use std::sync::Arc;

use super::compute_service::{errand, messages, step, update};
use super::evacuation::{asked, cloud, intend, planned, running};
use crate::added::Added;
use crate::agent::Location;
use crate::command::{Change, Verdict};
use crate::guest::{GuestDetails, HostDetails};
use crate::lifecycle::HostStep;
use crate::location::{PolicyChange, SegmentPatch};
use crate::openstack::evacuation::{Ending, NovaInstance, NovaState, Stay, TargetAttempt};
use crate::openstack::service::{DesiredService, ServiceState, ServiceStep};
use crate::outcome::{Doubt, Outcome};
use crate::policy::inventory::differs;
use crate::reply::Rejected;
use crate::segment::Platform;
use crate::state::lifecycle::power::is_due_on;
use crate::state::tests::rig::{Rig, boot, host, instance};
use crate::store::{CephPool, NetworkDisk, StorageReport, Store, StoreReading};
use crate::time::ClusterTime;
use crate::token::{LogIndex, Token};
use crate::work::Work;

/// Has a host list these servers as running, if that is news, and returns the events.
pub(super) fn lists(rig: &mut Rig, number: u8, boot_number: u8, servers: &[u8]) -> Vec<String> {
    let mut report = Rig::list(boot_number, servers);
    *report.details = Some(Arc::default());
    report.as_of = Some(LogIndex(rig.index));
    let report = rig.state.with_server_list(&host(number), &report).into_owned();
    if !differs(&rig.state, &host(number), &report) {
        return Vec::new();
    }
    messages(rig, Change::AgentReport { host: host(number), report })
}

/// Server 1 runs on host 1.
pub(super) fn site() -> Rig {
    let mut rig = cloud(Platform::Nova);
    lists(&mut rig, 1, 1, &[1]);
    (2..=3).for_each(|number| drop(lists(&mut rig, number, number, &[])));
    rig
}

pub(super) fn evacuate(rig: &mut Rig, token: Token, ending: Ending) -> Vec<String> {
    let intent = intend(rig, token, 1).unwrap();
    let outcome = Outcome::Observed(ending);
    messages(rig, Change::EvacuationResult { token, instance: instance(1), intent, outcome, is_settled: true })
}

fn on_host_2(migration: u64, has_failed: bool) -> Ending {
    Ending::Stranded(TargetAttempt { migration, target: host(2), has_failed, fault: "Unauthorized".into() }.into())
}

pub(super) fn admit_host_1(rig: &mut Rig) {
    lists(rig, 1, 11, &[]);
    rig.clock += 400_000;
    rig.vote_all(1, Verdict::Alive { boot: boot(11) });
    rig.ok(Change::HostAdmit { host: host(1), boot: boot(11) });
}

pub(super) fn problems(rig: &Rig) -> Vec<String> {
    rig.state.guest_problems().into_iter().map(|problem| format!("{} {}", problem.name, problem.text)).collect()
}

fn location(rig: &Rig, boot_number: u8, server: u8) -> Location {
    rig.state.custody(&host(1), boot(boot_number), &[instance(server)]).guests[&instance(server)].location.clone()
}

#[test]
fn an_evacuated_server_is_in_doubt_on_its_old_host_until_that_has_served_for_a_while() {
    let mut rig = site();
    assert_eq!([location(&rig, 1, 1), location(&rig, 11, 1)], [Location::Unregistered, Location::Undecided]);
    let token = planned(&mut rig, 1, vec![running(1)]);
    evacuate(&mut rig, token, Ending::On(host(2)));
    lists(&mut rig, 2, 2, &[1]);
    admit_host_1(&mut rig);
    assert_eq!([location(&rig, 11, 1), location(&rig, 11, 7)], [Location::Migrated, Location::Unregistered]);
    assert!(rig.state.custody(&host(1), boot(11), &[]).guests.contains_key(&instance(1)), "also if it is undefined");

    // A second copy is shown, and says nothing about the queue.
    lists(&mut rig, 1, 11, &[1]);
    assert!(problems(&rig)[0].contains("is running on host1 and host2"), "{:?}", problems(&rig));
    rig.clock += 400_000;
    assert_eq!(lists(&mut rig, 1, 11, &[]), [format!("instance {} on host1: a second copy was stopped", instance(1))]);
    assert_eq!(Vec::from_iter(rig.state.second_copies()), [(instance(1), &host(1))]);
    assert_eq!(location(&rig, 11, 1), Location::Migrated);

    lists(&mut rig, 1, 11, &[7]);
    for (later, expected) in [(299_000, Location::Migrated), (1000, Location::Unregistered)] {
        rig.clock += later;
        rig.vote_all(2, Verdict::Alive { boot: boot(2) });
        assert_eq!(location(&rig, 11, 1), expected);
    }
}

#[test]
fn a_failed_evacuation_is_tried_again_only_after_a_later_inventory_of_its_target_lacks_the_server() {
    let mut rig = site();
    let token = planned(&mut rig, 1, vec![running(1)]);
    let events = evacuate(&mut rig, token, on_host_2(8, true));
    assert!(events[0].ends_with("on host2: its evacuation to this host failed: Unauthorized"), "{events:?}");
    assert_eq!(rig.state.unlisted(), [(host(2), LogIndex(rig.index))].into());
    assert_eq!(asked(&rig), []);
    assert!(problems(&rig)[0].ends_with("(Nova: Unauthorized, on host2)"), "{:?}", problems(&rig));

    lists(&mut rig, 2, 2, &[1]);
    assert_eq!(asked(&rig), [], "it has booted there");
    lists(&mut rig, 2, 2, &[]);
    assert_eq!(asked(&rig), [(instance(1), false)]);
    let known = &rig.state.evacuee(&token, &instance(1)).unwrap().instance;
    assert_eq!((known.last_migration, known.harmless_to), (8, 8));
}

#[test]
fn a_server_is_left_to_an_operator_after_five_failures_on_targets() {
    let mut rig = site();
    let token = planned(&mut rig, 1, vec![running(1)]);
    for migration in 1..=5 {
        rig.clock += 600_000;
        evacuate(&mut rig, token, on_host_2(migration, true));
        lists(&mut rig, 2, 2, &[]);
    }
    assert_eq!(rig.state.evacuee(&token, &instance(1)).unwrap().stays(), Some(Stay::FailedTooOften));
    assert_eq!(asked(&rig), []);
}

#[test]
fn an_evacuation_that_its_target_has_not_given_up_waits_for_the_proof_of_that_hosts_death() {
    let mut rig = site();
    let token = planned(&mut rig, 1, vec![running(1)]);
    evacuate(&mut rig, token, on_host_2(8, false));
    lists(&mut rig, 2, 2, &[9]);
    assert_eq!(asked(&rig), []);
    rig.fence(2);
    assert_eq!(asked(&rig), [(instance(1), false)]);
}

#[test]
fn servers_that_ran_are_restarted_when_their_host_is_back_and_are_down_until_they_run_or_are_dismissed() {
    let mut rig = site();
    lists(&mut rig, 1, 1, &[1, 2, 3, 4]);
    let in_state = |number, state| NovaInstance { state, ..running(number) };
    let token = rig.fence(1);
    lists(&mut rig, 1, 11, &[]);
    let instances = Outcome::Observed(vec![
        running(1),
        in_state(2, NovaState::Stopped),
        NovaInstance { has_local_disk: true, name: "vm3\u{1b}[2J".into(), ..running(3) },
        in_state(4, NovaState::OptedOut),
        in_state(5, NovaState::Stopped),
    ]);
    rig.ok(Change::EvacuationPlan { token, instances, settled: None });
    admit_host_1(&mut rig);
    for _ in 0..3 {
        rig.ok(Change::Host { host: host(1), step: HostStep::Monitor });
    }
    let restarted = rig.state.work().into_iter().filter_map(|work| match work {
        Work::Restart(work) => Some((work.restart.instance, work.rules.process_all_instances)),
        _ => None,
    });
    assert_eq!(Vec::from_iter(restarted), [1, 2, 3].map(|number| (instance(number), true)));

    lists(&mut rig, 1, 11, &[1]);
    rig.ok(Change::InstanceForget { instance: instance(2) });
    assert_eq!(problems(&rig), [r"vm3\u{1b}[2J is down since host1 failed: it has not been started since"]);
}

#[test]
fn a_host_is_not_powered_on_while_an_evacuation_from_it_is_to_be_tried_again() {
    let mut rig = site();
    let patch = SegmentPatch { power_on: Some(true), ..SegmentPatch::default() };
    rig.ok(Change::Policy(PolicyChange::Segment { segment: "cloud".parse().unwrap(), patch }));
    let token = planned(&mut rig, 1, vec![running(1)]);
    let is_due = |rig: &Rig| is_due_on(&rig.state, rig.state.host(&host(1)).unwrap(), ClusterTime(rig.clock));
    evacuate(&mut rig, token, Ending::NoHost(8));
    assert!(!is_due(&rig));
    evacuate(&mut rig, token, Ending::On(host(2)));
    assert!(is_due(&rig));
}

/// Has a host list these servers, each with an image in one pool. Ceph knows host N as 192.0.2.N.
fn lists_on_ceph(rig: &mut Rig, number: u8, boot_number: u8, servers: &[u8]) {
    let store = Store::Ceph(CephPool { pool: "vms".into(), ..CephPool::default() });
    let mut report = Rig::list(boot_number, servers);
    for (row, server) in report.instances.iter_mut().zip(servers) {
        let disk = NetworkDisk { store: store.clone(), image: format!("disk{server}"), is_written: true };
        *row.details = Some(Arc::new(GuestDetails { network_disks: Added(vec![disk]), ..GuestDetails::default() }));
    }
    let reading = StoreReading { client_address: format!("192.0.2.{number}"), ..StoreReading::identified("a".into()) };
    let storage = StorageReport { stores: [(store, reading)].into(), ..StorageReport::default() };
    *report.details = Some(Arc::new(HostDetails { storage: Added(Some(storage)), ..HostDetails::default() }));
    report.as_of = Some(LogIndex(rig.index));
    let report = rig.state.with_server_list(&host(number), &report).into_owned();
    rig.ok(Change::AgentReport { host: host(number), report });
}

#[test]
fn healthy_hosts_share_the_removal_of_a_fenced_hosts_locks_until_it_is_back() {
    let shares = |rig: &Rig| {
        [2, 3].map(|number| Vec::from_iter(rig.state.custody(&host(number), boot(number), &[]).stale_locks))
    };
    let record = |rig: &Rig| rig.state.guest_record(&host(2), instance(1)).unwrap();
    let with_servers = || {
        let mut rig = site();
        lists_on_ceph(&mut rig, 1, 1, &[1, 2]);
        rig
    };
    let mut unproven = with_servers();
    unproven.decide(1);
    assert!(shares(&unproven).concat().is_empty() && record(&unproven).conditions.dead_clients.is_empty());

    let mut rig = with_servers();
    rig.fence(1);
    assert_eq!(shares(&rig), [[instance(1)], [instance(2)]]);
    assert_eq!(record(&rig).conditions.dead_clients, ["192.0.2.1".into()].into());
    assert_eq!(record(&rig).details.as_ref().unwrap().network_disks[0].image, "disk1");

    lists_on_ceph(&mut rig, 1, 11, &[1]);
    assert!(shares(&rig).concat().is_empty() && record(&rig).conditions.dead_clients.is_empty());
}

#[test]
fn a_drained_host_is_disabled_in_nova_for_as_long_as_its_maintenance_lasts() {
    let mut rig = site();
    let asked = messages(&mut rig, step(1, ServiceStep::Migrate(instance(1))));
    assert!(asked[0].ends_with("on host1: Nova is asked to live-migrate it away"), "{asked:?}");
    assert!(matches!(rig.refused(step(1, ServiceStep::Drained)), Rejected::Conflict(_)), "it is in no maintenance");

    let duty = |rig: &Rig| errand(rig, 1).map(|work| work.duty);
    rig.ok(Change::HostMaintenance { host: host(1), reason: Some("drained".into()) });
    assert_eq!(duty(&rig), None);
    rig.ok(step(1, ServiceStep::Drained));
    assert_eq!(duty(&rig), Some(DesiredService::Drained));
    update(&mut rig, 1, Outcome::Observed(ServiceState::Disabled));
    assert_eq!(duty(&rig), None);
    rig.ok(Change::HostMaintenance { host: host(1), reason: None });
    assert_eq!(duty(&rig), Some(DesiredService::Works));
}

#[test]
fn servers_that_wait_for_nova_have_their_names_and_the_cause() {
    use crate::health::{History, Inputs, health};

    let mut rig = site();
    let token = rig.fence(1);
    rig.ok(Change::EvacuationPlan { token, instances: Outcome::Unknown(Doubt::Timeout), settled: None });
    let mut inputs = Inputs::default();
    inputs.observations.cloud.names.insert(instance(1), "web".into());
    let present = health(&rig.state, &inputs, &Default::default(), &History::default()).present;
    assert_eq!(present.outages[0].reason.text, "web waits for Nova, which does not list the servers of host1");

    rig.clock += 600_000;
    rig.ok(Change::EvacuationPlan { token, instances: Outcome::Unknown(Doubt::Ambiguous), settled: None });
    let present = health(&rig.state, &inputs, &Default::default(), &History::default()).present;
    let reason = &present.outages[0].reason;
    assert_eq!(reason.text, "web may be running: nova-compute reports from host1, whose agent is not heard");
    assert!(reason.advice.to_string().starts_with("Start the agent on host1. Do not evacuate by hand"));
}

#[test]
fn a_second_copy_is_kept_until_its_finding_is_accepted_and_the_next_one_ends_that_acceptance() {
    use crate::definitions::DefinitionReport;
    use crate::findings::FindingChange;
    use crate::time::WallMillis;

    let mut rig = site();
    let report = |rig: &mut Rig, copies: &[u8]| {
        let stopped_copies = Added(copies.iter().map(|number| instance(*number)).collect());
        let report = DefinitionReport { stopped_copies, ..DefinitionReport::default() };
        rig.ok(Change::Definitions { host: host(2), boot: boot(2), report });
    };
    let (code, subject) = (String::from("second_copy_ran"), instance(1).to_string());
    for _ in 0..2 {
        report(&mut rig, &[1]);
        report(&mut rig, &[]);
        assert_eq!(Vec::from_iter(rig.state.second_copies()), [(instance(1), &host(2))]);
        assert!(rig.state.acceptance(&code, &subject, WallMillis(0)).is_none());
        let (code, subject) = (code.clone(), subject.clone());
        rig.ok(Change::Finding(FindingChange::Accept { code, subject, reason: "checked".into(), lasts: None }));
        assert_eq!(rig.state.second_copies().count(), 0);
    }
}
