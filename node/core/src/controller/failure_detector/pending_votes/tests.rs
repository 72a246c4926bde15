use quorumfence_machine::Evidence;

use super::*;
use crate::sample::{Log, ME, host};

const ALIVE: Verdict = Verdict::Alive { boot: quorumfence_machine::BootId([1; 16]) };

fn vote(name: &str, verdict: Verdict) -> Vote {
    Vote { host: host(name), verdict, evidence: Evidence::default() }
}

fn names(votes: &[Vote]) -> Vec<String> {
    votes.iter().map(|vote| format!("{} {}", vote.host, vote.verdict)).collect()
}

#[test]
fn only_changed_verdicts_are_proposed() {
    let mut log = Log::of(&["a", "b"]);
    log.vote(vec![vote("a", ALIVE), vote("b", ALIVE)]);
    let judged = vec![vote("a", ALIVE), vote("b", Verdict::Unreachable)];
    let changed = PendingVotes::default().changed(&log.state, ME, judged, Millis(0));
    assert_eq!(names(&changed), ["b unreachable"]);
}

#[test]
fn proposed_verdict_waits_for_its_entry_and_not_longer() {
    let mut log = Log::of(&["a"]);
    let mut pending_votes = PendingVotes::default();
    let ask = |pending_votes: &mut PendingVotes, log: &Log, now| {
        names(&pending_votes.changed(&log.state, ME, vec![vote("a", Verdict::Unreachable)], now))
    };
    assert_eq!(ask(&mut pending_votes, &log, Millis(0)), ["a unreachable"]);
    assert!(ask(&mut pending_votes, &log, Millis(1)).is_empty(), "it is in flight");
    pending_votes.committed(&[vote("a", Verdict::Unreachable)], LogIndex(log.last().0 + 1));
    assert!(ask(&mut pending_votes, &log, Millis(2)).is_empty(), "it is committed and not applied here");
    log.vote(vec![vote("a", Verdict::Unreachable)]);
    assert!(ask(&mut pending_votes, &log, Millis(3)).is_empty(), "it is cast");
    log.vote(vec![vote("a", ALIVE)]);
    assert_eq!(ask(&mut pending_votes, &log, Millis(4)), ["a unreachable"]);
}

#[test]
fn failed_proposal_is_made_again() {
    let log = Log::of(&["a"]);
    let mut pending_votes = PendingVotes::default();
    let judged = || vec![vote("a", Verdict::PoweredOff)];
    let first = pending_votes.changed(&log.state, ME, judged(), Millis(0));
    pending_votes.failed(&first);
    assert_eq!(pending_votes.changed(&log.state, ME, judged(), Millis(1)), first);
}

#[test]
fn proposal_without_an_end_is_made_again_after_its_time() {
    let log = Log::of(&["a"]);
    let mut pending_votes = PendingVotes::default();
    let mut count = |now| pending_votes.changed(&log.state, ME, vec![vote("a", ALIVE)], now).len();
    assert_eq!([count(Millis(0)), count(Millis(1999)), count(Millis(2000))], [1, 0, 1]);
}

/// A stalled apply task must not cause the same votes to be committed every two seconds (L3).
#[test]
fn a_controller_that_lags_does_not_repeat_what_is_committed() {
    let log = Log::of(&["a"]);
    let mut pending_votes = PendingVotes::default();
    let judged = || vec![vote("a", ALIVE)];
    let first = pending_votes.changed(&log.state, ME, judged(), Millis(0));
    pending_votes.committed(&first, LogIndex(log.last().0 + 1));
    let mut count = |now| pending_votes.changed(&log.state, ME, judged(), now).len();
    assert_eq!([count(Millis(2000)), count(Millis(14_999)), count(Millis(15_000))], [0, 0, 1]);
}

#[test]
fn controller_that_is_no_voter_casts_nothing() {
    let log = Log::of(&["a"]);
    let changed = PendingVotes::default().changed(&log.state, ControllerId(2), vec![vote("a", ALIVE)], Millis(0));
    assert!(changed.is_empty());
}

#[test]
fn other_verdict_is_proposed_while_the_first_is_on_its_way() {
    let log = Log::of(&["a"]);
    let mut pending_votes = PendingVotes::default();
    let mut ask = |verdict| names(&pending_votes.changed(&log.state, ME, vec![vote("a", verdict)], Millis(0)));
    assert_eq!(ask(Verdict::Unreachable), ["a unreachable"]);
    assert_eq!(ask(Verdict::PoweredOff), ["a powered off"]);
}
