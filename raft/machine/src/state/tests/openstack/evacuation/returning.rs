//! Evacuations of a host that is heard again, or has booted again.

use super::*;

#[test]
fn rebooted_host_keeps_unmoved_servers_and_waits_for_evacuations_in_flight() {
    let mut rig = cloud(Platform::Nova);
    let token = planned(&mut rig, 1, vec![running(1), running(2)]);
    let intent = intend(&mut rig, token, 1).unwrap();
    rig.report(1, 11, &[]);
    rig.vote_all(1, Verdict::Alive { boot: boot(11) });
    assert_eq!(asked(&rig), [(instance(1), true)], "instance 2 may run there again");
    assert_eq!(intend(&mut rig, token, 2), Err(Rejected::NoAssignment(instance(2))));
    rig.clock += 60_000;
    rig.vote_all(1, Verdict::Alive { boot: boot(11) });
    let admit = || Change::HostAdmit { host: host(1), boot: boot(11) };
    assert_eq!(rig.refused(admit()), Rejected::Held(Reason::WaitsForInstances { left: 1 }));
    result(&mut rig, token, 1, intent, Outcome::Observed(Ending::On(host(2))));
    let events = rig.apply(admit()).events;
    let admitted = Event::HostAdmitted { host: host(1), boot: boot(11) };
    assert_eq!(events, [admitted, stays(2, host(1), token, Stay::HostIsBack)]);
    assert_eq!((rig.state.evacuations().count(), asked(&rig)), (0, Vec::new()));
}

#[test]
fn rebooted_host_is_surveyed_before_admission_without_being_forced_down() {
    let mut rig = cloud(Platform::Nova);
    let token = rig.fence(1);
    rig.report(1, 11, &[]);
    rig.vote_all(1, Verdict::Alive { boot: boot(11) });
    let surveys = rig.state.work();
    assert!(matches!(surveys.as_slice(), [Work::Survey(work)] if !work.takes_down), "it lives: {surveys:?}");
    let take_down = Change::EvacuationIntent { token, instance: None, life: LIFE };
    assert_eq!(rig.refused(take_down), Rejected::NoParent(token.0));
    rig.clock += 60_000;
    rig.vote_all(1, Verdict::Alive { boot: boot(11) });
    let admit = || Change::HostAdmit { host: host(1), boot: boot(11) };
    assert_eq!(rig.refused(admit()), Rejected::Held(Reason::WaitsForNova { why: Outcome::Observed(()) }));
    rig.ok(Change::EvacuationPlan { token, instances: Outcome::Observed(vec![running(1)]), settled: None });
    assert_eq!(asked(&rig), []);
    assert!(reasons(&rig, 1).contains(&Reason::InstancesStay { instances: 1, why: Stay::HostIsBack }));
    assert!(rig.apply(admit()).events.contains(&stays(1, host(1), token, Stay::HostIsBack)));
}

#[test]
fn host_that_returns_before_nova_answers_is_admitted_with_an_unknown_evacuation() {
    let mut rig = cloud(Platform::Nova);
    let token = rig.fence(1);
    rig.ok(Change::EvacuationPlan { token, instances: Outcome::Unknown(Doubt::Timeout), settled: None });
    rig.report(1, 11, &[]);
    rig.clock += 60_000;
    rig.vote_all(1, Verdict::Alive { boot: boot(11) });
    let events = rig.apply(Change::HostAdmit { host: host(1), boot: boot(11) }).events;
    assert!(events.contains(&Event::EvacuationUnknown { host: host(1), token }), "{events:?}");
}

#[test]
fn undisputed_alive_votes_hold_an_evacuation_back_however_old_they_are() {
    let mut rig = cloud(Platform::Nova);
    planned(&mut rig, 1, vec![running(1)]);
    rig.vote_all(1, Verdict::Alive { boot: boot(11) });
    assert_eq!(asked(&rig), []);
    rig.clock += 3_600_000;
    rig.vote_all(2, Verdict::Alive { boot: boot(2) });
    assert_eq!(asked(&rig), [], "nobody says it again while nobody doubts it");
}

#[test]
fn a_host_that_comes_back_and_is_found_off_again_is_evacuated() {
    let mut rig = cloud(Platform::Nova);
    planned(&mut rig, 1, vec![running(1)]);
    rig.report(1, 11, &[]);
    rig.vote_all(1, Verdict::Alive { boot: boot(11) });
    assert_eq!(asked(&rig), []);
    rig.vote_all(1, Verdict::Unreachable);
    assert_eq!(asked(&rig), [], "it may live");
    let nobody_can_tell = Reason::NobodyCanTell { host: host(1) };
    assert!(reasons(&rig, 1).contains(&nobody_can_tell));
    rig.vote_all(1, Verdict::PoweredOff);
    assert_eq!(asked(&rig), [(instance(1), false)]);
    assert!(!reasons(&rig, 1).contains(&nobody_can_tell), "it is off");
    rig.report(1, 12, &[]);
    assert_eq!(asked(&rig), [], "it boots once more");
}

#[test]
fn single_alive_vote_against_an_off_majority_holds_an_evacuation_for_30_seconds() {
    let mut rig = cloud(Platform::Nova);
    planned(&mut rig, 1, vec![running(1)]);
    rig.report(1, 11, &[]);
    for (controller, verdict) in
        [(1, Verdict::PoweredOff), (2, Verdict::PoweredOff), (3, Verdict::Alive { boot: boot(11) })]
    {
        rig.vote(controller, 1, verdict);
    }
    for (later, moves) in [(0, vec![]), (30_000, vec![]), (1, vec![(instance(1), false)])] {
        rig.clock += later;
        rig.ok(Change::SettingsSet { settings: Settings::default() });
        assert_eq!(asked(&rig), moves, "{later} ms later");
    }
}

#[test]
fn admission_waits_until_an_unanswered_force_down_can_no_longer_arrive() {
    let mut rig = cloud(Platform::Nova);
    let token = rig.fence(1);
    rig.clock += 100_000;
    rig.ok(Change::EvacuationIntent { token, instance: None, life: LIFE });
    rig.ok(Change::EvacuationPlan { token, instances: Outcome::Unknown(Doubt::Timeout), settled: None });
    rig.ok(Change::EvacuationPlan { token, instances: Outcome::Observed(vec![]), settled: None });
    rig.report(1, 11, &[]);
    rig.clock += QUIET - 1;
    rig.vote_all(1, Verdict::Alive { boot: boot(11) });
    let admit = || Change::HostAdmit { host: host(1), boot: boot(11) };
    assert_eq!(rig.refused(admit()), Rejected::Held(Reason::WaitsForPermits));
    rig.clock += 1;
    rig.ok(admit());
}
