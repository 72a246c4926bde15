use super::*;
use crate::invariants::sample::{Scenario, admitted, armed, assert_holds, assert_violation, host, instance};
use crate::observation::Cause;

fn fault(scenario: Scenario, line: &str) -> Scenario {
    scenario.seen(Seen::Fault { what: line.into() })
}

fn checked(scenario: &Scenario, named: Vec<InstanceId>) -> Scenario {
    scenario.clone().at(600_000).seen(Seen::StatusChecked { named })
}

/// An armed site of the hosts a and b, whose guest 1 runs on a.
fn site() -> Scenario {
    let registered = Event::InstanceRegistered { instance: instance(1), name: "web".into(), host: host("a") };
    Scenario::new().entry(1, vec![admitted("a", 1), admitted("b", 2), registered, armed()]).started(1, "a", None)
}

#[test]
fn a_guest_that_nobody_stopped_runs_if_a_host_could_start_it_and_is_named_otherwise() {
    let down = fault(site().ended(1, "a"), "host a loses-bridge");
    assert_violation::<NeverForgotten>(&checked(&down, vec![]), "does not name it");
    assert_violation::<NeverForgotten>(&checked(&down, vec![instance(1)]), "b could start it");
    assert_holds::<NeverForgotten>(&checked(&down.clone().started(1, "b", None), vec![]));
    assert_holds::<NeverForgotten>(&checked(&fault(down, "host b disk-fills"), vec![instance(1)]));
}

#[test]
fn a_guest_that_somebody_stopped_is_started_only_by_hand() {
    let stopped = fault(site(), "instance web end").ended(1, "a").seen(Seen::StopReported { instance: instance(1) });
    assert_holds::<NeverForgotten>(&checked(&stopped, vec![]));
    assert_violation::<NeverForgotten>(&stopped.clone().started(1, "a", None), "somebody had stopped it");
    assert_holds::<NeverForgotten>(&fault(stopped, "instance web start a").started(1, "a", None));
}

#[test]
fn a_guest_stays_on_a_host_that_may_hold_its_writes_until_that_loses_its_power() {
    let crashed = fault(site(), "host a loses-mount").ended(1, "a");
    assert_holds::<NeverForgotten>(&checked(&crashed, vec![instance(1)]));
    assert_violation::<NeverForgotten>(&crashed.clone().started(1, "b", None), "may still hold its writes");
    assert_holds::<NeverForgotten>(&checked(&crashed.power_off("a", Cause::Outside).started(1, "b", None), vec![]));
}

#[test]
fn a_pausing_controller_is_no_excuse_for_a_dead_host_that_is_never_fenced() {
    let hung = fault(site(), "host a kernel-hangs");
    assert_violation::<NeverForgotten>(&checked(&hung, vec![instance(1)]), "b could start it");
    let paused = checked(&fault(hung, "controller 2 pause 1500ms"), vec![instance(1)]);
    assert_violation::<NeverForgotten>(&paused, "b could start it");
}
