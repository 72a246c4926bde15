//! Recovery methods: where instances go, and what becomes of reserved hosts.

use crate::command::{Change, Destination, Parking, Verdict};
use crate::id::HostId;
use crate::openstack::evacuation::{Ending, NovaInstance, NovaState, Stay};
use crate::openstack::rules::Rules;
use crate::openstack::service::{DesiredService, ServiceState, ServiceStep};
use crate::outcome::{InstanceState, Outcome, Refusal};
use crate::policy::{View, decide};
use crate::reason::Reason;
use crate::reply::Rejected;
use crate::segment::Platform;
use crate::segment::RecoveryMethod::{self, Auto, AutoPriority, ReservedHost, RhPriority};
use crate::state::tests::openstack::compute_service::{
    DISABLED, ENABLED, NOTHING, errand, messages, readmit, report, rule, step, update,
};
use crate::state::tests::openstack::evacuation::{asked, cloud, enrol, intend, planned, running};
use crate::state::tests::rig::{Rig, boot, host, instance};
use crate::time::Millis;
use crate::token::Token;
use crate::work::Work;

/// Hosts 1 and 2 are ordinary, 3 and 4 reserved.
fn site(mut rig: Rig, method: RecoveryMethod) -> Rig {
    let segment = rig.state.segment_of(&host(1)).unwrap().id.clone();
    rig.join(4);
    enrol(&mut rig, 4, segment.as_str()).unwrap();
    rig.report(4, 4, &[]);
    rig.vote_all(4, Verdict::Alive { boot: boot(4) });
    rig.ok(Change::HostAdmit { host: host(4), boot: boot(4) });
    rig.ok(Change::SegmentRecovery { segment, method: Some(method), rules: None });
    for number in [3, 4] {
        assert_eq!(messages(&mut rig, step(number, ServiceStep::Reserve)), [format!("host host{number} is reserved")]);
        if errand(&rig, number).is_some() {
            update(&mut rig, number, DISABLED);
        }
    }
    rig
}

/// Returns what the leader would propose, except for settling the notification of the fence.
fn decided(rig: &Rig) -> Vec<Change> {
    let mut view = View::default();
    for row in rig.state.hosts() {
        row.up_boot().into_iter().for_each(|boot| {
            view.heard(&row.id, boot, Millis(0), Millis(2500));
        });
    }
    let mut changes = decide(&rig.state, &view, Millis(0)).changes;
    changes.retain(|change| !matches!(change, Change::NotificationSettle { .. }));
    changes
}

/// Commits what a leader decides.
fn lead(rig: &mut Rig) -> Vec<String> {
    decided(rig).into_iter().flat_map(|change| messages(rig, change)).collect()
}

fn stands_in(number: u8, dead: u8) -> String {
    format!("host host{number} leaves the reserve and stands in for host{dead}")
}

/// Has Nova try once for an instance, and returns where to.
fn attempt(rig: &mut Rig, token: Token, number: u8, ending: Ending) -> Option<HostId> {
    lead(rig);
    for reserved in [3, 4] {
        if errand(rig, reserved).is_some() {
            update(rig, reserved, ENABLED);
        }
    }
    let (intent, instance) = (intend(rig, token, number).unwrap(), instance(number));
    let to = rig.state.evacuee(&token, &instance).unwrap().route.to.clone();
    rig.ok(Change::EvacuationResult { token, instance, intent, outcome: Outcome::Observed(ending), is_settled: true });
    to
}

#[test]
fn each_method_tries_its_nova_targets_in_order_and_parks_after_the_last() {
    let table = [
        (Auto, vec![None]),
        (ReservedHost, vec![Some(3), Some(4)]),
        (AutoPriority, vec![None, Some(3), Some(4)]),
        (RhPriority, vec![Some(3), Some(4), None]),
    ];
    for (method, ways) in table {
        let mut rig = site(cloud(Platform::Nova), method);
        let token = planned(&mut rig, 1, vec![running(1)]);
        for stays in [None, Some(Stay::NoHost)] {
            for way in &ways {
                assert_eq!(rig.state.evacuee(&token, &instance(1)).unwrap().stays(), stays, "{method}");
                assert_eq!(attempt(&mut rig, token, 1, Ending::NoHost(7)), way.map(host), "{method}");
            }
        }
        assert_eq!(rig.state.evacuee(&token, &instance(1)).unwrap().failures, 2, "one for each round");
    }
}

#[test]
fn no_other_target_is_tried_for_a_server_that_may_run_or_would_start_unasked() {
    for (state, ending) in [(NovaState::Running, Ending::Unclear), (NovaState::Stopped, Ending::NoHost(7))] {
        let mut rig = site(cloud(Platform::Nova), RhPriority);
        let token = planned(&mut rig, 1, vec![NovaInstance { state, ..running(1) }]);
        attempt(&mut rig, token, 1, ending);
        assert_eq!((decided(&rig), orders(&rig)), (Vec::new(), Vec::new()));
    }
}

/// Returns the work that changes something in Nova. A watch only reads.
fn orders(rig: &Rig) -> Vec<Work> {
    rig.state.work().into_iter().filter(|work| !matches!(work, Work::Watch(_))).collect()
}

#[test]
fn next_target_waits_for_a_call_whose_answer_was_lost() {
    let mut rig = site(cloud(Platform::Nova), AutoPriority);
    let token = planned(&mut rig, 1, vec![running(1)]);
    let (intent, outcome) = (intend(&mut rig, token, 1).unwrap(), Outcome::Observed(Ending::Failed(7)));
    assert_eq!(decided(&rig), []);
    rig.ok(Change::EvacuationResult { token, instance: instance(1), intent, outcome, is_settled: false });
    assert_eq!(lead(&mut rig), [stands_in(3, 1)]);
    update(&mut rig, 3, ENABLED);
    assert_eq!(intend(&mut rig, token, 1), Err(Rejected::Held(Reason::WaitsForPermits)));
}

#[test]
fn reserved_host_gets_servers_only_once_enabled_and_is_skipped_if_that_fails() {
    let mut rig = site(cloud(Platform::Nova), ReservedHost);
    let token = planned(&mut rig, 1, vec![running(1), running(2)]);
    assert_eq!(intend(&mut rig, token, 1), Err(Rejected::NoAssignment(instance(1))));
    assert_eq!(lead(&mut rig), [stands_in(3, 1)]);
    assert_eq!(messages(&mut rig, step(1, ServiceStep::Replace)), NOTHING, "an earlier leader proposed it too");
    assert_eq!(errand(&rig, 3).unwrap().duty, DesiredService::StandsIn { aggregates_of: None });
    for _ in 0..3 {
        assert_eq!((decided(&rig), asked(&rig)), (Vec::new(), Vec::new()));
        update(&mut rig, 3, Outcome::Observed(ServiceState::DisabledByOthers));
    }
    assert_eq!(lead(&mut rig), [stands_in(4, 1)]);
    rig.ok(rule(Rules { add_reserved_host_to_aggregate: true, ..Rules::default() }));
    assert_eq!(errand(&rig, 4).unwrap().duty, DesiredService::StandsIn { aggregates_of: Some(host(1)) });
    update(&mut rig, 4, ENABLED);
    assert_eq!(asked(&rig).len(), 2);
}

#[test]
fn two_dead_hosts_get_a_reserved_host_each_before_they_share() {
    let mut rig = site(cloud(Platform::Nova), ReservedHost);
    planned(&mut rig, 1, vec![running(1)]);
    let token = planned(&mut rig, 2, vec![running(2)]);
    assert_eq!(lead(&mut rig), [stands_in(3, 1), stands_in(4, 2)]);
    assert_eq!([7, 8].map(|at| attempt(&mut rig, token, 2, Ending::NoHost(at))), [Some(host(4)), Some(host(3))]);
}

#[test]
fn without_a_reserved_host_at_hand_guests_are_parked_until_there_is_one() {
    let mut rig = site(cloud(Platform::Nova), ReservedHost);
    rig.ok(rule(Rules { disable_stopped_compute: true, ..Rules::default() }));
    rig.ok(step(2, ServiceStep::Reserve));
    enrol(&mut rig, 2, "default").unwrap();
    rig.ok(Change::HostMaintenance { host: host(3), reason: Some("fans".into()) });
    report(&mut rig, 4, "nova-compute", "STOPPED");
    let token = planned(&mut rig, 1, vec![running(1), NovaInstance { state: NovaState::Moving, ..running(2) }]);
    let stays = format!("instance {} stays on host1, token {token}: {}", instance(1), Stay::NoReservedHost);
    assert_eq!(lead(&mut rig), [stays, format!("recovery of host1 finished, token {token}: 0 started, 2 parked")]);
    assert_eq!((decided(&rig), asked(&rig)), (Vec::new(), Vec::new()));
    assert_eq!(messages(&mut rig, step(4, ServiceStep::Reserve)), NOTHING);
    assert_eq!(lead(&mut rig), [stands_in(4, 1)]);
    update(&mut rig, 4, ENABLED);
    assert!(matches!(orders(&rig).as_slice(), [Work::Evacuate(work)] if work.is_retry), "its host may be on by now");
}

#[test]
fn no_reserved_host_replaces_a_host_that_has_rebooted() {
    let mut rig = site(cloud(Platform::Nova), ReservedHost);
    planned(&mut rig, 1, vec![running(1)]);
    rig.report(1, 11, &[]);
    assert_eq!(messages(&mut rig, step(1, ServiceStep::Replace)), NOTHING);
}

#[test]
fn the_reserve_is_given_back_when_the_dead_host_returns_or_leaves() {
    let after = |ending| {
        let mut rig = site(cloud(Platform::Nova), ReservedHost);
        let token = planned(&mut rig, 1, vec![running(1)]);
        attempt(&mut rig, token, 1, Ending::NoHost(7));
        attempt(&mut rig, token, 1, ending);
        rig
    };
    let swapped = ["host host3 is reserved", "host host4 is not reserved", "host host1 is reserved"];
    assert_eq!(readmit(&mut after(Ending::On(host(4))), 11), swapped);
    assert_eq!(readmit(&mut after(Ending::Unclear), 11), swapped, "it may be there");
    assert_eq!(readmit(&mut after(Ending::NoHost(8)), 11), ["host host3 is reserved", "host host4 is reserved"]);
    assert_eq!(messages(&mut after(Ending::On(host(4))), Change::HostRelease { host: host(1) })[1..], swapped[..2]);
}

/// Host 1 of libvirt is fenced with instances of these sizes. Hosts 2 and 3 have 960 MiB free, host 4 has 1024.
fn fenced(method: RecoveryMethod, sizes: &[u64]) -> Rig {
    let mut rig = site(Rig::green().upgraded(), method);
    let mut report = Rig::list(1, &[1, 11, 12, 13][..sizes.len()]);
    report.instances.iter_mut().zip(sizes).for_each(|(row, size)| row.memory_mib = *size);
    rig.ok(Change::AgentReport { host: host(1), report });
    rig.fence(1);
    rig
}

fn places(rig: &Rig) -> Vec<Destination> {
    let Some(Change::RecoveryPlan { moves, .. }) = decided(rig).pop() else { panic!("nothing is planned") };
    moves.into_iter().map(|step| step.to).collect()
}

#[test]
fn each_method_places_guests_of_libvirt_and_fills_one_reserved_host_before_the_next() {
    let table =
        [(Auto, [2, 2, 0, 0]), (ReservedHost, [4, 4, 3, 0]), (AutoPriority, [3, 3, 2, 4]), (RhPriority, [2, 2, 4, 3])];
    let place = |number| match number {
        0 => Destination::Parked(Parking::NoRoom),
        _ => Destination::Host { host: host(number), boot: boot(number) },
    };
    for (method, hosts) in table {
        assert_eq!(places(&fenced(method, &[400, 400, 900, 900])), hosts.map(place), "{method}");
    }
}

#[test]
fn returning_libvirt_host_becomes_the_reserve_in_place_of_its_replacement() {
    let mut rig = fenced(ReservedHost, &[64]);
    assert_eq!(lead(&mut rig)[1..], [stands_in(4, 1)]);
    let Some(Work::Start(start)) = rig.state.work().pop() else { panic!("it is to be started") };
    let outcome = Outcome::Observed(InstanceState::Running);
    rig.ok(Change::RecoveryResult {
        instance: start.instance,
        token: start.token,
        outcome,
        reason: Default::default(),
    });
    assert_eq!(readmit(&mut rig, 11), ["host host4 is not reserved", "host host1 is reserved"]);
    assert!(rig.state.hosts().all(|host| host.service.errand.is_none()), "there is no Nova to tell");
}

#[test]
fn returning_libvirt_host_takes_back_guests_that_found_no_reserved_host() {
    let mut rig = fenced(ReservedHost, &[64]);
    for number in [3, 4] {
        rig.ok(step(number, ServiceStep::Unreserve));
    }
    assert_eq!(places(&rig), [Destination::Parked(Parking::NoHost)]);
    lead(&mut rig);
    assert_eq!(readmit(&mut rig, 11), NOTHING);
    assert_eq!(places(&rig), [Destination::Host { host: host(1), boot: boot(11) }]);
    rig.ok(step(1, ServiceStep::Reserve));
    assert_eq!(lead(&mut rig)[1..], ["host host1 is not reserved"]);
}

#[test]
fn evacuation_counts_as_a_retry_after_waiting_30_seconds_for_a_reserved_host() {
    for (waited, listens) in [(30_000, false), (30_001, true)] {
        let mut rig = site(cloud(Platform::Nova), ReservedHost);
        rig.clock += 1000;
        planned(&mut rig, 1, vec![running(1)]);
        lead(&mut rig);
        rig.clock += waited;
        update(&mut rig, 3, ENABLED);
        assert!(matches!(rig.state.work().as_slice(), [Work::Evacuate(work)] if work.is_retry == listens), "{waited}");
    }
}

#[test]
fn a_host_of_libvirt_that_stood_in_and_started_nothing_is_reserved_again() {
    let mut rig = fenced(ReservedHost, &[64]);
    lead(&mut rig);
    let Some(Work::Start(start)) = rig.state.work().pop() else { panic!("it is to be started") };
    let outcome = Outcome::Refused(Refusal::Hypervisor);
    rig.ok(Change::RecoveryResult {
        instance: start.instance,
        token: start.token,
        outcome,
        reason: Default::default(),
    });
    rig.clock += 60_000;
    for number in [3, 4] {
        rig.ok(Change::HostMaintenance { host: host(number), reason: Some("why".into()) });
    }
    lead(&mut rig);
    assert_eq!(readmit(&mut rig, 11), ["host host4 is reserved"]);
}

#[test]
fn no_reserved_host_is_requested_until_the_servers_tags_are_read() {
    for has_reserve in [true, false] {
        let mut rig = site(cloud(Platform::Nova), ReservedHost);
        if !has_reserve {
            [3, 4].into_iter().for_each(|number| drop(messages(&mut rig, step(number, ServiceStep::Unreserve))));
        }
        let token = planned(&mut rig, 1, vec![NovaInstance { tags_unread: true, ..running(1) }]);
        assert_eq!(decided(&rig), []);
        rig.ok(Change::EvacuationTags { token, instance: instance(1), takes_part: Outcome::Observed(true) });
        assert_eq!(decided(&rig), [step(1, ServiceStep::Replace)]);
    }
}
