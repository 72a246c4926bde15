use quorumfence_machine::Event;

use crate::invariants::sample::{
    Scenario, admitted, armed, assert_holds, assert_violation, decided, fenced, host, instance, lost, off_proof,
    parked, planned, registered,
};
use crate::liveness::Recovered;
use crate::observation::{Cause, Seen};

/// Hosts a, b and c with so much memory, and instances 1, 2 and 3 of 64 MiB, one on each.
fn cluster(mib: u64) -> Scenario {
    let scenario = Scenario::new().memory("a", mib, &[1]).memory("b", mib, &[2]).memory("c", mib, &[3]);
    let scenario = scenario.started(1, "a", None).started(2, "b", None).started(3, "c", None);
    let up = vec![admitted("a", 1), admitted("b", 1), admitted("c", 1), armed()];
    scenario.entry(1, up).entry(2, vec![registered(1, "a"), registered(2, "b"), registered(3, "c")])
}

/// A host loses its power, and is proven off by the entry after its decision.
fn fence(scenario: Scenario, name: &str, runs: u8, under: u64) -> Scenario {
    let scenario = scenario.power_off(name, Cause::Outside).ended(runs, name);
    let scenario = scenario.entry(under - 1, vec![lost(name)]).entry(under, vec![decided(name, under)]);
    scenario.entry(under + 1, vec![fenced(name, under, off_proof())])
}

/// Somebody moves an instance between living hosts, and the log hears of it.
fn moves(scenario: Scenario, number: u8, (from, to): (&str, &str), at: u64) -> Scenario {
    let moved = Event::InstanceMoved { instance: instance(number), from: host(from), to: host(to) };
    scenario.ended(number, from).started(number, to, None).entry(at, vec![moved])
}

#[test]
fn an_instance_is_ordered_only_where_there_is_memory_for_it() {
    let order = |mib| fence(cluster(mib), "a", 1, 10).entry(12, vec![planned(1, "a", "b", 12)]);
    assert_holds::<Recovered>(&order(128));
    let why = "#12 orders instances of 64 MiB to b, which has 127 MiB for them, and 64 MiB are taken";
    assert_violation::<Recovered>(&order(127), why);
    let both = fence(fence(cluster(128), "a", 1, 10), "c", 3, 13);
    let both = both.entry(15, vec![planned(1, "a", "b", 15), planned(3, "c", "b", 15)]);
    assert_violation::<Recovered>(&both, "#15 orders instances of 128 MiB to b, which has 128 MiB for them");
}

#[test]
fn what_ended_takes_no_memory() {
    let ended = fence(cluster(64).ended(2, "b"), "a", 1, 10);
    assert_holds::<Recovered>(&ended.entry(12, vec![planned(1, "a", "b", 12)]));
    let again = fence(cluster(64).ended(2, "b").started(2, "b", None), "a", 1, 10);
    assert_holds::<Recovered>(&again.entry(12, vec![planned(1, "a", "b", 12)]));
}

#[test]
fn people_may_fill_a_host_while_a_plan_is_under_way() {
    let known = fence(moves(cluster(128), 3, ("c", "b"), 8), "a", 1, 10);
    assert_violation::<Recovered>(&known.entry(12, vec![planned(1, "a", "b", 12)]), "and 128 MiB are taken");
    let late = moves(fence(cluster(128), "a", 1, 10), 3, ("c", "b"), 12);
    assert_holds::<Recovered>(&late.entry(13, vec![planned(1, "a", "b", 13)]));
    let unheard = fence(cluster(128).ended(3, "c").started(3, "b", None), "a", 1, 10);
    assert_holds::<Recovered>(&unheard.entry(12, vec![planned(1, "a", "b", 12)]));
}

#[test]
fn a_plan_may_be_decided_before_another_is_committed() {
    let order = |scenario: Scenario, number, from, at| scenario.entry(at, vec![planned(number, from, "b", at)]);
    let before = order(fence(cluster(128), "a", 1, 10), 1, "a", 12);
    assert_violation::<Recovered>(&order(fence(before, "c", 3, 14), 3, "c", 16), "and 128 MiB are taken");
    let beside = order(fence(fence(cluster(128), "a", 1, 10), "c", 3, 13), 1, "a", 15);
    assert_holds::<Recovered>(&order(beside, 3, "c", 16));
}

#[test]
fn what_is_on_a_host_already_goes_there_whatever_its_memory() {
    let arrived = fence(cluster(64).ended(1, "a").started(1, "b", None), "a", 1, 10);
    let settled = arrived.entry(12, vec![planned(1, "a", "b", 12)]);
    assert_holds::<Recovered>(&settled.at(20_000).seen(Seen::Healed).at(60_000).seen(Seen::Closed));
}

#[test]
fn what_ran_there_in_an_earlier_boot_needs_memory_again() {
    let dark = fence(fence(cluster(64), "b", 2, 10), "c", 3, 13);
    let back = dark.power_on("b", 2).entry(15, vec![admitted("b", 2)]);
    assert_holds::<Recovered>(&back.clone().entry(16, vec![planned(2, "b", "b", 16)]));
    let both = back.entry(16, vec![planned(2, "b", "b", 16), planned(3, "c", "b", 16)]);
    assert_violation::<Recovered>(
        &both,
        "#16 orders instances of 128 MiB to b, which has 64 MiB for them, and 0 MiB are taken",
    );
}

#[test]
fn want_of_room_is_no_excuse_while_a_host_has_it() {
    let scenario =
        |mib| fence(cluster(mib), "a", 1, 10).entry(12, vec![parked(1, "a", 12)]).at(20_000).seen(Seen::Healed);
    let end = |scenario: Scenario| scenario.at(60_000).seen(Seen::Closed);
    assert_violation::<Recovered>(&end(scenario(128)), "is parked for want of room, and b has it");
    assert_holds::<Recovered>(&end(scenario(127)));
    let full = moves(scenario(128), 3, ("c", "b"), 13);
    assert_violation::<Recovered>(&end(full), "is parked for want of room, and c has it");
    let maintained = ["b", "c"].map(|name| Event::MaintenanceStarted { host: host(name), reason: "drill".into() });
    assert_holds::<Recovered>(&end(scenario(128).entry(13, maintained.into())));
    assert_holds::<Recovered>(&end(scenario(128).entry(13, vec![lost("c")])));
    assert_holds::<Recovered>(&end(scenario(128).at(50_001).started(4, "c", None)));
}
