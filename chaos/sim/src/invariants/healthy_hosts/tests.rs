use quorumfence_machine::{ControllerId, Event, HostEvent, StopKind, Verdict, Version};

use crate::invariants::NoNeedlessOutage;
use crate::invariants::sample::{
    Scenario, admitted, armed, assert_holds, assert_violation, boot, decided, granted, host, lost,
};
use crate::observation::{Cause, HostFact, Seen};

fn vote(verdict: Verdict) -> Event {
    Event::VoteCast { controller: ControllerId(1), host: host("a"), verdict }
}

fn fact(scenario: Scenario, fact: HostFact) -> Scenario {
    scenario.seen(Seen::Host { host: host("a"), fact })
}

fn fault(scenario: Scenario, what: &str) -> Scenario {
    scenario.seen(Seen::Fault { what: what.into() })
}

/// One voter and one healthy host, 30 s into the run.
fn healthy() -> Scenario {
    let (voters, version) =
        (Event::VotersChanged { voters: vec![ControllerId(1)] }, Event::ClusterUpgraded { version: Version::NEWEST });
    let events = vec![voters, version, vote(Verdict::Alive { boot: boot(1) }), admitted("a", 1), armed()];
    fact(Scenario::new(), HostFact::AgentStarted).entry(1, events).at(30_000)
}

fn isolated() -> Scenario {
    fault(healthy(), "isolate host a")
}

/// Fences the host at this second, with these events between the decision and the permit.
fn fenced(scenario: Scenario, second: u64, between: Vec<Event>) -> Scenario {
    let decision = vec![vote(Verdict::Unreachable), lost("a"), decided("a", 5)];
    scenario.at(second * 1000).entry(5, decision).entry(6, between).entry(7, vec![granted("a", 5, 1)]).sent(1, "a")
}

#[test]
fn a_silent_host_is_powered_off_only_after_ninety_seconds() {
    assert_violation::<NoNeedlessOutage>(&fenced(isolated(), 75, vec![]), "silent for only 45.000 s");
    assert_holds::<NoNeedlessOutage>(&fenced(isolated(), 121, vec![]));
}

#[test]
fn a_permit_after_the_fence_should_have_paused_allows_no_order() {
    let changed = |what| Event::HostChanged { host: host("a"), what };
    for (event, words) in [
        (Event::Disarmed { reason: String::new() }, "disarmed"),
        (vote(Verdict::Alive { boot: boot(1) }), "a majority hears it"),
        (changed(HostEvent::FenceCancelled { reason: String::new() }), "cancelled"),
        (changed(HostEvent::ReadsOff), "read off"),
    ] {
        assert_violation::<NoNeedlessOutage>(&fenced(isolated(), 121, vec![event]), words);
    }
}

#[test]
fn a_host_that_answers_on_any_network_is_powered_off_only_by_an_operator() {
    let scenario = fact(isolated(), HostFact::Probed { networks: 2 });
    assert_violation::<NoNeedlessOutage>(&fenced(scenario.clone(), 200, vec![]), "reachable");
    let what = HostEvent::FenceOrdered { reason: String::new(), force: false };
    assert_holds::<NoNeedlessOutage>(&fenced(scenario, 200, vec![Event::HostChanged { host: host("a"), what }]));
}

#[test]
fn a_planned_stop_and_a_boot_after_off_have_their_grace() {
    let announced = fact(healthy(), HostFact::StopAnnounced { kind: StopKind::Host, acknowledged: 1 });
    let booting = healthy().power_off("a", Cause::Outside).entry(2, vec![vote(Verdict::PoweredOff)]).power_on("a", 2);
    for (scenario, words) in [(announced, "announced a stop"), (booting, "was powered on")] {
        assert_violation::<NoNeedlessOutage>(&fenced(scenario.clone(), 300, vec![]), words);
        assert_holds::<NoNeedlessOutage>(&fenced(scenario, 940, vec![]));
    }
}

fn maintenance() -> Event {
    Event::MaintenanceStarted { host: host("a"), reason: String::new() }
}

/// Begins a drill after these events, and sends its order.
fn drilled(mut events: Vec<Event>) -> Scenario {
    events.push(Event::HostChanged { host: host("a"), what: HostEvent::DrillStarted { level: 0 } });
    healthy().entry(5, events).sent(1, "a")
}

#[test]
fn a_drill_powers_a_healthy_host_off_only_in_maintenance() {
    assert_violation::<NoNeedlessOutage>(&drilled(vec![]), "outside of maintenance");
    assert_holds::<NoNeedlessOutage>(&drilled(vec![maintenance()]));
}

#[test]
fn only_a_drill_may_switch_the_outlet_of_another_host() {
    let switched = Seen::Host { host: host("b"), fact: HostFact::WrongOutlet { meant: host("a") } };
    assert_violation::<NoNeedlessOutage>(&healthy().seen(switched.clone()), "the fence of a cuts the power of b");
    assert_holds::<NoNeedlessOutage>(&drilled(vec![maintenance()]).seen(switched));
}
