//! Rules: what the log refuses, what a recovery makes of them, and how they follow their guests.

use super::fleet::{Fleet, machine, rack, rule, set, vm};
use super::start_order::after;
use crate::command::Change;
use crate::placement::{PlacementRule, RULE_GUESTS_MAX, RuleKind};
use crate::policy::check_feasible;
use crate::state::tests_rig::instance;

const APART: RuleKind = RuleKind::Apart(None);

/// Host 2 has the most room, and hosts 1 and 4 share a rack.
fn fleet() -> Fleet {
    let machines = vec![machine(16).in_rack(1), machine(64).in_rack(2), machine(16).in_rack(2), machine(8).in_rack(1)];
    Fleet::new(machines, vec![vm(1, 4), vm(2, 4), vm(1, 4), vm(3, 4)])
}

fn after_loss(rule: PlacementRule, lost: &[u8]) -> Fleet {
    let mut fleet = fleet();
    fleet.rig.ok(set(rule));
    fleet.kill(lost);
    fleet.recover();
    fleet
}

#[test]
fn a_recovery_keeps_each_kind_of_rule() {
    for (guests, kind, places) in [
        (&[11, 12][..], APART, [3, 2, 2, 3]),
        (&[11, 12], RuleKind::Apart(Some(rack(1).key)), [4, 2, 2, 3]),
        (&[11, 14], RuleKind::Together, [3, 2, 2, 3]),
        (&[11, 13], RuleKind::On(rack(1)), [4, 2, 4, 3]),
    ] {
        let fleet = after_loss(rule("r", guests, kind.clone(), false), &[1]);
        assert_eq!((fleet.places(), fleet.rig.state.broken_rules()), (places.into(), vec![]), "{kind:?}");
    }
}

#[test]
fn a_soft_rule_is_broken_and_shown_where_a_hard_one_parks_the_guest() {
    let soft = after_loss(rule("pair", &[11, 12], APART, false), &[1, 3, 4]);
    assert_eq!(soft.places(), [2; 4]);
    assert_eq!(soft.rig.state.broken_rules()[0].text, "vm11 and vm12 both run on host2");
    let hard = after_loss(rule("pair", &[11, 12], APART, true), &[1, 3, 4]);
    assert_eq!(hard.places(), [0, 2, 2, 2]);
    assert!(hard.problems()[0].contains("host2 would break rule pair"), "{:?}", hard.problems());
}

#[test]
fn cycles_contradictions_and_unknown_names_are_refused_and_change_nothing() {
    let mut fleet = fleet();
    for known in [
        rule("pair", &[11, 12], APART, false),
        rule("team", &[13, 14], RuleKind::Together, false),
        rule("left", &[13], RuleKind::On(rack(1)), false),
        rule("first", &[12], after(&[11], false, 0), false),
        rule("second", &[13], after(&[12], false, 0), false),
    ] {
        fleet.rig.ok(set(known));
    }
    let many = Vec::from_iter(0..=u8::try_from(RULE_GUESTS_MAX).unwrap());
    for (guests, kind, is_hard, words) in [
        (&[11][..], after(&[13], false, 0), false, "cycle: vm11 waits for vm13 waits for vm12 waits for vm11"),
        (&[14], after(&[14], false, 0), false, "cycle: vm14 waits for vm14"),
        (&[14], after(&[11], false, 0), true, "cannot be hard"),
        (&[14], after(&[11], false, 300), false, "longer than its delay"),
        (&[11, 12], RuleKind::Together, false, "rule pair keeps vm11 and vm12 apart"),
        (&[13, 14], APART, false, "rule team keeps vm13 and vm14 together"),
        (&[11, 14], RuleKind::Together, false, "add these guests to that rule"),
        (&[14], RuleKind::On(rack(2)), false, "would need rack=r1 by rule left, and rack=r2 by rule new"),
        (&[11], RuleKind::On(rack(9)), false, "no host has the label rack=r9"),
        (&[11, 12], RuleKind::Apart("room".parse().ok()), false, "no host has the label room"),
        (&[11, 99], APART, false, "guest 63636363-6363-6363-6363-636363636363 is not known"),
        (&[11], APART, false, "at least two"),
        (&many, APART, false, "at most 64 guests"),
    ] {
        let why = fleet.rig.refused(set(rule("new", guests, kind, is_hard))).to_string();
        assert!(why.contains(words), "{why}");
        assert_eq!(fleet.rig.state.rules().count(), 5);
    }
}

#[test]
fn a_hard_rule_that_no_arrangement_meets_is_refused() {
    let mut fleet = fleet();
    let across = |guests, is_hard| rule("new", guests, RuleKind::Apart(Some(rack(1).key)), is_hard);
    assert_eq!(check_feasible(&fleet.rig.state, &across(&[11, 13], true)), Ok(()), "they could be moved apart");
    assert_eq!(check_feasible(&fleet.rig.state, &across(&[11, 12, 13], false)), Ok(()));
    let why = check_feasible(&fleet.rig.state, &across(&[11, 12, 13], true)).unwrap_err().to_string();
    assert!(why.contains("rule new cannot be met, because vm13 would have no host"), "{why}");
    assert!(why.contains("3 guests need 3 values of rack, and the segment has 2"), "{why}");
    fleet.rig.ok(set(rule("left", &[11, 13], RuleKind::On(rack(1)), true)));
    assert!(check_feasible(&fleet.rig.state, &across(&[11, 13], true)).is_err());
}

#[test]
fn forgetting_a_guest_removes_it_from_rules_and_deletes_rules_that_need_it() {
    let mut fleet = fleet();
    fleet.rig.ok(set(rule("pair", &[11, 12], APART, false)));
    fleet.rig.ok(set(rule("three", &[11, 12, 14], APART, false)));
    fleet.rig.ok(set(rule("order", &[12], after(&[11], false, 0), false)));
    fleet.kill(&[1]);
    fleet.rig.ok(Change::InstanceForget { instance: instance(11) });
    assert_eq!(Vec::from_iter(fleet.rig.state.rules().cloned()), [rule("three", &[12, 14], APART, false)]);
}
