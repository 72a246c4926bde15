//! Drains and restores that the leader drives.

use super::fleet::{FIRST, Fleet, machine, rule, set, vm};
use crate::command::Change;
use crate::guest::GuestAction;
use crate::placement::{
    LiveOptions, MoveState, PlacementChange, PlanningPatch, Relocation, RelocationEnd, RelocationKind, RuleKind,
};
use crate::policy::{DrainStep, plan_restore};
use crate::state::tests_rig::{host, instance};
use crate::time::Millis;

fn fleet() -> Fleet {
    Fleet::new(vec![machine(16); 3], vec![vm(1, 8), vm(1, 4), vm(2, 2)])
}

fn begin(number: u8, kind: RelocationKind) -> Change {
    Change::Placement(PlacementChange::Relocate { host: host(number), kind, options: LiveOptions::default() })
}

fn drain(number: u8) -> Change {
    begin(number, RelocationKind::Drain { to: Default::default(), reason: "firmware".into() })
}

fn last(fleet: &Fleet, number: u8) -> &Relocation {
    fleet.rig.state.host(&host(number)).unwrap().life.relocation.as_ref().unwrap()
}

fn is_in_maintenance(fleet: &Fleet) -> bool {
    fleet.rig.state.host(&host(1)).unwrap().maintenance.is_some()
}

/// Carries out the next migration, or has its target refuse it. Returns whether there was one.
fn migrate_one(fleet: &mut Fleet, failure: &str) -> bool {
    fleet.decide();
    let mut open = (FIRST..).take(fleet.vms.len()).filter(|guest| fleet.row(*guest).migration().is_some());
    let Some(guest) = open.next() else { return false };
    assert_eq!(open.next(), None, "one at a time");
    fleet.end_migration(guest, failure);
    true
}

fn migrate_all(fleet: &mut Fleet) {
    assert!((0..10).any(|_| !migrate_one(fleet, "")));
}

fn end_maintenance(fleet: &mut Fleet) {
    fleet.rig.ok(Change::HostMaintenance { host: host(1), reason: None });
}

#[test]
fn a_drain_ends_in_maintenance_and_a_restore_brings_back_what_no_operator_has_moved_since() {
    let mut fleet = fleet();
    fleet.rig.ok(drain(1));
    migrate_all(&mut fleet);
    assert_eq!((fleet.places(), &last(&fleet, 1).end), (vec![3, 2, 2], &Some(RelocationEnd::Done)));
    assert!(fleet.rig.refused(begin(1, RelocationKind::Restore)).to_string().contains("is in maintenance"));
    end_maintenance(&mut fleet);
    let action = GuestAction::Migrate(Box::new(LiveOptions::default().migration(&host(3), &[])));
    fleet.rig.ok(Change::InstanceRequest { instance: instance(12), action });
    migrate_all(&mut fleet);
    fleet.rig.ok(begin(1, RelocationKind::Restore));
    migrate_all(&mut fleet);
    assert_eq!((fleet.places(), fleet.rig.state.instances_away().count()), (vec![1, 3, 2], 0));
}

#[test]
fn a_failed_migration_holds_no_other_back_and_starts_no_maintenance() {
    let mut fleet = fleet();
    fleet.rig.ok(drain(1));
    migrate_one(&mut fleet, "no route");
    migrate_all(&mut fleet);
    let states = Vec::from_iter(last(&fleet, 1).guests.iter().map(|guest| guest.state.clone()));
    assert_eq!(states, [MoveState::Failed("no route".into()), MoveState::Moved]);
    assert_eq!(
        (&last(&fleet, 1).end, is_in_maintenance(&fleet)),
        (&Some(RelocationEnd::Incomplete("vm11".into())), false)
    );
    assert_eq!(*fleet.row(11).tracking.home, None);
}

#[test]
fn a_target_that_never_answers_fails_the_migration_for_good() {
    let mut fleet = fleet();
    fleet.rig.ok(drain(1));
    fleet.decide();
    fleet.rig.clock += 121_000;
    fleet.decide();
    assert!(
        matches!(&last(&fleet, 1).guests[0].state, MoveState::Failed(why) if why.starts_with("host3 has not reported"))
    );
    assert_eq!(fleet.row(11).migration(), None);
}

#[test]
fn a_drain_ends_when_it_is_cancelled_and_when_its_host_dies() {
    let mut fleet = fleet();
    fleet.rig.ok(drain(1));
    fleet.decide();
    let mut dying = fleet.clone();
    fleet.rig.ok(Change::Placement(PlacementChange::RelocationCancel(host(1))));
    migrate_all(&mut fleet);
    assert_eq!((fleet.places(), &last(&fleet, 1).end), (vec![3, 1, 2], &Some(RelocationEnd::Cancelled)));
    dying.kill(&[1]);
    dying.recover();
    assert_eq!((dying.places(), &last(&dying, 1).end), (vec![3, 2, 2], &Some(RelocationEnd::Interrupted)));
    assert!(!is_in_maintenance(&fleet) && !is_in_maintenance(&dying));
}

#[test]
fn guests_that_must_run_together_are_drained_to_one_host_or_not_at_all() {
    for (room, places) in [(16, [3, 3]), (11, [1, 1])] {
        let mut fleet = Fleet::new(vec![machine(16), machine(10), machine(room)], vec![vm(1, 8), vm(1, 4)]);
        fleet.rig.ok(set(rule("team", &[11, 12], RuleKind::Together, true)));
        fleet.rig.ok(drain(1));
        migrate_all(&mut fleet);
        assert_eq!(fleet.places(), places);
    }
}

#[test]
fn a_restore_breaks_no_rule() {
    let mut fleet = fleet();
    fleet.kill(&[1]);
    fleet.recover();
    fleet.revive(1);
    fleet.rig.ok(set(rule("team", &[12, 13], RuleKind::Together, false)));
    let steps =
        Vec::from_iter(plan_restore(&fleet.rig.state, &host(1), |_| None).unwrap().into_iter().map(|(_, step)| step));
    assert_eq!(
        steps,
        [DrainStep::Move { to: host(1), copy_files: vec![] }, DrainStep::Blocked("host1 would break rule team".into())]
    );
}

#[test]
fn a_segment_that_asks_for_it_restores_a_host_once_when_that_has_been_stable() {
    let mut fleet = fleet();
    fleet.kill(&[1]);
    fleet.recover();
    fleet.revive(1);
    assert!(!fleet.step(), "it is off by default");
    fleet.plan_with(PlanningPatch { restore_after: Some(Millis(600_000)), ..PlanningPatch::default() });
    fleet.decide();
    fleet.rig.clock += 599_000;
    fleet.rig.ok(Change::HostMaintenance { host: host(1), reason: Some("again".into()) });
    fleet.decide();
    end_maintenance(&mut fleet);
    fleet.decide();
    fleet.rig.clock += 599_000;
    assert!(!migrate_one(&mut fleet, ""), "the wait began anew");
    fleet.rig.clock += 1000;
    migrate_one(&mut fleet, "no route");
    migrate_all(&mut fleet);
    assert_eq!(fleet.places(), [3, 1, 2]);
    fleet.rig.clock += 6_000_000;
    assert!(!fleet.step(), "what has failed is left to an operator");
}
