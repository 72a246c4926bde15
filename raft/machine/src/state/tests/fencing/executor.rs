//! Executor rotation tests: a broken route between one controller and one BMC stops no fence.

use std::collections::BTreeSet;

use crate::command::{Change, OffSeen};
use crate::id::ControllerId;
use crate::outcome::{Doubt, Outcome, Refusal};
use crate::state::tests::rig::{OFF, Rig, host};
use crate::state::{InvariantViolation, Record, Settings, Stage, State};
use crate::token::{LogIndex, Token};
use crate::work::Work;

const DOUBT: Outcome<OffSeen> = Outcome::Unknown(Doubt::Timeout);
const ON: Outcome<OffSeen> = Outcome::Observed(OffSeen { reads: 1, sessions: 1, ordered: true });

/// Returns the level of the attempt that is due, and whose turn it is; 0 is whoever leads.
fn assignment(rig: &Rig) -> (u8, u64) {
    let Some(Work::Fence(work)) = rig.state.work().into_iter().next() else { panic!("a fence is due") };
    (work.level, work.executor.map_or(0, |executor| executor.0))
}

/// Makes the attempt that is due, as whoever's turn it is, or as this leader.
fn attempt(rig: &mut Rig, token: Token, leader: u64, outcomes: &[Outcome<OffSeen>]) {
    let (_, executor) = assignment(rig);
    let by = if executor == 0 { leader } else { executor };
    take_over(rig, token, by, outcomes);
}

/// Makes the attempt that is due as this controller, whosever turn it is.
fn take_over(rig: &mut Rig, token: Token, by: u64, outcomes: &[Outcome<OffSeen>]) {
    let fence = rig.state.fence(&token).unwrap();
    let (level, not_before) = (fence.level, fence.not_before);
    rig.clock = rig.clock.max(not_before.0);
    let life = Settings::default().permit_life;
    rig.ok(Change::PermitGrant { token, executor: ControllerId(by), level, life });
    let permit = LogIndex(rig.index);
    rig.ok(Change::FenceResult { token, permit, outcomes: outcomes.to_vec() });
}

/// Host 2, which has so many levels, is being fenced.
fn fencing(levels: u8) -> (Rig, Token) {
    let mut rig = Rig::green();
    let change = rig.enrolment(2, levels);
    rig.ok(change);
    let token = rig.decide(2);
    (rig, token)
}

fn assignments(rig: &mut Rig, token: Token, leader: u64, count: usize) -> Vec<(u8, u64)> {
    let mut seen = vec![assignment(rig)];
    for _ in 0..count {
        attempt(rig, token, leader, &[DOUBT]);
        seen.push(assignment(rig));
    }
    seen
}

#[test]
fn unknown_outcome_passes_the_fence_to_the_next_voter_and_each_level_begins_with_the_leader() {
    let (mut rig, token) = fencing(2);
    assert_eq!(assignments(&mut rig, token, 2, 5), [(0, 0), (0, 3), (0, 1), (1, 0), (1, 3), (1, 1)]);
}

#[test]
fn voters_take_whole_rounds_in_turn_while_a_fence_needs_an_operator() {
    let (mut rig, token) = fencing(2);
    assignments(&mut rig, token, 1, 6);
    assert_eq!(rig.state.fence(&token).unwrap().stage, Stage::NeedsHuman);
    assert_eq!(assignments(&mut rig, token, 1, 6), [(0, 1), (1, 1), (0, 2), (1, 2), (0, 3), (1, 3), (0, 1)]);
}

#[test]
fn takeover_from_an_absent_voter_uses_up_that_voters_turn() {
    let (mut rig, token) = fencing(1);
    attempt(&mut rig, token, 1, &[DOUBT]);
    assert_eq!(assignment(&rig), (0, 2));
    take_over(&mut rig, token, 1, &[DOUBT]);
    assert_eq!(assignment(&rig), (0, 3), "controller 2 was away, and controller 3 was not asked yet");
}

#[test]
fn a_device_that_answers_without_obeying_is_left_to_the_same_executor() {
    let (mut rig, token) = fencing(1);
    attempt(&mut rig, token, 1, &[ON]);
    assert_eq!(assignment(&rig), (0, 0));
    attempt(&mut rig, token, 1, &[DOUBT]);
    assert_eq!(assignment(&rig), (0, 2));
    let (mut rig, token) = fencing(1);
    attempt(&mut rig, token, 1, &[DOUBT]);
    attempt(&mut rig, token, 1, &[ON]);
    assert_eq!(assignment(&rig), (0, 2));
}

#[test]
fn one_silent_device_of_a_level_passes_the_fence_to_the_next_voter() {
    let mut rig = Rig::green();
    let Change::HostEnrol { host: name, mut enrolment } = rig.enrolment(2, 2) else { unreachable!() };
    let second = enrolment.levels.remove(1).devices;
    enrolment.levels[0].devices.extend(second);
    rig.ok(Change::HostEnrol { host: name, enrolment });
    let token = rig.decide(2);
    attempt(&mut rig, token, 1, &[ON, OFF]);
    assert_eq!(assignment(&rig), (0, 0));
    attempt(&mut rig, token, 1, &[ON, DOUBT]);
    assert_eq!(assignment(&rig), (0, 2));
}

#[test]
fn expired_permit_passes_the_fence_to_the_next_voter() {
    let (mut rig, token) = fencing(1);
    attempt(&mut rig, token, 1, &[Outcome::Refused(Refusal::PermitEnded)]);
    assert_eq!(assignment(&rig), (0, 2));
}

#[test]
fn leader_begins_the_next_level_after_a_refusal() {
    let (mut rig, token) = fencing(2);
    attempt(&mut rig, token, 1, &[DOUBT]);
    attempt(&mut rig, token, 1, &[Outcome::Refused(Refusal::Credentials)]);
    assert_eq!(assignment(&rig), (1, 0));
}

#[test]
fn new_enrolment_returns_the_fence_to_the_leader() {
    let (mut rig, token) = fencing(1);
    attempt(&mut rig, token, 1, &[DOUBT]);
    let change = rig.enrolment(2, 1);
    rig.ok(change);
    assert_eq!(assignment(&rig), (0, 0));
}

fn voters(rig: &mut Rig, voters: &[u64]) {
    rig.index += 1;
    rig.state.apply_voters(LogIndex(rig.index), &voters.iter().copied().map(ControllerId).collect::<BTreeSet<_>>());
    assert_eq!(rig.state.check(), []);
}

#[test]
fn leader_takes_the_turn_of_a_removed_voter() {
    let (mut rig, token) = fencing(1);
    attempt(&mut rig, token, 1, &[DOUBT]);
    assert_eq!(assignment(&rig), (0, 2));
    voters(&mut rig, &[1, 2, 4]);
    assert_eq!(assignment(&rig), (0, 2));
    voters(&mut rig, &[1, 3, 4]);
    assert_eq!(assignment(&rig), (0, 0));
    attempt(&mut rig, token, 1, &[DOUBT]);
    assert_eq!(assignment(&rig), (0, 3));
}

#[test]
fn single_voter_makes_every_attempt() {
    let (mut rig, token) = fencing(1);
    voters(&mut rig, &[1]);
    assert_eq!(assignments(&mut rig, token, 1, 4), [(0, 0); 5]);
}

#[test]
fn check_finds_an_executor_that_is_no_voter_or_whose_fence_is_proven() {
    let (mut rig, token) = fencing(1);
    attempt(&mut rig, token, 1, &[DOUBT]);
    let with = |rig: &Rig, executor| {
        let mut records = rig.state.records();
        for record in &mut records {
            if let Record::Fence(row) = record {
                row.executor = Some(ControllerId(executor));
            }
        }
        State::from_records(records).check()
    };
    let strange = |executor| vec![InvariantViolation::InvalidExecutor { token, controller: ControllerId(executor) }];
    assert_eq!(with(&rig, 3), []);
    assert_eq!(with(&rig, 4), strange(4));
    attempt(&mut rig, token, 1, &[OFF]);
    assert_eq!(rig.state.fence(&token).unwrap().executor, None);
    assert_eq!(rig.state.host(&host(2)).unwrap().fence(), Some(token));
    assert_eq!(with(&rig, 3), strange(3));
}
