//! Stale inventories: one that predates a change of owner, an order or a proof must not decide where a guest is.

use super::{owner, report};
use crate::command::{AgentReport, Change, Verdict};
use crate::outcome::InstanceState;
use crate::reply::Rejected;
use crate::state::tests::recovery::{plan, to};
use crate::state::tests::rig::{OFF, Rig, boot, host, instance};
use crate::state::{HostState, awaited_inventories};
use crate::token::{LogIndex, Token};
use crate::version::Version;

fn as_of(at: LogIndex, boot_number: u8, running: &[u8]) -> AgentReport {
    AgentReport { as_of: Some(at), ..Rig::list(boot_number, running) }
}

/// Lets a host list what is there, as of the last entry.
fn list_now(rig: &mut Rig, number: u8, boot_number: u8, running: &[u8]) {
    let list = as_of(LogIndex(rig.index), boot_number, running);
    report(rig, number, list);
}

/// Instance 2 went from host 2 by host 3, whose list shows it still, to host 1. Returns the entry that gave it to host 1, and
/// one from before.
fn moved_on() -> (Rig, LogIndex, LogIndex) {
    let mut rig = Rig::green();
    let before = LogIndex(rig.index);
    report(&mut rig, 3, as_of(before, 3, &[2, 3]));
    list_now(&mut rig, 1, 1, &[1, 2]);
    report(&mut rig, 2, as_of(before, 2, &[]));
    let given = LogIndex(rig.index);
    assert_eq!(owner(&rig, 2), (host(1), InstanceState::Running));
    (rig, given, before)
}

#[test]
fn stopped_guest_is_not_given_to_a_host_with_a_stale_inventory() {
    let (mut rig, given, before) = moved_on();
    assert_eq!(rig.state.unlisted(), [(host(3), given)].into(), "it is asked what is there now");
    let list = |at| as_of(at, 3, &[2, 3]);
    assert!(!rig.state.refreshes_inventory(&host(3), &list(before)));
    assert!(rig.state.refreshes_inventory(&host(3), &list(given)));
    report(&mut rig, 1, as_of(given, 1, &[1]));
    assert_eq!(owner(&rig, 2), (host(1), InstanceState::Stopped));
    report(&mut rig, 3, list(before));
    assert_eq!(owner(&rig, 2), (host(1), InstanceState::Stopped));
    report(&mut rig, 3, list(given));
    assert_eq!(owner(&rig, 2), (host(3), InstanceState::Running), "it has come back there");
    assert_eq!(rig.state.unlisted(), [].into());
}

#[test]
fn host_with_a_fresh_inventory_becomes_the_owner_when_the_old_owner_drops_the_guest() {
    let (mut rig, given, _) = moved_on();
    report(&mut rig, 3, as_of(given, 3, &[2, 3]));
    assert!(!rig.state.refreshes_inventory(&host(3), &as_of(LogIndex(rig.index), 3, &[2, 3])), "it is known");
    report(&mut rig, 1, as_of(given, 1, &[1]));
    assert_eq!(owner(&rig, 2), (host(3), InstanceState::Running));
}

#[test]
fn regained_host_does_not_become_the_owner_by_its_stale_inventory() {
    let (mut rig, given, _) = moved_on();
    rig.lose(3);
    report(&mut rig, 1, as_of(given, 1, &[1]));
    rig.vote_all(3, Verdict::Alive { boot: boot(3) });
    assert_eq!(owner(&rig, 2), (host(1), InstanceState::Stopped));
}

#[test]
fn inventory_committed_before_a_change_of_owner_opens_no_claim() {
    for reboots in [false, true] {
        let (mut rig, given, _) = moved_on();
        if reboots {
            list_now(&mut rig, 3, 13, &[]);
            let HostState::Lost { at, .. } = rig.state.host(&host(3)).unwrap().state else { panic!("it is lost") };
            rig.ok(Change::FenceDecide { host: host(3), lost_at: at });
            let token = Token(LogIndex(rig.index));
            rig.ok(Change::FenceNewBoot { token, boot: boot(13) });
        } else {
            report(&mut rig, 1, as_of(given, 1, &[1]));
            rig.fence(3);
        }
        assert_eq!(rig.state.unlisted().get(&host(1)), None, "it is not asked whether it died there");
        list_now(&mut rig, 1, 1, &[1]);
        assert_eq!(owner(&rig, 2), (host(1), InstanceState::Stopped), "reboots: {reboots}");
    }
}

#[test]
fn change_of_owner_after_a_reboot_leaves_no_claim_on_the_old_boot() {
    for running in [&[][..], &[2]] {
        let mut rig = Rig::green();
        list_now(&mut rig, 3, 3, &[2, 3]);
        list_now(&mut rig, 3, 13, &[]);
        list_now(&mut rig, 1, 1, &[1, 2]);
        list_now(&mut rig, 2, 2, &[]);
        assert_eq!(owner(&rig, 2), (host(1), InstanceState::Running));
        let list = as_of(LogIndex(rig.index), 13, running);
        report(&mut rig, 3, AgentReport { memory_mib: 2048, ..list });
        let HostState::Lost { at, .. } = rig.state.host(&host(3)).unwrap().state else { panic!("it is lost") };
        rig.ok(Change::FenceDecide { host: host(3), lost_at: at });
        let token = Token(LogIndex(rig.index));
        rig.ok(Change::FenceNewBoot { token, boot: boot(13) });
        assert_eq!(awaited_inventories(&rig.state).count(), 0, "{running:?}");
    }
}

#[test]
fn stale_inventory_committed_after_a_change_of_owner_opens_a_claim() {
    let (mut rig, given, before) = moved_on();
    let mut late = as_of(before, 3, &[2, 3]);
    late.memory_mib += 1;
    report(&mut rig, 3, late);
    let token = rig.fence(3);
    let proven = LogIndex(rig.index);
    report(&mut rig, 1, as_of(given, 1, &[1]));
    assert_eq!(owner(&rig, 2), (host(1), InstanceState::Stopped), "the list is from before the proof");
    assert_eq!(rig.state.unlisted().get(&host(1)), Some(&proven), "it is asked for another");
    assert!(!rig.state.advances_claim(&host(1), &as_of(given, 1, &[1])));
    assert!(rig.state.advances_claim(&host(1), &as_of(proven, 1, &[1])));
    report(&mut rig, 1, as_of(proven, 1, &[1]));
    rig.ok(plan(token, 2, to(1, 1)));
}

#[test]
fn regained_owner_keeps_its_guest_until_it_sends_a_fresh_inventory() {
    let mut rig = Rig::green();
    rig.lose(2);
    let before = LogIndex(rig.index);
    report(&mut rig, 3, as_of(before, 3, &[2, 3]));
    rig.vote_all(2, Verdict::Alive { boot: boot(2) });
    let heard = rig.state.host(&host(2)).unwrap().agent.as_ref().unwrap().heard_again_at;
    assert!(heard > before);
    assert_eq!(rig.state.unlisted(), [(host(2), heard)].into());
    assert!(!rig.state.refreshes_inventory(&host(2), &as_of(before, 2, &[])));
    assert!(rig.state.refreshes_inventory(&host(2), &as_of(heard, 2, &[])));
    let old = AgentReport { memory_mib: 2048, ..as_of(before, 2, &[]) };
    report(&mut rig, 2, old);
    assert_eq!(owner(&rig, 2).0, host(2), "its list is from before it was heard again");
    report(&mut rig, 2, as_of(heard, 2, &[]));
    assert_eq!(owner(&rig, 2), (host(3), InstanceState::Running));
    assert_eq!(rig.state.unlisted(), [].into());
}

#[test]
fn host_that_listed_a_guest_last_becomes_its_owner() {
    let mut rig = Rig::green();
    let before = LogIndex(rig.index);
    report(&mut rig, 1, as_of(before, 1, &[1, 2]));
    let first = LogIndex(rig.index);
    report(&mut rig, 3, as_of(first, 3, &[2, 3]));
    report(&mut rig, 2, as_of(before, 2, &[]));
    assert_eq!(owner(&rig, 2), (host(3), InstanceState::Running));
}

#[test]
fn hosts_with_concurrent_inventories_of_a_guest_are_asked_again() {
    let mut rig = Rig::green();
    let before = LogIndex(rig.index);
    report(&mut rig, 1, as_of(before, 1, &[1, 2]));
    let first = LogIndex(rig.index);
    report(&mut rig, 3, as_of(before, 3, &[2, 3]));
    let second = LogIndex(rig.index);
    report(&mut rig, 2, as_of(before, 2, &[]));
    assert_eq!(owner(&rig, 2), (host(2), InstanceState::Stopped));
    assert_eq!(rig.state.unlisted(), [(host(1), second), (host(3), first)].into());
    rig.lose(1);
    assert_eq!(rig.state.unlisted(), [(host(3), first)].into(), "who is lost is not asked");
    assert!(rig.state.refreshes_inventory(&host(3), &as_of(first, 3, &[2, 3])));
    report(&mut rig, 3, as_of(first, 3, &[2, 3]));
    assert_eq!(owner(&rig, 2), (host(3), InstanceState::Running));
    assert_eq!(rig.state.unlisted().get(&host(3)), None);
}

#[test]
fn host_is_asked_again_when_another_has_since_listed_the_guest_as_incoming() {
    let mut rig = Rig::green();
    let before = LogIndex(rig.index);
    report(&mut rig, 2, as_of(before, 2, &[]));
    report(&mut rig, 1, as_of(LogIndex(1), 1, &[1, 2]));
    assert_eq!(owner(&rig, 2).0, host(2), "the list is from before it was given to its owner");
    let mut coming = as_of(LogIndex(rig.index), 3, &[2, 3]);
    coming.instances[0].state = InstanceState::Moving;
    report(&mut rig, 3, coming);
    let listed = LogIndex(rig.index);
    assert_eq!(rig.state.unlisted().get(&host(3)), None, "nobody has listed it since");
    report(&mut rig, 1, as_of(before, 1, &[1, 2]));
    assert_eq!(owner(&rig, 2).0, host(2), "it may have gone from there to host 3");
    assert_eq!(rig.state.unlisted().get(&host(1)), Some(&listed));
    report(&mut rig, 1, as_of(listed, 1, &[1, 2]));
    assert_eq!(owner(&rig, 2).0, host(1));
}

#[test]
fn claim_waits_for_a_living_host_that_listed_the_guest_concurrently() {
    let mut rig = Rig::green();
    let before = LogIndex(rig.index);
    report(&mut rig, 1, as_of(before, 1, &[1, 2]));
    report(&mut rig, 3, as_of(before, 3, &[2, 3]));
    let token = rig.fence(3);
    let proven = LogIndex(rig.index);
    report(&mut rig, 2, as_of(proven, 2, &[]));
    assert_eq!(owner(&rig, 2), (host(2), InstanceState::Stopped), "host 1 listed it earlier");
    assert_eq!(rig.state.unlisted().get(&host(1)), Some(&proven));
    assert!(awaited_inventories(&rig.state).eq([(&host(3), &host(1))]), "host 2 has told");
    rig.ok(Change::ClusterUpgrade { to: Version::NEWEST });
    for needed in [host(1), host(3)] {
        assert!(matches!(rig.refused(Change::HostRelease { host: needed }), Rejected::Conflict(_)));
    }
    report(&mut rig, 1, as_of(proven, 1, &[1]));
    assert!(awaited_inventories(&rig.state).eq([(&host(3), &host(2))]));
    report(&mut rig, 2, as_of(proven, 2, &[]));
    rig.ok(plan(token, 2, to(1, 1)));
}

#[test]
fn only_a_running_copy_on_a_third_host_drops_a_claim() {
    for state in [InstanceState::Moving, InstanceState::Crashed, InstanceState::Running] {
        let mut rig = Rig::green();
        list_now(&mut rig, 3, 3, &[2, 3]);
        let token = rig.fence(3);
        let mut list = as_of(LogIndex(rig.index), 1, &[1, 2]);
        list.instances[1].state = state;
        let lives = state == InstanceState::Running;
        assert_eq!(rig.state.advances_claim(&host(1), &list), lives, "{state:?}");
        report(&mut rig, 1, list);
        list_now(&mut rig, 1, 1, &[1]);
        list_now(&mut rig, 2, 2, &[]);
        let recovered = rig.apply(plan(token, 2, to(1, 1))).reply.is_ok();
        assert_eq!(recovered, !lives, "{state:?}");
    }
}

#[test]
fn claim_is_dropped_by_a_crash_on_the_owner_but_not_by_a_lost_hosts_inventory() {
    let mut rig = Rig::green();
    list_now(&mut rig, 3, 3, &[2, 3]);
    let token = rig.fence(3);
    rig.lose(1);
    assert!(!rig.state.advances_claim(&host(1), &as_of(LogIndex(rig.index), 1, &[1, 2])));
    let mut list = as_of(LogIndex(rig.index), 2, &[2]);
    list.instances[0].state = InstanceState::Crashed;
    assert!(rig.state.advances_claim(&host(2), &list));
    report(&mut rig, 2, list);
    assert_eq!(owner(&rig, 2), (host(2), InstanceState::Crashed));
    assert_eq!(rig.refused(plan(token, 2, to(2, 2))), Rejected::NoAssignment(instance(2)));
}

#[test]
fn claim_is_dropped_when_an_unenrolled_owner_still_runs_the_guest() {
    let mut rig = Rig::green();
    rig.join(4);
    list_now(&mut rig, 4, 4, &[4]);
    list_now(&mut rig, 3, 3, &[3, 4]);
    let token = rig.fence(3);
    assert_eq!(owner(&rig, 4), (host(4), InstanceState::Running));
    assert_eq!(rig.state.unlisted(), [(host(4), LogIndex(rig.index))].into());
    list_now(&mut rig, 4, 4, &[4]);
    assert_eq!(owner(&rig, 4), (host(4), InstanceState::Running));
    assert_eq!(rig.state.unlisted(), [].into());
    assert!(matches!(rig.refused(plan(token, 4, to(1, 1))), Rejected::NoAssignment(_)));
}

#[test]
fn claim_is_dropped_when_a_third_host_runs_the_guest_after_the_proof() {
    let (mut rig, _) = died_while_its_owner_was_away();
    list_now(&mut rig, 1, 1, &[1, 2, 3]);
    list_now(&mut rig, 1, 1, &[1, 3]);
    rig.vote_all(2, Verdict::Alive { boot: boot(2) });
    list_now(&mut rig, 2, 2, &[]);
    assert_eq!(owner(&rig, 2), (host(2), InstanceState::Stopped), "it has ended there");
}

#[test]
fn stopped_definition_on_the_source_does_not_prevent_the_recovery() {
    let (mut rig, token) = died_while_its_owner_was_away();
    rig.vote_all(2, Verdict::Alive { boot: boot(2) });
    let mut list = as_of(LogIndex(rig.index), 2, &[2]);
    list.instances[0].state = InstanceState::Stopped;
    report(&mut rig, 2, list);
    rig.ok(plan(token, 2, to(1, 1)));
}

#[test]
fn guest_listed_by_two_dead_hosts_is_recovered_under_the_later_fence() {
    let (mut rig, _) = died_while_its_owner_was_away();
    report(&mut rig, 1, as_of(LogIndex(1), 1, &[1, 2, 3]));
    let token = rig.fence(1);
    rig.vote_all(2, Verdict::Alive { boot: boot(2) });
    list_now(&mut rig, 2, 2, &[]);
    assert_eq!(owner(&rig, 2), (host(1), InstanceState::Running));
    rig.ok(plan(token, 2, to(3, 13)));
}

#[test]
fn inventory_from_before_an_assignment_does_not_complete_it() {
    let mut rig = Rig::green();
    let before = LogIndex(rig.index);
    report(&mut rig, 3, as_of(before, 3, &[2, 3]));
    let token = rig.fence(2);
    rig.ok(plan(token, 2, to(3, 3)));
    let ordered = LogIndex(rig.index);
    let is_open = |rig: &Rig| rig.state.instance(&instance(2)).unwrap().assignment().is_some();
    assert_eq!(rig.state.unlisted().get(&host(3)), Some(&ordered), "it is asked");
    report(&mut rig, 3, as_of(before, 3, &[2, 3]));
    assert!(is_open(&rig));
    assert!(rig.state.refreshes_inventory(&host(3), &as_of(ordered, 3, &[2, 3])));
    report(&mut rig, 3, as_of(ordered, 3, &[2, 3]));
    assert!(!is_open(&rig));
    assert_eq!(owner(&rig, 2), (host(3), InstanceState::Running));
}

#[test]
fn third_hosts_inventory_from_before_an_assignment_does_not_change_the_owner() {
    let mut rig = Rig::green();
    let before = LogIndex(rig.index);
    let token = rig.fence(2);
    rig.ok(plan(token, 2, to(3, 3)));
    let ordered = LogIndex(rig.index);
    report(&mut rig, 1, as_of(before, 1, &[1, 2]));
    assert!(rig.state.instance(&instance(2)).unwrap().assignment().is_some());
    assert_eq!(rig.state.unlisted().get(&host(1)), Some(&ordered), "it is asked");
    report(&mut rig, 1, as_of(ordered, 1, &[1, 2]));
    assert_eq!(owner(&rig, 2), (host(1), InstanceState::Running));
}

/// Instance 2 was moved from host 2, which is not heard, to host 3, which died and is admitted in another boot.
fn died_while_its_owner_was_away() -> (Rig, Token) {
    let mut rig = Rig::green();
    list_now(&mut rig, 3, 3, &[2, 3]);
    rig.lose(2);
    let token = rig.fence(3);
    rig.ok(plan(token, 3, to(1, 1)));
    list_now(&mut rig, 1, 1, &[1, 3]);
    list_now(&mut rig, 3, 13, &[]);
    rig.vote_all(3, Verdict::Alive { boot: boot(13) });
    rig.clock += 3_600_000;
    rig.ok(Change::HostAdmit { host: host(3), boot: boot(13) });
    assert_eq!(owner(&rig, 2), (host(2), InstanceState::Running), "nobody can tell yet");
    (rig, token)
}

#[test]
fn guest_of_a_dead_target_is_recovered_once_its_regained_owner_reports() {
    let (mut rig, token) = died_while_its_owner_was_away();
    let admitted = LogIndex(rig.index);
    rig.vote_all(2, Verdict::Alive { boot: boot(2) });
    let proven = rig.state.instance(&instance(2)).unwrap().may_have_died.as_ref().unwrap().proven_at;
    assert!(proven < admitted);
    assert!(rig.state.unlisted()[&host(2)] > admitted, "it is asked for what is there now");
    let list = |at| as_of(at, 2, &[]);
    report(&mut rig, 2, list(LogIndex(proven.0 - 1)));
    assert_eq!(owner(&rig, 2), (host(2), InstanceState::Stopped), "it may have been moved back since");
    assert!(rig.state.advances_claim(&host(2), &list(proven)));
    report(&mut rig, 2, list(proven));
    assert_eq!(owner(&rig, 2), (host(3), InstanceState::Running));
    rig.ok(plan(token, 2, to(1, 1)));
    list_now(&mut rig, 2, 2, &[]);
    assert_eq!(rig.state.unlisted(), [].into());
}

#[test]
fn third_hosts_inventory_from_before_the_proof_does_not_make_it_the_owner() {
    let (mut rig, token) = died_while_its_owner_was_away();
    let proven = rig.state.instance(&instance(2)).unwrap().may_have_died.as_ref().unwrap().proven_at;
    report(&mut rig, 1, as_of(LogIndex(proven.0 - 1), 1, &[1, 2, 3]));
    rig.vote_all(2, Verdict::Alive { boot: boot(2) });
    list_now(&mut rig, 2, 2, &[]);
    assert_eq!(owner(&rig, 2).0, host(2), "host 1 may have had it before");
    assert_eq!(rig.state.unlisted().get(&host(1)), Some(&proven));
    report(&mut rig, 1, as_of(proven, 1, &[1, 3]));
    list_now(&mut rig, 2, 2, &[]);
    rig.ok(plan(token, 2, to(1, 1)));
}

#[test]
fn guest_that_migrated_back_to_its_lost_owner_is_not_recovered() {
    let (mut rig, _) = died_while_its_owner_was_away();
    rig.vote_all(2, Verdict::Alive { boot: boot(2) });
    list_now(&mut rig, 2, 2, &[2]);
    assert_eq!(rig.state.unlisted(), [].into());
    list_now(&mut rig, 2, 2, &[]);
    assert_eq!(owner(&rig, 2), (host(2), InstanceState::Stopped), "it has ended");
}

#[test]
fn guest_that_migrated_onward_while_its_owner_was_lost_is_not_recovered() {
    let (mut rig, token) = died_while_its_owner_was_away();
    list_now(&mut rig, 1, 1, &[1, 2, 3]);
    rig.vote_all(2, Verdict::Alive { boot: boot(2) });
    list_now(&mut rig, 2, 2, &[]);
    assert_eq!(owner(&rig, 2), (host(1), InstanceState::Running));
    assert_eq!(rig.refused(plan(token, 2, to(3, 13))), Rejected::NoAssignment(instance(2)));
}

#[test]
fn claim_waits_for_a_lost_third_host_that_listed_the_guest() {
    let (mut rig, token) = died_while_its_owner_was_away();
    report(&mut rig, 1, as_of(LogIndex(1), 1, &[1, 2, 3]));
    rig.lose(1);
    rig.vote_all(2, Verdict::Alive { boot: boot(2) });
    let now = LogIndex(rig.index);
    report(&mut rig, 2, as_of(now, 2, &[]));
    assert_eq!(owner(&rig, 2), (host(2), InstanceState::Stopped), "host 1 may run it");
    assert!(!rig.state.advances_claim(&host(2), &as_of(now, 2, &[])));
    list_now(&mut rig, 1, 1, &[1, 3]);
    assert!(rig.state.advances_claim(&host(2), &as_of(now, 2, &[])), "the same list tells now");
    report(&mut rig, 2, as_of(now, 2, &[]));
    rig.ok(plan(token, 2, to(3, 13)));
}

#[test]
fn guest_with_an_open_claim_is_recovered_when_its_owner_is_fenced() {
    for owner_lists in [false, true] {
        let (mut rig, died) = died_while_its_owner_was_away();
        if owner_lists {
            rig.vote_all(2, Verdict::Alive { boot: boot(2) });
            report(&mut rig, 2, as_of(LogIndex(1), 2, &[]));
            rig.lose(2);
        }
        let HostState::Lost { at, .. } = rig.state.host(&host(2)).unwrap().state else { panic!("it is lost") };
        rig.ok(Change::FenceDecide { host: host(2), lost_at: at });
        let token = Token(LogIndex(rig.index));
        let permit = rig.permit(token);
        rig.ok(Change::FenceResult { token, permit, outcomes: vec![OFF] });
        let with = if owner_lists { died } else { token };
        rig.ok(plan(with, 2, to(1, 1)));
    }
}

#[test]
fn guest_that_migrated_to_a_fenced_hosts_new_boot_is_recovered_after_another_reboot() {
    let mut rig = Rig::green();
    let token = rig.fence(3);
    rig.ok(plan(token, 3, to(1, 1)));
    list_now(&mut rig, 1, 1, &[1, 3]);
    list_now(&mut rig, 3, 13, &[2]);
    list_now(&mut rig, 3, 23, &[]);
    let over = LogIndex(rig.index);
    assert_eq!(rig.state.unlisted(), [(host(2), over)].into());
    report(&mut rig, 2, as_of(LogIndex(over.0 - 1), 2, &[]));
    assert_eq!(rig.refused(plan(token, 2, to(1, 1))), Rejected::NoAssignment(instance(2)), "it may be back since");
    report(&mut rig, 2, as_of(over, 2, &[]));
    rig.ok(plan(token, 2, to(1, 1)));
}
