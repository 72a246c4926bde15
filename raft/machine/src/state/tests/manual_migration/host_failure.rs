//! Migrations whose source or target fails before the guest's owner has changed in the log.

use super::owner;
use crate::command::{AgentReport, Change, Verdict};
use crate::event::Event;
use crate::outcome::InstanceState;
use crate::reply::Rejected;
use crate::state::tests::recovery::{plan, to};
use crate::state::tests::rig::{OFF, Rig, boot, host, instance, operator};
use crate::state::{HostState, ProofClass, Settings};
use crate::token::{LogIndex, Token};
use crate::work::{Stray, Work};

/// Returns what host 3 says while instance 2 is moved there.
fn coming(boot_number: u8) -> AgentReport {
    let mut report = Rig::list(boot_number, &[2, 3]);
    report.instances[0].state = InstanceState::Moving;
    report
}

/// Instance 2 was moved from host 2 to host 3, which listed it and died; its owner's list comes this much later.
fn listed_late(pause: u64) -> (Rig, Token) {
    let mut rig = Rig::green();
    rig.report(3, 3, &[2, 3]);
    let token = rig.fence(3);
    rig.clock += pause;
    rig.report(2, 2, &[]);
    (rig, token)
}

#[test]
fn guest_of_a_dead_target_is_recovered_however_late_its_source_reports() {
    for pause in [0, 60_001] {
        let (mut rig, token) = listed_late(pause);
        rig.ok(plan(token, 2, to(1, 1)));
    }
}

#[test]
fn unprotected_guest_of_a_dead_target_is_not_recovered() {
    let mut rig = Rig::green();
    for (number, running) in [(2, &[2][..]), (3, &[2, 3])] {
        let mut report = Rig::list(number, running);
        report.instances[0].ha_enabled = false;
        rig.ok(Change::AgentReport { host: host(number), report });
    }
    rig.fence(3);
    assert_eq!(rig.state.unlisted(), [].into(), "nobody is asked for it");
    rig.report(2, 2, &[]);
    assert_eq!(rig.state.instance(&instance(2)).unwrap().recovery, None);
}

#[test]
fn guest_that_its_owner_lists_after_the_targets_fence_is_not_recovered() {
    let mut rig = Rig::green();
    rig.report(3, 3, &[2, 3]);
    rig.fence(3);
    let proven = LogIndex(rig.index);
    assert_eq!(rig.state.unlisted(), [(host(2), proven)].into(), "its owner is asked");
    let list = |as_of| AgentReport { as_of: Some(LogIndex(as_of)), ..Rig::list(2, &[2]) };
    assert!(!rig.state.advances_claim(&host(2), &list(proven.0 - 1)), "it may have gone since");
    assert!(rig.state.advances_claim(&host(2), &list(proven.0)));
    rig.ok(Change::AgentReport { host: host(2), report: list(proven.0) });
    assert_eq!(rig.state.unlisted(), [].into());
    rig.report(2, 2, &[]);
    assert_eq!(owner(&rig, 2), (host(2), InstanceState::Stopped), "it ended");
}

#[test]
fn incoming_guest_of_a_dead_target_is_not_recovered_without_a_reported_departure() {
    let mut rig = Rig::green();
    rig.ok(Change::AgentReport { host: host(3), report: coming(3) });
    rig.fence(3);
    let proven = LogIndex(rig.index);
    assert_eq!(rig.state.unlisted(), [(host(2), proven)].into(), "its owner may say that it went there");
    rig.report(2, 2, &[]);
    assert_eq!(owner(&rig, 2), (host(2), InstanceState::Stopped));
    assert_eq!(rig.state.unlisted(), [].into());
}

#[test]
fn target_becomes_the_owner_only_once_it_lists_the_guest_as_running() {
    let mut rig = Rig::green();
    rig.ok(Change::AgentReport { host: host(3), report: coming(3) });
    rig.report(2, 2, &[]);
    assert_eq!(owner(&rig, 2), (host(2), InstanceState::Stopped));
    rig.report(3, 3, &[2, 3]);
    assert_eq!(owner(&rig, 2), (host(3), InstanceState::Running), "it has arrived");
}

#[test]
fn guest_is_recovered_when_its_target_reboots_before_the_source_reports() {
    for owner_lists_before_the_proof in [true, false] {
        let mut rig = Rig::green();
        rig.report(3, 3, &[2, 3]);
        rig.report(3, 13, &[]);
        let HostState::Lost { at, .. } = rig.state.host(&host(3)).unwrap().state else { panic!("it is lost") };
        rig.ok(Change::FenceDecide { host: host(3), lost_at: at });
        let token = Token(LogIndex(rig.index));
        if owner_lists_before_the_proof {
            rig.report(2, 2, &[]);
        }
        rig.ok(Change::FenceNewBoot { token, boot: boot(13) });
        rig.report(2, 2, &[]);
        rig.ok(plan(token, 2, to(1, 1)));
    }
}

#[test]
fn dropping_one_claim_on_a_rebooted_host_keeps_its_other_claims() {
    let mut rig = Rig::green();
    rig.report(3, 3, &[1, 2, 3]);
    rig.report(3, 13, &[]);
    let HostState::Lost { at, .. } = rig.state.host(&host(3)).unwrap().state else { panic!("it is lost") };
    rig.ok(Change::FenceDecide { host: host(3), lost_at: at });
    let token = Token(LogIndex(rig.index));
    rig.ok(Change::FenceNewBoot { token, boot: boot(13) });
    rig.report(2, 2, &[2]);
    rig.report(2, 2, &[]);
    assert_eq!(owner(&rig, 2), (host(2), InstanceState::Stopped), "it lived, and has ended");
    rig.report(1, 1, &[]);
    rig.ok(plan(token, 1, to(2, 2)));
}

#[test]
fn guest_is_recovered_however_often_its_target_reboots() {
    let mut rig = Rig::green();
    rig.report(3, 3, &[2, 3]);
    rig.report(3, 13, &[]);
    let HostState::Lost { at, .. } = rig.state.host(&host(3)).unwrap().state else { panic!("it is lost") };
    rig.report(3, 14, &[]);
    rig.ok(Change::FenceDecide { host: host(3), lost_at: at });
    let token = Token(LogIndex(rig.index));
    rig.report(3, 15, &[]);
    rig.ok(Change::FenceNewBoot { token, boot: boot(15) });
    rig.report(3, 16, &[]);
    rig.report(2, 2, &[]);
    rig.ok(plan(token, 2, to(1, 1)));
    assert_eq!(owner(&rig, 2), (host(3), InstanceState::Running));
}

/// Instance 2 was moved to host 3, which listed it, and came back without it and died again before instance 2's owner said
/// anything.
fn dead_twice() -> Rig {
    let mut rig = Rig::green();
    rig.report(3, 3, &[2, 3]);
    let first = rig.fence(3);
    rig.ok(plan(first, 3, to(1, 1)));
    rig.report(1, 1, &[1, 3]);
    rig.report(3, 13, &[]);
    rig.by = operator();
    rig.clock += 60_000;
    rig.ok(Change::HostConfirmDead { host: host(3), reason: "its board smokes".into(), boot: None });
    rig
}

#[test]
fn guest_is_recovered_when_its_target_is_fenced_twice() {
    let mut rig = dead_twice();
    let second = Token(LogIndex(rig.index));
    rig.report(2, 2, &[]);
    rig.ok(plan(second, 2, to(1, 1)));
    assert_eq!(owner(&rig, 2), (host(3), InstanceState::Running));
}

#[test]
fn second_fence_does_not_restart_a_guest_that_was_recovered_and_then_stopped() {
    let mut rig = dead_twice();
    rig.report(1, 1, &[1]);
    assert_eq!(owner(&rig, 3), (host(1), InstanceState::Stopped), "its user has ended it");
}

#[test]
fn regained_target_becomes_the_owner_only_after_a_fresh_inventory() {
    let mut rig = Rig::green();
    rig.report(2, 2, &[]);
    rig.lose(3);
    rig.report(3, 3, &[2, 3]);
    rig.fence(2);
    assert_eq!(owner(&rig, 2), (host(2), InstanceState::Stopped));
    rig.vote_all(3, Verdict::Alive { boot: boot(3) });
    assert_eq!(owner(&rig, 2), (host(2), InstanceState::Stopped), "it may have gone since host 3 was lost");
    rig.report(3, 3, &[2, 3]);
    assert_eq!(owner(&rig, 2), (host(3), InstanceState::Running));
}

#[test]
fn guest_that_migrated_to_a_host_during_its_fence_is_recovered() {
    let mut rig = Rig::green();
    let gone = rig.fence(2);
    let token = rig.decide(3);
    rig.ok(plan(gone, 2, to(1, 1)));
    rig.report(1, 1, &[1, 2]);
    rig.report(3, 3, &[2, 3]);
    let permit = rig.permit(token);
    rig.ok(Change::FenceResult { token, permit, outcomes: vec![OFF] });
    rig.report(1, 1, &[1]);
    rig.ok(plan(token, 2, to(1, 1)));
}

#[test]
fn guest_that_stops_soon_after_its_recovery_stays_stopped() {
    let mut rig = Rig::green();
    let token = rig.fence(2);
    rig.ok(plan(token, 2, to(3, 3)));
    rig.report(3, 3, &[2, 3]);
    rig.report(3, 3, &[3]);
    assert_eq!(owner(&rig, 2), (host(3), InstanceState::Stopped));
}

#[test]
fn only_copy_that_migrated_to_a_returned_host_keeps_running_and_is_adopted_on_admission() {
    let mut rig = Rig::green();
    let token = rig.fence(2);
    rig.ok(plan(token, 2, to(1, 1)));
    rig.report(1, 1, &[1, 2]);
    let mut moving = Rig::list(12, &[1]);
    moving.instances[0].state = InstanceState::Moving;
    rig.ok(Change::AgentReport { host: host(2), report: moving });
    rig.report(2, 12, &[1]);
    assert_eq!(rig.state.work(), Vec::<Work>::new(), "its owner's list is late");
    rig.report(1, 1, &[2]);
    assert_eq!(rig.state.work(), Vec::<Work>::new(), "its owner has let it go");
    rig.vote_all(2, Verdict::Alive { boot: boot(12) });
    rig.clock += 60_000;
    let events = rig.apply(Change::HostAdmit { host: host(2), boot: boot(12) }).events;
    let moved = Event::InstanceMoved { instance: instance(1), from: host(1), to: host(2) };
    assert_eq!(events, [Event::HostAdmitted { host: host(2), boot: boot(12) }, moved]);
}

#[test]
fn copy_that_a_returned_host_starts_is_stopped_even_if_the_owners_copy_has_stopped() {
    let mut rig = Rig::green();
    let token = rig.fence(2);
    rig.ok(plan(token, 2, to(1, 1)));
    rig.report(1, 1, &[1, 2]);
    rig.report(1, 1, &[1]);
    rig.report(2, 12, &[2]);
    let stray = Stray { host: host(2), boot: boot(12) };
    assert_eq!(rig.state.strays(&instance(2)), [stray]);
    assert_eq!(rig.state.strays(&instance(1)), []);
    assert!(matches!(rig.state.work()[..], [Work::Stop(_)]));
}

#[test]
fn target_becomes_the_owner_once_the_fenced_source_cannot_have_the_guest() {
    let proofs = [ProofClass::PowerOffVerified, ProofClass::Human].into();
    let mut rig = Rig::green();
    rig.ok(Change::SettingsSet { settings: Settings { proofs, ..Settings::default() } });
    rig.report(2, 2, &[]);
    let token = rig.decide(2);
    rig.report(3, 3, &[2, 3]);
    assert_eq!(owner(&rig, 2), (host(2), InstanceState::Stopped), "its owner may have it again");
    let permit = rig.permit(token);
    let mut comes_back = rig.state.clone();
    rig.ok(Change::FenceResult { token, permit, outcomes: vec![OFF] });
    assert_eq!(owner(&rig, 2), (host(3), InstanceState::Running));

    std::mem::swap(&mut rig.state, &mut comes_back);
    rig.report(3, 3, &[3]);
    rig.ok(Change::FenceResult { token, permit, outcomes: vec![OFF] });
    rig.report(2, 12, &[2]);
    rig.report(3, 3, &[2, 3]);
    assert_eq!(owner(&rig, 2), (host(2), InstanceState::Stopped), "its owner has it again");
    rig.report(2, 12, &[]);
    let mut is_admitted = rig.state.clone();
    rig.report(3, 3, &[3]);
    rig.report(3, 3, &[2, 3]);
    assert_eq!(owner(&rig, 2), (host(3), InstanceState::Running));

    std::mem::swap(&mut rig.state, &mut is_admitted);
    rig.vote_all(2, Verdict::Alive { boot: boot(12) });
    rig.clock += 60_000;
    rig.ok(Change::HostAdmit { host: host(2), boot: boot(12) });
    assert_eq!(owner(&rig, 2), (host(3), InstanceState::Running), "its owner does not have it");
}

#[test]
fn incoming_copy_restricts_the_recovery_to_its_host_and_does_not_complete_it() {
    let mut rig = Rig::green();
    rig.ok(Change::AgentReport { host: host(3), report: coming(3) });
    let token = rig.fence(2);
    assert_eq!(rig.refused(plan(token, 2, to(1, 1))), Rejected::NoAssignment(instance(2)), "it may go on there");
    rig.ok(plan(token, 2, to(3, 3)));
    rig.ok(Change::AgentReport { host: host(3), report: coming(3) });
    assert!(rig.state.instance(&instance(2)).unwrap().assignment().is_some(), "it does not run yet");
    rig.report(3, 3, &[3]);
    assert!(
        rig.state.instance(&instance(2)).unwrap().assignment().is_some(),
        "it went with its source; the order stands"
    );
    rig.report(3, 3, &[2, 3]);
    assert_eq!(owner(&rig, 2), (host(3), InstanceState::Running));
}
