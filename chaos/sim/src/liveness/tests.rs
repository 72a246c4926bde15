use quorumfence_drivers::lab::Versions;
use quorumfence_machine::{
    ControllerId, Destination, Driver, Finding, GuestAction, GuestEvent, LogIndex, NoticeKind, Outcome, Parking,
    Segment, Settings, Verdict,
};

use super::*;
use crate::invariants::sample::{
    EntryCopy, Scenario, admitted, armed, assert_holds, assert_violation, decided, fenced, granted, host, instance,
    lost, needs_human, off_proof, parked, planned, rebooted, registered, runs, token,
};
use crate::observation::{Cause, GuestChange};

/// Hosts a, b and c are up and armed, and instance 1 runs on a.
fn before() -> Scenario {
    let hosts = vec![admitted("a", 1), admitted("b", 1), admitted("c", 1), armed()];
    Scenario::new().entry(1, hosts).entry(2, vec![registered(1, "a")]).started(1, "a", None)
}

fn the_end(scenario: Scenario) -> Scenario {
    scenario.at(20_000).seen(Seen::Healed).at(60_000).seen(Seen::Closed)
}

/// Host a is fenced under token 10.
fn fenced_a() -> Scenario {
    before()
        .entry(9, vec![lost("a")])
        .entry(10, vec![decided("a", 10)])
        .power_off("a", Cause::Bmc)
        .entry(11, vec![fenced("a", 10, off_proof())])
}

fn enrolled(name: &str, levels: Vec<Vec<Driver>>) -> Event {
    Event::HostEnrolled { host: host(name), levels }
}

#[test]
fn a_lost_host_that_nobody_fences_is_a_breach() {
    let scenario = before().entry(9, vec![lost("a")]);
    assert_violation::<Fenced>(&the_end(scenario.clone()), "a is lost, and its fence was never decided");
    assert_violation::<Fenced>(&the_end(before().entry(9, vec![rebooted("a", 2)])), "its fence was never decided");
    let unproven = scenario.clone().entry(10, vec![decided("a", 10)]);
    assert_violation::<Fenced>(&the_end(unproven.clone()), "a is neither fenced under token #10 nor is a person asked");
    let asked = unproven.entry(11, vec![needs_human("a", 10)]);
    let enrolled_again = asked.clone().entry(12, vec![enrolled("a", vec![vec![Driver::Ipmi]])]);
    assert_violation::<Fenced>(&the_end(enrolled_again), "nor is a person asked");

    assert_holds::<Fenced>(&the_end(asked));
    assert_holds::<Fenced>(&the_end(fenced_a()));
    assert_holds::<Fenced>(&the_end(fenced_a().entry(12, vec![admitted("a", 2)])));
    assert_holds::<Fenced>(&the_end(scenario.entry(10, vec![Event::HostRegained { host: host("a") }])));
}

#[test]
fn a_host_that_loses_its_power_is_noticed() {
    let long_ago = |scenario: Scenario| scenario.at(150_000).seen(Seen::Closed);
    let off = before().at(20_000).seen(Seen::Healed).at(30_000).power_off("a", Cause::Outside);
    assert_violation::<Fenced>(&long_ago(off.clone()), "a is off for long, and nobody has noticed");
    assert_holds::<Fenced>(&off.clone().at(149_999).seen(Seen::Closed));
    assert_holds::<Fenced>(&long_ago(off.clone().at(60_000).power_on("a", 2)));
    let by_a_person = off.clone().entry(9, vec![Event::Disarmed { reason: "drill".into() }]);
    assert_holds::<Fenced>(&long_ago(by_a_person));
    let running =
        |scenario: Scenario| scenario.seen(Seen::Running { controller: ControllerId(1), applied: LogIndex(2) });
    let never_seen = running(before().at(20_000).seen(Seen::Healed).at(21_000)).at(30_000);
    assert_holds::<Fenced>(&long_ago(never_seen.power_off("a", Cause::Outside)));
}

#[test]
fn a_report_about_a_host_that_is_well_is_settled() {
    let end = |scenario: Scenario, at| scenario.at(20_000).seen(Seen::Healed).at(at).seen(Seen::Closed);
    let reported = before().entry(5, vec![Event::HostReported { host: host("b"), kind: NoticeKind::HostStopped }]);
    assert_violation::<Recovered>(&end(reported.clone(), 140_000), "b is well for long, and notification #5 about it");
    assert_holds::<Recovered>(&end(reported.clone(), 139_999));
    let settled =
        Event::NotificationSettled { host: host("b"), notification: LogIndex(5), finding: Finding::HostLives };
    assert_holds::<Recovered>(&end(reported.clone().entry(6, vec![settled]), 140_000));
    assert_holds::<Recovered>(&end(reported.clone().entry(6, vec![lost("b")]), 140_000));
    assert_holds::<Recovered>(&end(reported.power_off("b", Cause::Outside), 140_000));
}

#[test]
fn a_host_that_comes_back_is_admitted() {
    let back = fenced_a().power_on("a", 2).at(20_000).seen(Seen::Healed);
    let end = |scenario: Scenario| scenario.at(140_000).seen(Seen::Closed);
    assert_violation::<Fenced>(&end(back.clone()), "a is back for long, and was not admitted");
    assert_holds::<Fenced>(&back.clone().at(139_999).seen(Seen::Closed));
    assert_holds::<Fenced>(&end(back.clone().entry(12, vec![admitted("a", 2)])));
    assert_holds::<Fenced>(&end(back.power_off("a", Cause::Outside)));
    assert_holds::<Fenced>(&end(fenced_a().at(20_000).seen(Seen::Healed)));
}

#[test]
fn a_lost_host_that_a_brake_holds_waits_for_a_person() {
    let reason = || "drill".to_string();
    let brakes = [
        Event::Disarmed { reason: reason() },
        Event::MaintenanceStarted { host: host("a"), reason: reason() },
        enrolled("a", Vec::new()),
    ];
    for brake in brakes {
        assert_holds::<Fenced>(&the_end(before().entry(9, vec![lost("a"), brake])));
    }
    assert_holds::<Fenced>(&the_end(before().entry(9, vec![lost("a"), lost("b")])));
    let maintenance_of_another = Event::MaintenanceStarted { host: host("b"), reason: reason() };
    let scenario = before().entry(3, vec![admitted("d", 1), admitted("e", 1)]);
    let scenario = scenario.entry(9, vec![lost("a"), maintenance_of_another]);
    assert_violation::<Fenced>(&the_end(scenario), "its fence was never decided");
}

#[test]
fn the_storm_brake_holds_a_fence_only_when_it_had_to_close() {
    let settings = Settings { storm_fences_max: 1, storm_window: Millis(100_000), ..Settings::default() };
    let up = ["a", "b", "c", "d", "e"].map(|name| admitted(name, 1)).into_iter().chain([armed()]).collect();
    let scenario = Scenario::opened(settings, Segment::default()).entry(1, up).at(1000).entry(2, vec![lost("b")]);
    let one = scenario.entry(3, vec![decided("b", 3), fenced("b", 3, off_proof())]);
    let closed =
        |scenario: Scenario, at| scenario.at(at).entry(4, vec![lost("a"), Event::StormBrakeClosed { host: host("a") }]);
    assert_holds::<Fenced>(&the_end(closed(one.clone(), 110_900)));
    assert_violation::<Fenced>(&closed(one.clone(), 111_000), "the storm brake closes at a, and only 0 of 1 fences");
    let opened = one.at(2000).entry(4, vec![armed()]).entry(5, vec![lost("a")]);
    let closed_again = opened.entry(6, vec![Event::StormBrakeClosed { host: host("a") }]);
    assert_violation::<Fenced>(&closed_again, "the storm brake closes at a");
}

#[test]
fn an_instance_that_runs_nowhere_is_a_breach() {
    let why = "runs nowhere in the end and is not parked";
    assert_violation::<Recovered>(&the_end(fenced_a()), why);
    let ordered = fenced_a().entry(12, vec![planned(1, "a", "b", 12)]);
    assert_violation::<Recovered>(&the_end(ordered.clone()), "the log gives it to b");
    let stopped = ordered.clone().started(1, "b", Some(12)).entry(13, vec![runs(1, "b", 12)]).ended(1, "b");
    assert_violation::<Recovered>(&the_end(stopped), why);
    assert_violation::<Recovered>(
        &the_end(fenced_a().entry(12, vec![parked(1, "a", 12), planned(1, "a", "b", 12)])),
        why,
    );

    assert_holds::<Recovered>(&the_end(before()));
    assert_holds::<Recovered>(&the_end(before().entry(3, vec![registered(2, "b")])));
    assert_holds::<Recovered>(&the_end(ordered.started(1, "b", Some(12))));
    assert_holds::<Recovered>(&the_end(fenced_a().entry(12, vec![parked(1, "a", 12)])));
}

#[test]
fn what_other_hands_ended_need_not_return() {
    let named = |name: &str| {
        let row = Event::InstanceRegistered { instance: instance(1), name: name.into(), host: host("a") };
        Scenario::new().entry(1, vec![admitted("a", 1), armed()]).entry(2, vec![row]).started(1, "a", None)
    };
    let end = |scenario: Scenario| scenario.at(9000).seen(Seen::Fault { what: "instance vm1 end".into() });
    assert_holds::<Recovered>(&the_end(end(named("vm1")).ended(1, "a")));
    let why = "runs nowhere in the end";
    assert_violation::<Recovered>(&the_end(end(named("vm2")).ended(1, "a")), why);
    assert_violation::<Recovered>(&the_end(end(named("vm1")).at(9001).ended(1, "a")), why);
    let again = end(named("vm1")).ended(1, "a").started(1, "a", None);
    assert_violation::<Recovered>(&the_end(again.at(10_000).ended(1, "a")), why);
}

#[test]
fn what_was_moved_to_a_host_that_died_before_the_log_knew_need_not_return() {
    let fence_b = |scenario: Scenario| {
        let scenario = scenario.at(15_000).power_off("b", Cause::Outside).entry(20, vec![lost("b")]);
        the_end(scenario.entry(21, vec![decided("b", 21)]).entry(22, vec![fenced("b", 21, off_proof())]))
    };
    let moved = before().at(9000).ended(1, "a").started(1, "b", None);
    assert_holds::<Recovered>(&fence_b(moved.clone()));
    let known = Event::InstanceMoved { instance: instance(1), from: host("a"), to: host("b") };
    let why = "runs nowhere in the end and is not parked; the log gives it to b";
    assert_violation::<Recovered>(&fence_b(moved.clone().entry(12, vec![known])), why);
    let stray = || Event::InstanceStray { instance: instance(1), host: host("b"), owner: host("a") };
    let gives_a = "runs nowhere in the end and is not parked; the log gives it to a";
    assert_violation::<Recovered>(&fence_b(moved.clone().entry(12, vec![stray()])), gives_a);
    let old_is_lost = before().entry(8, vec![lost("a")]).at(9000).ended(1, "a").started(1, "b", None);
    let regained = Event::HostRegained { host: host("a") };
    assert_violation::<Recovered>(&fence_b(old_is_lost.entry(12, vec![stray()]).entry(13, vec![regained])), gives_a);
    let quarantined = before().power_off("b", Cause::Outside).power_on("b", 2).at(9000);
    let in_quarantine = quarantined.clone().ended(1, "a").started(1, "b", None);
    assert_holds::<Recovered>(&fence_b(in_quarantine.entry(12, vec![stray()])));
    let asks = |scenario: Scenario, how: &str| scenario.seen(Seen::Fault { what: format!("instance vm-1 {how} b") });
    let arrives = |scenario: Scenario| fence_b(scenario.at(9000).ended(1, "a").started(1, "b", None));
    assert_violation::<Recovered>(&arrives(asks(before(), "move")), gives_a);
    assert_holds::<Recovered>(&arrives(asks(before(), "migrate")));
    assert_holds::<Recovered>(&arrives(asks(asks(before(), "move"), "migrate")));
    assert_holds::<Recovered>(&arrives(before().seen(Seen::Fault { what: "instance vm-1 move c".into() })));
    assert_holds::<Recovered>(&arrives(asks(quarantined, "move")));
    let by_c = before().seen(Seen::Fault { what: "instance vm-1 move c".into() }).ended(1, "a").started(1, "c", None);
    let goes_on = |scenario: Scenario| fence_b(asks(scenario, "move").at(9000).ended(1, "c").started(1, "b", None));
    assert_holds::<Recovered>(&goes_on(by_c.clone()));
    let at_c = Event::InstanceStray { instance: instance(1), host: host("c"), owner: host("a") };
    assert_violation::<Recovered>(&goes_on(by_c.entry(12, vec![at_c])), gives_a);
    let back = moved.ended(1, "b").started(1, "a", None).at(12_000).ended(1, "a");
    assert_violation::<Recovered>(&fence_b(back), "runs nowhere in the end and is not parked; the log gives it to a");
}

#[test]
fn a_start_by_hand_undoes_a_stop_only_once_that_is_carried_out() {
    let changed = |what| vec![Event::InstanceChanged { instance: instance(1), host: host("a"), what }];
    let runs_again_and_dies = |scenario: Scenario| {
        let scenario = scenario.started(1, "a", None).power_off("a", Cause::Outside).entry(20, vec![lost("a")]);
        the_end(scenario.entry(21, vec![decided("a", 21)]).entry(22, vec![fenced("a", 21, off_proof())]))
    };
    let asked = before().entry(5, changed(GuestEvent::Requested(GuestAction::Shutdown))).ended(1, "a");
    assert_holds::<Recovered>(&runs_again_and_dies(asked.clone()));
    let done = asked.entry(6, changed(GuestEvent::Done(GuestAction::Shutdown)));
    assert_violation::<Recovered>(&runs_again_and_dies(done), "runs nowhere in the end and is not parked");
}

#[test]
fn an_instance_that_runs_twice_in_the_end_is_a_breach() {
    assert_violation::<Recovered>(&the_end(before().started(1, "b", None)), "runs on a and b in the end");
    let moved = Event::InstanceMoved { instance: instance(1), from: host("a"), to: host("b") };
    assert_holds::<Recovered>(&the_end(before().ended(1, "a").started(1, "b", None).entry(3, vec![moved])));
}

#[test]
fn nothing_is_promised_about_instances_of_a_host_that_is_not_proven_dead() {
    let dark = before().power_off("a", Cause::Outside);
    assert_holds::<Recovered>(&the_end(dark.clone()));
    assert_holds::<Recovered>(&the_end(dark.clone().power_on("a", 2).entry(9, vec![rebooted("a", 2)])));
    assert_holds::<Recovered>(&the_end(dark.entry(9, vec![decided("a", 9)]).entry(10, vec![needs_human("a", 9)])));
    let target = fenced_a().entry(12, vec![planned(1, "a", "b", 12)]).power_off("b", Cause::Outside);
    assert_holds::<Recovered>(&the_end(target));
    let back = before().power_off("a", Cause::Outside).power_on("a", 2);
    assert_violation::<Recovered>(&the_end(back), "runs nowhere in the end");
}

#[test]
fn noise_in_the_last_seconds_is_a_breach() {
    let healed = before().at(20_000).seen(Seen::Healed);
    let vote = Event::VoteCast { controller: ControllerId(1), host: host("a"), verdict: Verdict::Unreachable };
    let check = |noise: fn(Scenario) -> Scenario, why: &str| {
        assert_violation::<Quiet>(&noise(healed.clone().at(50_001)).at(60_000).seen(Seen::Closed), why);
        assert_holds::<Quiet>(&noise(healed.clone().at(50_000)).at(60_000).seen(Seen::Closed));
    };
    check(|scenario| scenario.sent(1, "a"), "controller-1 sends off to the BMC of a");
    check(|scenario| scenario.started(2, "b", None), "runs on b");
    check(|scenario| scenario.power_off("a", Cause::Bmc), "a goes off, by its BMC");
    let voted = healed.clone().at(55_000).entry(9, vec![vote]);
    assert_violation::<Quiet>(
        &voted.at(60_000).seen(Seen::Closed),
        "5.000 s before the end it is not quiet: #9 is committed",
    );
}

#[test]
fn silence_and_catching_up_are_no_noise() {
    let late = before().entry(9, vec![lost("a")]).at(20_000).seen(Seen::Healed).at(55_000).entry(10, vec![]);
    let caught_up = late.applied(EntryCopy { by: 2, index: 9, content: 9 }, vec![lost("a")]);
    let outside = caught_up.power_off("b", Cause::Outside).ended(1, "a");
    assert_holds::<Quiet>(&outside.at(60_000).seen(Seen::Closed));
    let before_healing = before().at(55_000).sent(1, "a").at(56_000).seen(Seen::Healed);
    assert_holds::<Quiet>(&before_healing.at(60_000).seen(Seen::Closed));
}

#[test]
fn what_is_proposed_again_and_again_is_not_quiet() {
    let healed = before().at(20_000).seen(Seen::Healed);
    let one = healed.clone().at(52_000).entry(20, Vec::new());
    assert_holds::<Quiet>(&one.clone().at(60_000).seen(Seen::Closed));
    let two = one.at(57_000).entry(21, Vec::new());
    assert_violation::<Quiet>(
        &two.at(60_000).seen(Seen::Closed),
        "entries that change nothing are committed to the end: #20, #21",
    );
    let before_that = healed.at(42_000).entry(20, Vec::new()).at(47_000).entry(21, Vec::new());
    assert_holds::<Quiet>(&before_that.at(60_000).seen(Seen::Closed));
}

#[test]
fn a_copy_of_newer_state_is_no_repetition() {
    let newer = GuestChange::Recorded(Versions { disks: 0, state: 2 });
    let healed = before().at(20_000).seen(Seen::Healed).at(52_000);
    let copied = healed.changed(1, "a", newer).entry(20, Vec::new()).changed(2, "a", newer).entry(21, Vec::new());
    assert_holds::<Quiet>(&copied.clone().at(60_000).seen(Seen::Closed));
    let again = copied.at(55_000).entry(22, Vec::new()).entry(23, Vec::new());
    assert_violation::<Quiet>(&again.at(60_000).seen(Seen::Closed), "committed to the end: #22, #23");
}

#[test]
fn the_reports_of_a_late_start_are_no_repetition() {
    let started = before().at(20_000).seen(Seen::Healed).at(49_500).started(1, "b", None);
    let reported = started.at(50_500).entry(20, Vec::new()).at(51_500).entry(21, Vec::new());
    assert_holds::<Quiet>(&reported.clone().at(60_000).seen(Seen::Closed));
    let again = reported.at(53_000).entry(22, Vec::new()).at(57_000).entry(23, Vec::new());
    assert_violation::<Quiet>(&again.at(60_000).seen(Seen::Closed), "committed to the end: #22, #23");
}

#[test]
fn a_fence_that_waits_for_a_person_may_try_again() {
    let why = Outcome::Observed(());
    let failed = Event::FenceAttemptFailed { host: host("a"), token: token(10), level: 0, why };
    let retry = |scenario: Scenario| {
        let scenario = scenario.at(20_000).seen(Seen::Healed).at(55_000).entry(12, vec![granted("a", 10, 1)]);
        scenario.sent(1, "a").entry(13, vec![failed.clone()]).at(60_000).seen(Seen::Closed)
    };
    let open = before().entry(10, vec![decided("a", 10)]);
    assert_violation::<Quiet>(&retry(open.clone()), "level 1 did not prove a off");
    assert_holds::<Quiet>(&retry(open.entry(11, vec![needs_human("a", 10)])));
}

#[test]
fn a_run_that_never_healed_owes_nothing() {
    let scenario = before().entry(9, vec![lost("a")]).power_off("a", Cause::Bmc).started(1, "b", None).sent(1, "a");
    let scenario = scenario.ended(1, "b").seen(Seen::Closed);
    for mut judge in promises(Fenced::default()) {
        assert_eq!(scenario.observations.iter().try_for_each(|seen| judge.see(seen)), Ok(()));
        assert_eq!(judge.judged(), 0);
    }
}

#[test]
fn a_person_is_no_excuse_for_a_fence_that_would_work() {
    let asked = before().entry(9, vec![lost("a")]).entry(10, vec![decided("a", 10)]);
    let asked = asked.entry(11, vec![needs_human("a", 10)]);
    let end = |scenario: Scenario| scenario.at(20_000).seen(Seen::Healed).at(140_000).seen(Seen::Closed);
    assert_violation::<Fenced>(&end(asked.clone()), "a waits for a person under token #10, and its devices work");
    let failed = |why| vec![Event::FenceAttemptFailed { host: host("a"), token: token(10), level: 0, why }];
    let ended = asked.clone().entry(12, failed(Outcome::Refused(Refusal::PermitEnded)));
    assert_violation::<Fenced>(&end(ended), "and its devices work");
    for refusal in [Refusal::Credentials, Refusal::Privilege] {
        let refused = |scenario: Scenario| end(scenario.entry(12, failed(Outcome::Refused(refusal))));
        assert_violation::<Fenced>(
            &refused(asked.clone()),
            "a device of a is said to refuse its account, and none was told to",
        );
        for what in ["bmc a refuses-login", "operator enrol a bmc"] {
            assert_holds::<Fenced>(&refused(asked.clone().seen(Seen::Fault { what: what.into() })));
        }
        let of_another = asked.clone().seen(Seen::Fault { what: "bmc b refuses-login".into() });
        assert_violation::<Fenced>(&refused(of_another), "is said to refuse its account");
    }
    assert_holds::<Fenced>(&end(asked.clone().entry(12, failed(Outcome::Refused(Refusal::WrongMachine)))));
    assert_holds::<Fenced>(&the_end(asked));
}

fn parked_for(why: Parking) -> Event {
    let to = Destination::Parked(why);
    Event::RecoveryPlanned { instance: instance(1), from: host("a"), to, token: token(12) }
}

#[test]
fn want_of_a_host_is_no_excuse_while_there_is_one() {
    let whys = [
        (Parking::NoHost, "is parked for want of a host, and b has been on for long"),
        (Parking::Refused(Refusal::Hypervisor), "is parked after refusals, and b has been on for long"),
    ];
    for (why, words) in whys {
        let dark = fenced_a().power_off("b", Cause::Outside).power_off("c", Cause::Outside);
        let scenario = dark.entry(12, vec![parked_for(why)]);
        let end = |scenario: Scenario| scenario.seen(Seen::Healed).at(200_000).seen(Seen::Closed);
        assert_holds::<Recovered>(&end(scenario.clone()));
        let back = scenario.entry(13, vec![decided("b", 13), fenced("b", 13, off_proof())]);
        assert_holds::<Recovered>(&end(back.clone().at(90_000).power_on("b", 2)));
        assert_violation::<Recovered>(&end(back.at(80_000).power_on("b", 2)), words);
    }
}

#[test]
fn evacuation_is_an_excuse_only_where_it_is_off() {
    let parked = |scenario: Scenario| the_end(scenario.entry(12, vec![parked_for(Parking::EvacuationDisabled)]));
    assert_violation::<Recovered>(&parked(fenced_a()), "is parked because evacuation is off, and it is not");
    let mut off = fenced_a();
    let segment = Segment { evacuation_enabled: false, ..Segment::default() };
    let opened = Seen::Opened { run: "a story".into(), settings: Settings::default(), segment };
    off.observations[0].seen = opened;
    assert_holds::<Recovered>(&parked(off));
}

#[test]
fn a_regrouped_host_leaves_its_instances_down_only_if_it_is_admitted_meanwhile() {
    let released = Event::HostReleased { host: host("a") };
    let parked = fenced_a().entry(12, vec![released, enrolled("a", vec![]), parked_for(Parking::EvacuationDisabled)]);
    let admitted = || Event::HostAdmitted { host: host("a"), boot: crate::invariants::sample::boot(2) };
    let back = || enrolled("a", vec![vec![Driver::Ipmi]]);
    assert_holds::<Recovered>(&the_end(parked.clone().entry(13, vec![admitted(), back()])));
    assert_violation::<Recovered>(
        &the_end(parked.entry(13, vec![back(), admitted()])),
        "evacuation is off, and it is not",
    );
}
