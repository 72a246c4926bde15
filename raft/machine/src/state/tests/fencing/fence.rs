//! Fences: the decision and its limits, permits, retries and proofs.

use crate::command::{Change, OffSeen, Verdict};
use crate::event::Event;
use crate::id::ControllerId;
use crate::outcome::{Doubt, Outcome, Refusal};
use crate::reason::Reason;
use crate::reply::{Rejected, Reply};
use crate::state::tests::rig::{OFF, Rig, boot, host};
use crate::state::{HostState, Proof, ProofClass, Settings, Stage};
use crate::time::{ClusterTime, Millis};
use crate::token::{LogIndex, Token};
use crate::work::Work;

#[test]
fn fence_decision_must_name_the_entry_that_made_the_host_lost() {
    let mut rig = Rig::green();
    let lost_at = rig.lose(2);
    let wrong = LogIndex(lost_at.0 - 1);
    assert_eq!(rig.refused(Change::FenceDecide { host: host(2), lost_at: wrong }), Rejected::NoParent(wrong));
    assert_eq!(rig.refused(Change::FenceDecide { host: host(1), lost_at }), Rejected::NoParent(lost_at));
    let token = Token(LogIndex(rig.index + 1));
    assert_eq!(rig.ok(Change::FenceDecide { host: host(2), lost_at }), Reply::Fence(token));
}

#[test]
fn brakes_hold_a_decision_back() {
    type Prepare = fn(&mut Rig);
    let table: [(Prepare, Reason); 4] = [
        (
            |rig| {
                rig.ok(Change::Disarm { reason: "work".into() });
            },
            Reason::Disarmed,
        ),
        (
            |rig| {
                rig.ok(Change::HostMaintenance { host: host(2), reason: Some("disk".into()) });
            },
            Reason::Maintenance,
        ),
        (
            |rig| {
                let change = rig.enrolment(2, 0);
                rig.ok(change);
            },
            Reason::NoFencingLevel,
        ),
        (
            |rig| {
                let settings = Settings { fences_in_flight_max: 1, ..Settings::default() };
                rig.ok(Change::SettingsSet { settings });
                rig.decide(1);
            },
            Reason::FencesInFlight { in_flight: 1, max: 1 },
        ),
    ];
    for (prepare, reason) in table {
        let mut rig = Rig::green();
        prepare(&mut rig);
        let lost_at = rig.lose(2);
        assert_eq!(rig.refused(Change::FenceDecide { host: host(2), lost_at }), Rejected::Held(reason));
    }
}

#[test]
fn minimum_healthy_holds_a_fence_back() {
    let mut rig = Rig::green();
    rig.decide(1);
    rig.decide(2);
    let lost_at = rig.lose(3);
    let settings = Settings { fences_in_flight_max: 9, ..Settings::default() };
    rig.ok(Change::SettingsSet { settings });
    let reason = Reason::MinimumHealthy { healthy: 0, hosts: 3, percent: 30 };
    assert_eq!(rig.refused(Change::FenceDecide { host: host(3), lost_at }), Rejected::Held(reason));
}

#[test]
fn tripped_storm_limit_outlasts_its_window_until_the_cluster_is_armed() {
    let mut rig = Rig::green();
    rig.ok(Change::SettingsSet { settings: Settings { storm_fences_max: 1, ..Settings::default() } });
    rig.fence(1);
    let lost_at = rig.lose(2);
    let decide = Change::FenceDecide { host: host(2), lost_at };
    assert_eq!(rig.apply(decide.clone()).events, vec![Event::StormBrakeClosed { host: host(2) }]);
    rig.clock += Settings::default().storm_window.0;
    assert_eq!(rig.refused(decide.clone()), Rejected::Held(Reason::StormBrake), "the window is over, the brake holds");
    rig.ok(Change::Arm { reason: "looked into it".into() });
    rig.ok(decide);
}

#[test]
fn only_off_read_twice_in_two_sessions_is_a_proof() {
    let seen = |reads, sessions| Outcome::Observed(OffSeen { reads, sessions, ordered: false });
    let table = [
        (vec![seen(2, 2)], true),
        (vec![seen(2, 1)], false),
        (vec![seen(1, 2)], false),
        (vec![Outcome::Unknown(Doubt::Timeout)], false),
        (vec![Outcome::Refused(Refusal::WrongMachine)], false),
        (vec![], false),
        (vec![OFF, OFF], false),
    ];
    for (outcomes, proven) in table {
        let mut rig = Rig::green();
        let token = rig.decide(2);
        let permit = rig.permit(token);
        rig.ok(Change::FenceResult { token, permit, outcomes: outcomes.clone() });
        let is_proven = matches!(rig.state.fence(&token).unwrap().stage, Stage::Proven { .. });
        assert_eq!(is_proven, proven, "{outcomes:?}");
    }
}

#[test]
fn a_result_without_its_permit_is_refused() {
    let mut rig = Rig::green();
    let token = rig.decide(2);
    let stranger = LogIndex(3);
    let result = |permit| Change::FenceResult { token, permit, outcomes: vec![OFF] };
    assert_eq!(rig.refused(result(stranger)), Rejected::NoParent(stranger));
    let permit = rig.permit(token);
    rig.ok(Change::FenceResult { token, permit, outcomes: vec![Outcome::Unknown(Doubt::Timeout)] });
    assert_eq!(rig.refused(result(permit)), Rejected::NoParent(permit), "one result ends a permit");
}

#[test]
fn permit_is_refused_for_too_long_a_life_a_non_voter_or_the_wrong_level() {
    let mut rig = Rig::green();
    let token = rig.decide(2);
    let long = Change::PermitGrant { token, executor: ControllerId(1), level: 0, life: Millis(20_001) };
    assert!(matches!(rig.refused(long), Rejected::Invalid(_)));
    let stranger = Change::PermitGrant { token, executor: ControllerId(4), level: 0, life: Millis(1) };
    assert_eq!(rig.refused(stranger), Rejected::NotAVoter(ControllerId(4)));
    let elsewhere = Change::PermitGrant { token, executor: ControllerId(1), level: 1, life: Millis(1) };
    assert_eq!(rig.refused(elsewhere), Rejected::NoParent(token.0));
}

fn attempts(rig: &mut Rig, token: Token, outcome: &Outcome<OffSeen>, count: usize) -> Vec<(u8, u64)> {
    let mut seen = Vec::new();
    for _ in 0..count {
        let Some(Work::Fence(work)) = rig.state.work().into_iter().next() else { break };
        seen.push((work.level, work.not_before.0 - rig.clock));
        rig.clock = work.not_before.0;
        let permit = rig.permit(token);
        rig.ok(Change::FenceResult { token, permit, outcomes: vec![outcome.clone()] });
    }
    seen
}

#[test]
fn unknown_outcomes_are_retried_with_backoff_on_each_level_before_an_operator_is_needed() {
    let mut rig = Rig::green();
    let change = rig.enrolment(2, 2);
    rig.ok(change);
    let token = rig.decide(2);
    let seen = attempts(&mut rig, token, &Outcome::Unknown(Doubt::Timeout), 8);
    assert_eq!(seen, [(0, 0), (0, 1000), (0, 2000), (1, 0), (1, 1000), (1, 2000), (0, 30_000), (1, 0)]);
    assert_eq!(rig.state.fence(&token).unwrap().stage, Stage::NeedsHuman);
    let calls = rig.state.events_from(0).filter(|row| matches!(row.event, Event::FenceNeedsHuman { .. })).count();
    assert_eq!(calls, 1, "a person is called once");
}

#[test]
fn refused_password_is_not_retried_at_cluster_version_1_until_a_new_enrolment() {
    let mut rig = Rig::green();
    let token = rig.decide(2);
    let seen = attempts(&mut rig, token, &Outcome::Refused(Refusal::Credentials), 5);
    assert_eq!(seen, [(0, 0)]);
    assert_eq!(rig.state.work(), Vec::new());
    let change = rig.enrolment(2, 1);
    rig.ok(change);
    assert_eq!(rig.state.work().len(), 1, "a new enrolment is a new chance");
}

#[test]
fn a_permit_that_ran_out_is_no_refusal_of_the_device() {
    let mut rig = Rig::green();
    let token = rig.decide(2);
    let seen = attempts(&mut rig, token, &Outcome::Refused(Refusal::PermitEnded), 2);
    assert_eq!(seen, [(0, 0), (0, 1000)]);
}

#[test]
fn a_new_boot_proves_the_old_one_dead() {
    let mut rig = Rig::green();
    let token = rig.decide(2);
    let same = Change::FenceNewBoot { token, boot: boot(2) };
    assert_eq!(rig.refused(same), Rejected::WrongBoot(host(2)));
    rig.report(2, 12, &[]);
    rig.ok(Change::FenceNewBoot { token, boot: boot(12) });
    let stage = rig.state.fence(&token).unwrap().stage.clone();
    assert_eq!(stage, Stage::Proven { at: LogIndex(rig.index), proof: Proof::NewBootId { boot: boot(12) } });
}

#[test]
fn fence_result_from_before_a_new_enrolment_is_refused() {
    let mut rig = Rig::green();
    let token = rig.decide(2);
    let permit = rig.permit(token);
    let before: Vec<_> = rig.state.work().iter().map(Work::id).collect();
    let change = rig.enrolment(2, 1);
    rig.ok(change);
    assert_eq!(rig.refused(Change::FenceResult { token, permit, outcomes: vec![OFF] }), Rejected::NoParent(permit));
    let after: Vec<_> = rig.state.work().iter().map(Work::id).collect();
    assert_ne!(before, after, "the running attempt is another one's");
}

#[test]
fn a_rebooted_host_is_not_powered_off() {
    let mut rig = Rig::green();
    rig.report(2, 12, &[]);
    let HostState::Lost { at, .. } = rig.state.host(&host(2)).unwrap().state else { panic!("it is lost") };
    rig.ok(Change::FenceDecide { host: host(2), lost_at: at });
    let token = Token(LogIndex(rig.index));
    assert_eq!(rig.state.work(), Vec::new());
    let grant = Change::PermitGrant { token, executor: ControllerId(1), level: 0, life: Millis(1000) };
    assert_eq!(rig.refused(grant), Rejected::NoParent(token.0));
}

#[test]
fn maintenance_holds_the_fence_of_a_rebooted_host_when_a_new_boot_is_no_proof() {
    let mut rig = Rig::green();
    let proofs = [ProofClass::PowerOffVerified].into();
    rig.ok(Change::SettingsSet { settings: Settings { proofs, ..Settings::default() } });
    rig.ok(Change::HostMaintenance { host: host(2), reason: Some("firmware".into()) });
    rig.report(2, 12, &[]);
    let HostState::Lost { at, .. } = rig.state.host(&host(2)).unwrap().state else { panic!("it is lost") };
    let decide = Change::FenceDecide { host: host(2), lost_at: at };
    assert_eq!(rig.refused(decide), Rejected::Held(Reason::Maintenance));
}

#[test]
fn heartbeats_of_an_unreported_boot_make_a_host_lost_and_delay_its_power_off() {
    let mut rig = Rig::green();
    rig.vote_all(2, Verdict::Alive { boot: boot(12) });
    let HostState::Lost { at, .. } = rig.state.host(&host(2)).unwrap().state else { panic!("it is lost") };
    rig.ok(Change::FenceDecide { host: host(2), lost_at: at });
    let Work::Fence(work) = &rig.state.work()[0] else { panic!("a fence is due") };
    assert_eq!(work.not_before, ClusterTime(rig.clock + 5000));
}

#[test]
fn a_fence_that_waits_for_a_person_does_not_hold_others_back() {
    let mut rig = Rig::green();
    rig.ok(Change::SettingsSet { settings: Settings { fences_in_flight_max: 1, ..Settings::default() } });
    let token = rig.decide(1);
    let lost_at = rig.lose(2);
    let decide = Change::FenceDecide { host: host(2), lost_at };
    assert_eq!(rig.refused(decide.clone()), Rejected::Held(Reason::FencesInFlight { in_flight: 1, max: 1 }));
    attempts(&mut rig, token, &Outcome::Unknown(Doubt::Timeout), 3);
    rig.ok(decide);
}

#[test]
fn refused_password_of_one_device_ends_the_level_although_another_timed_out() {
    let mut rig = Rig::green();
    let Change::HostEnrol { host: name, mut enrolment } = rig.enrolment(2, 2) else { unreachable!() };
    let second = enrolment.levels.remove(1).devices;
    enrolment.levels[0].devices.extend(second);
    rig.ok(Change::HostEnrol { host: name, enrolment });
    let token = rig.decide(2);
    let permit = rig.permit(token);
    let outcomes = vec![Outcome::Unknown(Doubt::Timeout), Outcome::Refused(Refusal::Credentials)];
    rig.ok(Change::FenceResult { token, permit, outcomes });
    assert_eq!(rig.state.work(), Vec::new());
}

#[test]
fn a_host_that_is_enrolled_without_a_level_while_it_is_fenced_needs_a_person() {
    let mut rig = Rig::green();
    rig.ok(Change::SettingsSet { settings: Settings { fences_in_flight_max: 1, ..Settings::default() } });
    let token = rig.decide(2);
    let change = rig.enrolment(2, 0);
    rig.ok(change);
    assert_eq!(rig.last_event(), Event::FenceNeedsHuman { host: host(2), token });
    assert_eq!(rig.state.fence(&token).unwrap().stage, Stage::NeedsHuman);
    rig.decide(1);
    let change = rig.enrolment(2, 1);
    rig.ok(change);
    assert_eq!(rig.state.fence(&token).unwrap().stage, Stage::Working, "a level is a new chance");
}

#[test]
fn maintenance_does_not_start_while_the_host_is_fenced() {
    let mut rig = Rig::green();
    let token = rig.decide(2);
    let start = Change::HostMaintenance { host: host(2), reason: Some("disk".into()) };
    assert!(matches!(rig.refused(start.clone()), Rejected::Invalid(_)));
    let permit = rig.permit(token);
    rig.ok(Change::FenceResult { token, permit, outcomes: vec![OFF] });
    rig.ok(start);
}

#[test]
fn enrolment_without_levels_during_a_fence_asks_for_an_operator_once() {
    let mut rig = Rig::green();
    let token = rig.decide(2);
    let enrolled = |rig: &mut Rig, levels| {
        let change = rig.enrolment(2, levels);
        rig.apply(change).events.len()
    };
    assert_eq!(enrolled(&mut rig, 2), 1, "levels are tried as before");
    assert_eq!(enrolled(&mut rig, 0), 2, "nobody else can prove it");
    assert_eq!(enrolled(&mut rig, 0), 1, "the person is called already");
    assert_eq!(rig.state.fence(&token).unwrap().attempt, 4, "each enrolment is another attempt");
}
