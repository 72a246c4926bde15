//! Invariant check tests: a violation is found in every kind of row.

use super::rig::{Rig, boot, host, instance};
use crate::command::{Change, Evidence, Verdict};
use crate::id::ControllerId;
use crate::outcome::InstanceState;
use crate::state::{
    Assignment, CastVote, Controller, Host, HostState, Instance, InvariantViolation, Record, RecordKey, Recovery,
    RecoveryStage, Stage, State,
};
use crate::time::ClusterTime;
use crate::token::{LogIndex, Token};

/// The flaws of a state in which these rows are others.
fn violations(rig: &Rig, change: impl Fn(&mut Record)) -> Vec<InvariantViolation> {
    let mut records = rig.state.records();
    records.iter_mut().for_each(change);
    State::from_records(records).check()
}

fn with_host(number: u8, change: impl Fn(&mut Host)) -> impl Fn(&mut Record) {
    move |record| {
        if let Record::Host(row) = record
            && row.id == host(number)
        {
            change(row);
        }
    }
}

fn with_instance(number: u8, change: impl Fn(&mut Instance)) -> impl Fn(&mut Record) {
    move |record| {
        if let Record::Instance(row) = record
            && row.id == instance(number)
        {
            change(row);
        }
    }
}

fn token(index: u64) -> Token {
    Token(LogIndex(index))
}

fn recovery(fence: Token, stage: RecoveryStage) -> Option<Recovery> {
    Some(Recovery { fence, stage, refusals: 0, not_before: ClusterTime::default() })
}

#[test]
fn check_finds_a_host_whose_fence_is_missing_or_belongs_to_another() {
    let mut rig = Rig::green();
    rig.report(2, 2, &[]);
    let missing = |token| vec![InvariantViolation::FenceMissing { host: host(2), token }];
    for state in [HostState::Fencing { token: token(7) }, HostState::Fenced { token: token(7) }] {
        assert_eq!(violations(&rig, with_host(2, |row| row.state = state)), missing(token(7)));
    }
    let others = rig.decide(1);
    assert_eq!(violations(&rig, with_host(2, |row| row.state = HostState::Fencing { token: others })), missing(others));
}

#[test]
fn violation_text_names_the_controller_and_the_host() {
    let flaw = InvariantViolation::NonVoterVote { host: host(2), controller: ControllerId(9) };
    assert_eq!(flaw.to_string(), format!("{} votes on {} and is no voter", ControllerId(9), host(2)));
}

#[test]
fn check_finds_a_host_and_a_fence_that_disagree_on_the_proof() {
    let mut rig = Rig::green();
    rig.report(2, 2, &[]);
    let token = rig.decide(2);
    let flaw = vec![InvariantViolation::ProofMissing { host: host(2), token }];
    assert_eq!(violations(&rig, with_host(2, |row| row.state = HostState::Fenced { token })), flaw);
    let permit = rig.permit(token);
    rig.ok(Change::FenceResult { token, permit, outcomes: vec![super::rig::OFF] });
    assert_eq!(violations(&rig, with_host(2, |row| row.state = HostState::Fencing { token })), flaw);
}

#[test]
fn check_finds_a_vote_of_a_non_voter() {
    let rig = Rig::green();
    let stranger = ControllerId(7);
    let vote = CastVote {
        verdict: Verdict::Unreachable,
        at: LogIndex(1),
        clock: ClusterTime(0),
        evidence: Evidence::default(),
    };
    let voted = with_host(2, |row| {
        row.votes.insert(stranger, vote.clone());
    });
    assert_eq!(violations(&rig, voted), [InvariantViolation::NonVoterVote { host: host(2), controller: stranger }]);
}

#[test]
fn check_finds_a_recovery_with_no_proof_an_old_token_or_a_fenced_target() {
    let mut rig = Rig::green();
    let fence = rig.fence(2);
    let to = |token, number| RecoveryStage::Assigned(Assignment { token, host: host(number), boot: boot(number) });
    let assigned =
        |fence, stage: RecoveryStage| with_instance(2, move |row| row.recovery = recovery(fence, stage.clone()));
    let younger = token(fence.0.0 + 1);
    assert_eq!(violations(&rig, assigned(fence, to(younger, 1))), []);
    let order = InvariantViolation::TokenOrder { instance: instance(2), fence, assignment: fence };
    assert_eq!(violations(&rig, assigned(fence, to(fence, 1))), [order]);
    for target in [2, 7] {
        let fenced = InvariantViolation::AssignedToFenced { instance: instance(2), host: host(target) };
        assert_eq!(violations(&rig, assigned(fence, to(younger, target))), [fenced]);
    }
    let unproven = vec![InvariantViolation::RecoveryWithoutProof { instance: instance(2), fence: token(1) }];
    assert_eq!(violations(&rig, assigned(token(1), RecoveryStage::Waiting)), unproven);
    let proven = |record: &mut Record| {
        if let Record::Fence(row) = record {
            row.stage = Stage::NeedsHuman;
        }
    };
    let without_proof = InvariantViolation::RecoveryWithoutProof { instance: instance(2), fence };
    assert_eq!(
        violations(&rig, proven),
        [InvariantViolation::ProofMissing { host: host(2), token: fence }, without_proof]
    );
}

#[test]
fn check_finds_a_protected_guest_of_a_fenced_host_without_a_recovery() {
    let mut rig = Rig::green();
    rig.fence(2);
    let forgotten = InvariantViolation::RecoveryMissing { instance: instance(2), host: host(2) };
    assert_eq!(violations(&rig, with_instance(2, |row| row.recovery = None)), [forgotten]);
    let unprotected = with_instance(2, |row| {
        row.recovery = None;
        row.ha_enabled = false;
    });
    assert_eq!(violations(&rig, unprotected), [], "nobody asked for its recovery");
    let stopped = with_instance(2, |row| {
        row.recovery = None;
        row.state = InstanceState::Stopped;
    });
    assert_eq!(violations(&rig, stopped), [], "it did not run");
    assert_eq!(violations(&Rig::green(), with_instance(2, |row| row.recovery = None)), [], "its host is up");
}

#[test]
fn check_finds_a_guest_with_an_unknown_owner() {
    let unknown = InvariantViolation::OwnerUnknown { instance: instance(2), host: host(7) };
    assert_eq!(violations(&Rig::green(), with_instance(2, |row| row.owner = host(7))), [unknown]);
}

#[test]
fn check_finds_a_device_that_two_hosts_share() {
    let rig = Rig::green();
    let first = rig.state.host(&host(1)).unwrap().enrolment.clone();
    let shared = InvariantViolation::DeviceShared { address: "127.0.0.1:0".into(), hosts: (host(1), host(2)) };
    assert_eq!(violations(&rig, with_host(2, |row| row.enrolment = first.clone())), [shared]);
    let twice = with_host(2, |row| {
        let levels = &mut row.enrolment.as_mut().unwrap().levels;
        levels.push(levels[0].clone());
    });
    assert_eq!(violations(&rig, twice), [], "one device may stand in two levels of its host");
}

#[test]
fn check_finds_a_controller_id_that_was_never_allocated() {
    let rig = Rig::green();
    let joined = |id| Controller { id: ControllerId(id), address: "127.0.0.1:9".into(), joined_at: LogIndex(1) };
    let violations = |id| {
        let mut records = rig.state.records();
        records.push(Record::Controller(joined(id)));
        State::from_records(records).check()
    };
    assert_eq!(violations(1), []);
    assert_eq!(violations(2), [InvariantViolation::ControllerUnallocated { controller: ControllerId(2) }]);
}

#[test]
fn record_keys_are_unique() {
    let mut rig = Rig::green();
    rig.fence(2);
    let names: std::collections::BTreeSet<RecordKey> = rig.state.records().iter().map(Record::key).collect();
    assert_eq!(names.len(), rig.state.records().len(), "no two rows have one name");
}
