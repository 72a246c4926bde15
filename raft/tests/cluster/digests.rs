//! Comparison of the members' digests.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use quorumfence_machine::{ControllerId, LogIndex};
use quorumfence_raft::{DigestAnswer, DigestRound, Expect};

use crate::group::{Group, Member, create, eventually_some};

/// An election may move the log on, and a busy machine may let a call time out.
async fn round_with_digests(member: &Member, count: usize) -> DigestRound {
    let compare = || async { Some(member.compare_digests().await).filter(|round| round.digests().len() == count) };
    eventually_some("the members are compared", compare).await
}

fn is_unanimous(round: &DigestRound) -> bool {
    Vec::from_iter(round.digests().into_values()).windows(2).all(|pair| pair[0] == pair[1])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_member_of_a_quiet_group_gets_the_digests_of_all() {
    let group = Group::bootstrap(3).await;
    let at = create(group.leader().await, "one").await;
    let digest = group.digest_at(at).await;
    for id in 1..=3 {
        let round = round_with_digests(group.replica(id), 3).await;
        assert_eq!(round.digests(), BTreeMap::from([1, 2, 3].map(|id| (ControllerId(id), digest))));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_are_compared_at_one_entry_while_the_log_grows() {
    let group = Group::bootstrap(3).await;
    let writing = async {
        for number in 0..100_000 {
            create(group.leader().await, &format!("s{number}")).await;
        }
    };
    let comparing = async {
        let mut last = LogIndex(0);
        for id in [1, 2, 3].repeat(3) {
            let round = round_with_digests(group.replica(id), 3).await;
            assert!(is_unanimous(&round), "{round:?}");
            last = round.at;
        }
        last
    };
    let first = group.replica(1).status().last_log;
    tokio::select! {
        () = writing => panic!("the comparisons did not end"),
        last = comparing => assert!(Some(last) > first, "the log grew meanwhile"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_is_down_or_of_an_older_release_keeps_nobody_from_being_compared() {
    let mut group = Group::bootstrap(3).await;
    group.stop(3).await;
    let round = round_with_digests(group.replica(1), 2).await;
    assert!(matches!(round.answers[&ControllerId(3)], DigestAnswer::Failed(_)), "{round:?}");

    group.serves_digests = false;
    group.start(3, Expect::Existing).await;
    let unsupported = || async {
        let round = round_with_digests(group.replica(1), 2).await;
        (round.answers[&ControllerId(3)] == DigestAnswer::Unsupported).then_some(round)
    };
    assert!(is_unanimous(&eventually_some("it is known to be older", unsupported).await));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_lags_gives_no_digest_of_an_earlier_entry() {
    let group = Group::bootstrap(3).await;
    let (lead, follower) = group.leader_and_follower().await;
    group.digest_at(create(group.replica(lead), "before").await).await;
    for running in group.running.values() {
        running.faults.entries_lost_to.store(follower, Ordering::SeqCst);
    }
    let missed = create(group.replica(lead), "missed").await;

    let round = round_with_digests(group.replica(lead), 2).await;
    assert!(is_unanimous(&round), "{round:?}");
    assert!(matches!(round.answers[&ControllerId(follower)], DigestAnswer::Applied(at) if at < missed), "{round:?}");
}
