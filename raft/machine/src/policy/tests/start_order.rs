//! Start orders, in recoveries and after a boot.

use super::fleet::{Fleet, Vm, machine, rule, set, vm};
use crate::command::Change;
use crate::event::Event;
use crate::guest::{GuestAction, GuestEvent};
use crate::outcome::InstanceState;
use crate::placement::{RuleKind, StartOrder};
use crate::state::tests_rig::{boot, host, instance};
use crate::time::Millis;

const DB: u8 = 11;
const APP: u8 = 12;

/// Its timeout is 300 s.
pub(super) fn after(awaited: &[u8], needs_agent: bool, delay_seconds: u64) -> RuleKind {
    let awaited = awaited.iter().copied().map(instance).collect();
    RuleKind::After(StartOrder { awaited, needs_agent, delay: Millis(delay_seconds * 1000), timeout: Millis(300_000) })
}

fn ordered(db_host: u8, kind: RuleKind) -> Fleet {
    let mut fleet = Fleet::new(vec![machine(16); 3], vec![vm(db_host, 4), vm(1, 4), vm(1, 4)]);
    fleet.rig.ok(set(rule("order", &[APP], kind, false)));
    fleet
}

fn pass(fleet: &mut Fleet, seconds: u64) -> Vec<bool> {
    fleet.rig.clock += seconds * 1000;
    fleet.recover();
    fleet.places().iter().map(|place| *place != 0).collect()
}

#[test]
fn a_guest_waits_for_the_answer_of_another_and_then_for_the_delay() {
    let mut fleet = ordered(1, after(&[DB], true, 20));
    fleet.vm(DB).details.answers.0 = true;
    fleet.report(1);
    assert_eq!(pass(&mut fleet, 0), [true; 3]);
    fleet.vm(DB).details.answers.0 = false;
    fleet.kill(&[1]);
    assert_eq!(pass(&mut fleet, 100), [true, false, true], "the answer was of the last run");
    assert_eq!(
        fleet.problems(),
        ["vm12 is down: it waits for the guest agent of vm11 under rule order, at most 300 s"]
    );
    let target = fleet.vm(DB).host;
    assert_eq!(fleet.rig.state.custody(&host(target), boot(target), &[instance(DB)]).awaited, [instance(DB)].into());
    fleet.vm(DB).details.answers.0 = true;
    fleet.report(target);
    assert_eq!([0, 19, 1].map(|seconds| pass(&mut fleet, seconds)[1]), [false, false, true]);
}

#[test]
fn nobody_waits_for_a_guest_that_has_been_running_or_was_stopped_on_purpose() {
    for state in [InstanceState::Running, InstanceState::Stopped] {
        let mut fleet = ordered(2, after(&[DB], false, 20));
        fleet.vm(DB).state = state;
        fleet.report(2);
        fleet.kill(&[1]);
        assert!(pass(&mut fleet, 0)[1], "{state:?}");
    }
}

#[test]
fn a_wait_ends_at_its_timeout_which_in_a_chain_runs_for_one_guest_after_the_other() {
    let mut fleet = ordered(1, after(&[DB], true, 0));
    fleet.rig.ok(set(rule("later", &[13], after(&[APP], true, 0), false)));
    fleet.kill(&[1]);
    assert_eq!([0, 299].map(|seconds| pass(&mut fleet, seconds)), [[true, false, false]; 2]);
    assert_eq!([1, 299].map(|seconds| pass(&mut fleet, seconds)), [[true, true, false]; 2]);
    assert_eq!(pass(&mut fleet, 1), [true; 3]);
    let is_timeout = |event: &Event| matches!(event, Event::InstanceChanged { what: GuestEvent::WaitTimedOut(_), .. });
    assert_eq!(fleet.rig.state.events_from(0).filter(|record| is_timeout(&record.event)).count(), 2);
}

#[test]
fn a_guest_that_waits_keeps_its_room_and_does_not_delay_the_return_of_its_host() {
    let vms = vec![vm(2, 16), Vm { priority: 900, ..vm(1, 8) }, vm(1, 8)];
    let mut fleet = Fleet::new(vec![machine(16), machine(16), machine(8)], vms);
    fleet.rig.ok(set(rule("order", &[APP], after(&[DB], true, 0), false)));
    fleet.kill(&[1]);
    assert_eq!(pass(&mut fleet, 0), [true, false, false]);
    fleet.revive(1);
    assert_eq!(pass(&mut fleet, 0), [true, false, true]);
}

#[test]
fn after_a_power_cut_a_guest_waits_for_one_whose_host_is_still_booting() {
    let mut fleet = ordered(2, after(&[DB], false, 0));
    fleet.vm(APP).details.autostart = true;
    fleet.report(1);
    fleet.rig.ok(Change::Disarm { reason: "its hosts are admitted without a fence".into() });
    fleet.silent.extend([1, 2]);
    fleet.decide();
    fleet.revive(1);
    let is_due = |fleet: &Fleet| {
        fleet.rig.state.custody(&host(1), boot(101), &[]).requests.iter().any(|(id, _)| *id == instance(APP))
    };
    fleet.decide();
    assert_eq!((fleet.row(DB).state, is_due(&fleet)), (InstanceState::Running, false));
    fleet.silent.remove(&2);
    fleet.decide();
    assert!(is_due(&fleet));
    fleet.silent.insert(2);
    fleet.decide();
    fleet.rig.ok(Change::InstanceRequest { instance: instance(APP), action: GuestAction::Start });
    assert!(is_due(&fleet), "an operator's start does not wait");
}
