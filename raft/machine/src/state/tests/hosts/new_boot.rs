//! New boots of a host: their order, whether a fence covers them, and their admission.

use crate::command::{AgentReport, Change, Destination, Move, Parking, Verdict};
use crate::event::Event;
use crate::reason::Reason;
use crate::reply::Rejected;
use crate::state::tests::recovery::{plan, to};
use crate::state::tests::rig::{OFF, Rig, boot, host, instance};
use crate::state::{HostState, ProofClass, Settings};
use crate::time::Millis;
use crate::token::LogIndex;

fn boot_report(boot_number: u8, as_of: u64) -> Change {
    let report = AgentReport { as_of: Some(LogIndex(as_of)), ..Rig::list(boot_number, &[]) };
    Change::AgentReport { host: host(2), report }
}

#[test]
fn new_boot_is_accepted_only_if_its_report_postdates_the_previous_boots_first() {
    let mut rig = Rig::green();
    let first = rig.state.new_boot_since(&host(2), boot(12)).unwrap();
    assert_eq!(rig.state.new_boot_since(&host(2), boot(2)), None, "it is the one that is known");
    assert_eq!(rig.refused(boot_report(12, first.0 - 1)), Rejected::WrongBoot(host(2)));
    rig.ok(boot_report(22, first.0));
    assert_eq!(rig.last_event(), Event::HostRebooted { host: host(2), boot: boot(22) });
    let second = LogIndex(rig.index);
    assert_eq!(rig.state.new_boot_since(&host(2), boot(12)), Some(second));
    rig.refused(boot_report(12, second.0 - 1));
    let facts = rig.state.host(&host(2)).unwrap().agent.clone().unwrap();
    assert_eq!(
        (facts.boot, facts.boot_at, facts.earlier),
        (boot(22), second, vec![boot(2)]),
        "what was late is nothing"
    );
    rig.report(2, 22, &[]);
    assert_eq!(rig.state.host(&host(2)).unwrap().agent.as_ref().unwrap().boot_at, second);
}

#[test]
fn new_boot_is_admitted_only_after_late_power_orders_have_expired() {
    let mut rig = Rig::green();
    rig.report(2, 2, &[]);
    rig.fence(2);
    rig.vote_all(2, Verdict::Alive { boot: boot(12) });
    let admit = Change::HostAdmit { host: host(2), boot: boot(12) };
    assert_eq!(rig.refused(admit.clone()), Rejected::WrongBoot(host(2)));
    rig.report(2, 12, &[]);
    assert_eq!(rig.refused(admit.clone()), Rejected::Held(Reason::WaitsForPermits));
    rig.clock += 30_000;
    rig.ok(admit);
    assert_eq!(rig.state.host(&host(2)).unwrap().state, HostState::Up { boot: boot(12) });
}

#[test]
fn new_boot_is_admitted_only_when_a_majority_hears_it() {
    let mut rig = Rig::green();
    rig.report(2, 2, &[]);
    rig.fence(2);
    rig.report(2, 12, &[]);
    rig.clock += 30_000;
    let admit = Change::HostAdmit { host: host(2), boot: boot(12) };
    rig.vote(1, 2, Verdict::Alive { boot: boot(12) });
    let waits = Rejected::Held(Reason::WaitsForHeartbeats { heard: 1, needed: 2 });
    assert_eq!(rig.refused(admit.clone()), waits);
    rig.vote(2, 2, Verdict::Alive { boot: boot(12) });
    rig.ok(admit);
}

#[test]
fn late_report_of_a_fenced_boot_is_refused() {
    let mut rig = Rig::green();
    let token = rig.decide(2);
    rig.report(2, 12, &[]);
    rig.ok(Change::FenceNewBoot { token, boot: boot(12) });
    let late = AgentReport {
        boot: boot(2),
        system_uuid: None,
        memory_mib: 1024,
        instances: Vec::new(),
        cannot_refuse: false,
        listed: Millis(0),
        as_of: None,
        details: Default::default(),
    };
    let late = Change::AgentReport { host: host(2), report: late };
    assert_eq!(rig.refused(late.clone()), Rejected::WrongBoot(host(2)));
    rig.ok(Change::RecoveryPlan {
        token,
        moves: vec![Move { instance: instance(2), to: Destination::Parked(Parking::NoRoom) }],
    });
    rig.vote_all(2, Verdict::Alive { boot: boot(12) });
    rig.ok(Change::HostAdmit { host: host(2), boot: boot(12) });
    assert_eq!(rig.refused(late), Rejected::WrongBoot(host(2)));
    assert_eq!(rig.state.host(&host(2)).unwrap().up_boot(), Some(boot(12)));
}

#[test]
fn power_off_proof_covers_a_boot_reported_before_the_permit() {
    let mut rig = Rig::green();
    let proofs = [ProofClass::PowerOffVerified, ProofClass::Human].into();
    rig.ok(Change::SettingsSet { settings: Settings { proofs, ..Settings::default() } });
    let token = rig.decide(2);
    rig.report(2, 12, &[2]);
    let permit = rig.permit(token);
    rig.ok(Change::FenceResult { token, permit, outcomes: vec![OFF] });
    rig.ok(plan(token, 2, to(1, 1)));
}

#[test]
fn power_off_proof_does_not_cover_a_boot_reported_after_the_permit() {
    let mut rig = Rig::green();
    let proofs = [ProofClass::PowerOffVerified, ProofClass::Human].into();
    rig.ok(Change::SettingsSet { settings: Settings { proofs, ..Settings::default() } });
    let token = rig.decide(2);
    let permit = rig.permit(token);
    rig.report(2, 12, &[2]);
    rig.ok(Change::FenceResult { token, permit, outcomes: vec![OFF] });
    assert_eq!(rig.state.host(&host(2)).unwrap().state, HostState::Fenced { token });
    assert!(matches!(rig.refused(plan(token, 2, to(1, 1))), Rejected::NoAssignment(_)), "it may run there");
    rig.report(2, 12, &[]);
    rig.ok(plan(token, 2, to(1, 1)));
}
