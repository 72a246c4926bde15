use quorumfence_machine::{GuestAction, Migration};

use super::*;
use crate::invariants::sample::{
    Scenario, admitted, assert_holds, assert_violation, booted, decided, fenced, host, instance, new_boot, off_proof,
    planned, rebooted, refused, registered, runs, word_of_a_person,
};
use crate::observation::Cause;

/// Host a runs instance 1 in its first boot; b and c are up in theirs.
fn before() -> Scenario {
    Scenario::new()
        .entry(1, vec![admitted("a", 9), admitted("b", 1), admitted("c", 1)])
        .entry(2, vec![registered(1, "a")])
}

/// Host a is proven off at 11.
fn fenced_a() -> Scenario {
    before().entry(10, vec![decided("a", 10)]).power_off("a", Cause::Bmc).entry(11, vec![fenced("a", 10, off_proof())])
}

#[test]
fn off_must_have_been_true_after_the_decision() {
    let proof = || vec![fenced("a", 10, off_proof())];
    let decided_at_10 = |scenario: Scenario| scenario.entry(10, vec![decided("a", 10)]);
    let earlier = before().power_off("a", Cause::Outside).power_on("a", 2);
    assert_violation::<FenceFirst>(&decided_at_10(before()).entry(11, proof()), "has had power ever since its fence");
    assert_violation::<FenceFirst>(&decided_at_10(earlier).entry(11, proof()), "has had power ever since its fence");
    let other = decided_at_10(before()).power_off("b", Cause::Outside);
    assert_violation::<FenceFirst>(&other.entry(11, proof()), "has had power ever since its fence");

    assert_holds::<FenceFirst>(&fenced_a());
    assert_holds::<FenceFirst>(&decided_at_10(before().power_off("a", Cause::Outside)).entry(11, proof()));
    let back = decided_at_10(before()).power_off("a", Cause::Bmc).power_on("a", 2);
    assert_holds::<FenceFirst>(&back.entry(11, proof()));
}

#[test]
fn a_proof_needs_its_own_open_decision() {
    let scenario = before().power_off("a", Cause::Outside);
    let why = "#10 is no open decision about it";
    assert_violation::<FenceFirst>(&scenario.clone().entry(11, vec![fenced("a", 10, off_proof())]), why);
    let of_b = scenario.entry(10, vec![decided("b", 10)]);
    assert_violation::<FenceFirst>(&of_b.entry(11, vec![fenced("a", 10, off_proof())]), why);
    assert_violation::<FenceFirst>(&fenced_a().entry(12, vec![fenced("a", 10, off_proof())]), why);
}

#[test]
fn a_new_boot_must_have_followed_the_admitted_one() {
    let claim = |scenario: Scenario, number| {
        scenario.entry(10, vec![decided("a", 10)]).entry(11, vec![fenced("a", 10, new_boot(number))])
    };
    let why = "has not lost its power and come up in that boot";
    assert_violation::<FenceFirst>(&claim(before(), 2), why);
    assert_violation::<FenceFirst>(&claim(before().power_on("a", 2), 2), why);
    assert_violation::<FenceFirst>(&claim(before().power_off("a", Cause::Outside), 2), why);
    let twice = before().power_off("a", Cause::Outside).power_on("a", 2).power_off("a", Cause::Outside);
    let readmitted = twice.clone().power_on("a", 3).entry(9, vec![admitted("a", 3)]);
    assert_violation::<FenceFirst>(&claim(readmitted.clone(), 2), why);
    assert_violation::<FenceFirst>(&claim(readmitted, 3), why);

    assert_holds::<FenceFirst>(&claim(twice.clone(), 2));
    assert_holds::<FenceFirst>(&claim(twice.power_on("a", 3), 3));
}

#[test]
fn a_person_who_confirms_a_running_boot_is_wrong() {
    let confirm = |scenario: Scenario| scenario.entry(10, vec![decided("a", 10), fenced("a", 10, word_of_a_person())]);
    let off = before().power_off("a", Cause::Outside);
    assert_violation::<FenceFirst>(&confirm(before()), "given up for dead still has its power");
    let again = off.clone().power_on("a", 2);
    assert_violation::<FenceFirst>(&confirm(again.clone().entry(3, vec![admitted("a", 2)])), "still has its power");
    assert_holds::<FenceFirst>(&confirm(off));
    assert_holds::<FenceFirst>(&confirm(again));
}

#[test]
fn a_person_who_confirms_a_boot_that_came_back_from_a_fence_is_wrong() {
    let confirm = |scenario: Scenario| scenario.entry(20, vec![decided("a", 20), fenced("a", 20, word_of_a_person())]);
    let back = fenced_a().power_on("a", 2).entry(12, vec![booted("a", 2)]);
    assert_violation::<FenceFirst>(
        &confirm(back.clone()),
        "has come back since the last fence, and was given up for dead",
    );
    assert_holds::<FenceFirst>(&confirm(back.clone().power_off("a", Cause::Outside)));
    assert_holds::<FenceFirst>(&confirm(back.power_off("a", Cause::Outside).power_on("a", 3)));
    assert_holds::<FenceFirst>(&confirm(fenced_a().power_on("a", 2)));
    let in_a_fence = before().entry(10, vec![decided("a", 10)]).power_off("a", Cause::Outside).power_on("a", 2);
    let word = in_a_fence.entry(12, vec![booted("a", 2)]).entry(13, vec![fenced("a", 10, word_of_a_person())]);
    assert_holds::<FenceFirst>(&word);
}

#[test]
fn a_plan_rests_on_a_home_that_is_proven_dead() {
    let why = "its home a was not proven dead since #2";
    assert_violation::<FenceFirst>(&before().entry(12, vec![planned(1, "a", "b", 12)]), why);
    let undecided = before().entry(10, vec![decided("a", 10)]).power_off("a", Cause::Bmc);
    assert_violation::<FenceFirst>(&undecided.entry(12, vec![planned(1, "a", "b", 12)]), why);
    let false_reboot = before().entry(11, vec![rebooted("a", 2)]);
    assert_violation::<FenceFirst>(&false_reboot.entry(12, vec![planned(1, "a", "b", 12)]), why);

    assert_holds::<FenceFirst>(&fenced_a().entry(12, vec![planned(1, "a", "b", 12)]));
    let reboot = before().power_off("a", Cause::Outside).power_on("a", 2).entry(11, vec![rebooted("a", 2)]);
    assert_holds::<FenceFirst>(&reboot.entry(12, vec![planned(1, "a", "b", 12)]));
}

#[test]
fn an_old_proof_does_not_count_for_a_home_that_was_given_the_instance_since() {
    let moved = Event::InstanceMoved { instance: instance(1), from: host("c"), to: host("a") };
    for given in [registered(1, "a"), runs(1, "a", 7), moved] {
        let scenario = fenced_a().entry(12, vec![admitted("a", 2)]).entry(13, vec![given]);
        assert_violation::<FenceFirst>(
            &scenario.entry(14, vec![planned(1, "a", "b", 14)]),
            "not proven dead since #13",
        );
    }
}

#[test]
fn the_target_of_an_open_order_may_have_a_copy_too() {
    let ordered = fenced_a().entry(12, vec![planned(1, "a", "b", 12)]);
    let next = |scenario: Scenario| scenario.entry(20, vec![planned(1, "a", "c", 20)]);
    assert_violation::<FenceFirst>(
        &next(ordered.clone()),
        "its order to b under token #12 has neither ended nor been fenced",
    );
    let older_refusal = ordered.clone().entry(13, vec![refused(1, "b", 11)]);
    assert_violation::<FenceFirst>(&next(older_refusal), "its order to b under token #12");

    assert_holds::<FenceFirst>(&next(ordered.clone().entry(13, vec![refused(1, "b", 12)])));
    let cut = ordered.entry(13, vec![decided("b", 13)]).power_off("b", Cause::Bmc);
    assert_holds::<FenceFirst>(&next(cut.entry(14, vec![fenced("b", 13, off_proof())])));
}

#[test]
fn an_order_ends_when_what_it_started_was_moved() {
    let moved = || Event::InstanceMoved { instance: instance(1), from: host("a"), to: host("c") };
    let ordered = fenced_a().entry(12, vec![planned(1, "a", "b", 12)]);
    let dies = |scenario: Scenario| {
        let scenario = scenario.entry(14, vec![decided("c", 14)]).power_off("c", Cause::Bmc);
        scenario.entry(15, vec![fenced("c", 14, off_proof())]).entry(16, vec![planned(1, "c", "d", 16)])
    };
    let started = ordered.clone().started(1, "b", Some(12)).ended(1, "b").started(1, "c", None);
    assert_holds::<FenceFirst>(&dies(started.entry(13, vec![moved()])));
    let never = ordered.started(1, "c", None).entry(13, vec![moved()]);
    assert_violation::<FenceFirst>(&dies(never), "its order to b under token #12 has neither ended nor been fenced");
}

#[test]
fn a_home_may_be_given_the_instance_as_it_is_proven_dead_and_be_admitted_before_the_plan() {
    let moved = || Event::InstanceMoved { instance: instance(1), from: host("b"), to: host("a") };
    let on_b = before().entry(3, vec![registered(1, "b")]).started(1, "a", None);
    let dead = on_b.entry(10, vec![decided("a", 10)]).power_off("a", Cause::Bmc);
    let plan =
        |scenario: Scenario| scenario.entry(13, vec![admitted("a", 2)]).entry(14, vec![planned(1, "a", "c", 14)]);
    assert_holds::<FenceFirst>(&plan(dead.clone().entry(11, vec![moved(), fenced("a", 10, off_proof())])));
    let proven = dead.entry(11, vec![fenced("a", 10, off_proof())]);
    assert_holds::<FenceFirst>(&plan(proven.clone().entry(12, vec![moved()])));
    let runs_on = proven.started(1, "b", None);
    assert_violation::<FenceFirst>(&plan(runs_on.entry(12, vec![moved()])), "its home a was not proven dead since #12");
}

/// What crashed on a host that was then lost is not told from what died with it.
#[test]
fn what_ended_on_a_host_before_it_was_proven_dead_may_be_given_to_it_once_it_is_back() {
    let moved = || Event::InstanceMoved { instance: instance(1), from: host("b"), to: host("a") };
    let there = before().entry(3, vec![registered(1, "b")]).started(1, "a", None).ended(1, "a");
    let plan = |scenario: Scenario| {
        let scenario = scenario.entry(12, vec![admitted("a", 2)]).entry(13, vec![moved()]);
        scenario.entry(14, vec![planned(1, "a", "c", 14)])
    };
    let dead = there.clone().entry(10, vec![decided("a", 10)]).power_off("a", Cause::Bmc);
    let proven = dead.entry(11, vec![fenced("a", 10, off_proof())]);
    assert_holds::<FenceFirst>(&plan(proven.clone()));
    assert_violation::<FenceFirst>(&plan(proven.started(1, "a", None)), "its home a was not proven dead since #13");
    assert_violation::<FenceFirst>(&plan(there), "its home a was not proven dead since #13");
}

#[test]
fn only_a_stopped_instance_goes_where_it_has_not_been_and_only_as_requested() {
    let action = GuestAction::Migrate(Box::new(Migration::offline(host("b"))));
    let asked = Event::InstanceChanged { instance: instance(1), host: host("a"), what: GuestEvent::Requested(action) };
    let moved = |to: &str| vec![Event::InstanceMoved { instance: instance(1), from: host("a"), to: host(to) }];
    let running = before().started(1, "a", None).entry(3, vec![asked]);
    assert_holds::<FenceFirst>(&running.clone().ended(1, "a").entry(4, moved("b")));
    assert_violation::<FenceFirst>(&running.clone().ended(1, "a").entry(4, moved("c")), "has not been there");
    assert_violation::<FenceFirst>(&running.entry(4, moved("b")), "has not been there");
}

#[test]
fn what_ran_on_the_target_of_its_offline_move_may_have_died_there() {
    let action = GuestAction::Migrate(Box::new(Migration::offline(host("a"))));
    let asked = Event::InstanceChanged { instance: instance(1), host: host("b"), what: GuestEvent::Requested(action) };
    let moved = || Event::InstanceMoved { instance: instance(1), from: host("b"), to: host("a") };
    let plan = |scenario: Scenario| {
        let dead = scenario.entry(10, vec![decided("a", 10)]).power_off("a", Cause::Bmc);
        let back = dead.entry(11, vec![fenced("a", 10, off_proof())]).entry(12, vec![admitted("a", 2)]);
        back.entry(13, vec![moved()]).entry(14, vec![planned(1, "a", "c", 14)])
    };
    let stopped = before().entry(3, vec![registered(1, "b"), asked]);
    assert_holds::<FenceFirst>(&plan(stopped.clone().started(1, "a", None).ended(1, "a")));
    assert_violation::<FenceFirst>(&plan(stopped), "its home a was not proven dead since #13");
}

#[test]
fn what_is_given_to_a_host_has_been_there() {
    let moved = |to: &str| Event::InstanceMoved { instance: instance(1), from: host("a"), to: host(to) };
    assert_violation::<FenceFirst>(&before().entry(3, vec![moved("b")]), "is given to b at #3, and has not been there");
    let elsewhere = before().ended(1, "a").started(1, "c", None);
    assert_violation::<FenceFirst>(&elsewhere.entry(3, vec![moved("b")]), "has not been there");
    let there = before().ended(1, "a").started(1, "b", None);
    assert_holds::<FenceFirst>(&there.clone().entry(3, vec![moved("b")]));
    assert_holds::<FenceFirst>(&there.clone().power_off("b", Cause::Outside).entry(3, vec![moved("b")]));
    let back = there.ended(1, "b").started(1, "a", None).entry(3, vec![registered(1, "a")]);
    assert_violation::<FenceFirst>(&back.entry(4, vec![moved("b")]), "has not been there");
}

#[test]
fn what_died_on_a_host_where_nobody_saw_it_may_be_given_to_another_one_that_died() {
    let moved = || Event::InstanceMoved { instance: instance(1), from: host("a"), to: host("b") };
    let fence = |scenario: Scenario, name: &str, token: u64| {
        let scenario = scenario.entry(token, vec![decided(name, token)]).power_off(name, Cause::Bmc);
        scenario.entry(token + 1, vec![fenced(name, token, off_proof())])
    };
    let unseen = || before().entry(3, vec![admitted("a", 1)]).ended(1, "a").started(1, "c", None);
    let plan = |scenario: Scenario| scenario.entry(30, vec![moved()]).entry(31, vec![planned(1, "b", "a", 31)]);
    assert_holds::<FenceFirst>(&plan(fence(fence(unseen(), "b", 10), "c", 20)));
    // The proof of the one where it died brings the gift.
    let last = fence(unseen(), "b", 10).entry(20, vec![decided("c", 20)]).power_off("c", Cause::Bmc);
    let last = last.entry(30, vec![moved(), fenced("c", 20, off_proof())]);
    assert_holds::<FenceFirst>(&last.entry(31, vec![planned(1, "b", "a", 31)]));
    let is_back = |scenario: Scenario| plan(scenario.power_on("b", 2).entry(25, vec![admitted("b", 2)]));
    assert_holds::<FenceFirst>(&is_back(fence(fence(unseen(), "b", 10), "c", 20)));
    assert_violation::<FenceFirst>(&is_back(fence(unseen(), "b", 10)), "has not been there");
    let never_proven = fence(unseen(), "b", 10).power_off("c", Cause::Outside);
    assert_violation::<FenceFirst>(&plan(never_proven), "has not been there");
    assert_violation::<FenceFirst>(&plan(fence(unseen(), "b", 10)), "has not been there");
    assert_violation::<FenceFirst>(&plan(fence(unseen(), "c", 20)), "has not been there");
}

/// A move to b failed with that host, the next one went to c, and nobody listed what ended there.
#[test]
fn what_left_its_home_and_ended_where_nobody_saw_it_may_be_given_to_a_host_that_died() {
    let moved = || Event::InstanceMoved { instance: instance(1), from: host("a"), to: host("b") };
    let fence = |scenario: Scenario| {
        let scenario = scenario.entry(10, vec![decided("b", 10)]).power_off("b", Cause::Bmc);
        scenario.entry(11, vec![fenced("b", 10, off_proof())])
    };
    let plan = |scenario: Scenario| scenario.entry(12, vec![moved()]).entry(13, vec![planned(1, "b", "c", 13)]);
    let left = before().ended(1, "a").started(1, "c", None);
    assert_holds::<FenceFirst>(&plan(fence(left.clone()).ended(1, "c")));
    assert_violation::<FenceFirst>(&plan(fence(left.clone())), "has not been there");
    assert_violation::<FenceFirst>(&plan(left.ended(1, "c")), "has not been there");
    assert_violation::<FenceFirst>(&plan(fence(before().ended(1, "a"))), "has not been there");
    // The log hears late where it was and that it left. So the dead one may be back by then, and may have died before the
    // log gave the instance to its home.
    let is_back = |scenario: Scenario| scenario.power_on("b", 2).entry(20, vec![admitted("b", 2)]);
    let leaves = |scenario: Scenario| scenario.ended(1, "a").started(1, "c", None).ended(1, "c");
    let late = |scenario: Scenario| scenario.entry(30, vec![moved()]);
    assert_holds::<FenceFirst>(&late(is_back(leaves(fence(before())))));
    assert_holds::<FenceFirst>(&late(leaves(is_back(fence(before())))));
    let later_home = fence(before()).entry(12, vec![registered(1, "a")]);
    assert_holds::<FenceFirst>(&late(leaves(later_home)));
}

#[test]
fn a_start_obeys_its_plan() {
    let ordered = fenced_a().entry(12, vec![planned(1, "a", "b", 12)]);
    assert_violation::<FenceFirst>(&before().started(1, "b", Some(12)), "which no committed recovery ordered");
    assert_violation::<FenceFirst>(&ordered.clone().started(1, "b", Some(11)), "which no committed recovery ordered");
    assert_violation::<FenceFirst>(&ordered.clone().started(2, "b", Some(12)), "which no committed recovery ordered");
    assert_violation::<FenceFirst>(&ordered.clone().started(1, "c", Some(12)), "which ordered it to b");
    let rebooted = ordered.clone().power_off("b", Cause::Outside).power_on("b", 2);
    assert_violation::<FenceFirst>(&rebooted.started(1, "b", Some(12)), "which ordered it to boot 01010101");
    assert_holds::<FenceFirst>(&ordered.clone().started(1, "b", Some(12)));
    assert_holds::<FenceFirst>(&ordered.started(2, "c", None));
}

#[test]
fn a_target_is_admitted_in_that_boot_and_neither_dead_nor_being_fenced() {
    let to = |scenario: Scenario, target: &str| scenario.entry(20, vec![planned(1, "a", target, 20)]);
    assert_violation::<FenceFirst>(&to(fenced_a(), "a"), "and a itself is proven dead");
    let fencing = fenced_a().entry(12, vec![decided("b", 12)]);
    assert_violation::<FenceFirst>(&to(fencing.clone(), "b"), "and b itself is being fenced under token #12");
    let later = fenced_a().entry(12, vec![admitted("c", 2)]);
    assert_violation::<FenceFirst>(&to(later, "c"), "of c, which is admitted in boot 02020202");
    assert_holds::<FenceFirst>(&to(fencing, "c"));
    assert_holds::<FenceFirst>(&to(fenced_a().entry(12, vec![admitted("a", 1)]), "a"));
}

#[test]
fn nova_moves_nothing_off_a_host_that_is_not_proven_dead() {
    let told = |scenario: Scenario| scenario.seen(Seen::EvacuationTaken { instance: instance(1), host: host("a") });
    let why = "off a, which is not proven dead";
    assert_violation::<FenceFirst>(&told(before()), why);
    assert_violation::<FenceFirst>(
        &told(before().power_off("a", Cause::Outside).entry(10, vec![decided("a", 10)])),
        why,
    );
    assert_violation::<FenceFirst>(&told(fenced_a().power_on("a", 2).entry(12, vec![admitted("a", 2)])), why);
    let down = |scenario: Scenario| scenario.seen(Seen::TakenDown { host: host("a") });
    assert_violation::<FenceFirst>(
        &down(fenced_a().power_on("a", 2).entry(12, vec![admitted("a", 2)])),
        "a for down, which is not",
    );
    assert_holds::<FenceFirst>(&down(fenced_a()));
    assert_holds::<FenceFirst>(&told(fenced_a()));
    assert_holds::<FenceFirst>(&told(fenced_a().power_on("a", 2).entry(12, vec![booted("a", 2)])));
}
