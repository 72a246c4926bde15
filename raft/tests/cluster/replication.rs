//! The stream that carries appends, between a leader played by hand and a replica that waits to be added.

use std::sync::atomic::Ordering;

use futures_util::FutureExt;
use quorumfence_proto::pb;
use quorumfence_proto::pb::append_entries_reply::Kind;
use quorumfence_raft::{CallError, Expect, Grpc, Lane, Options, Request, Response, Transport};

use crate::group::{DEADLINE, Group};

const TAKEN: Result<Kind, CallError> = Ok(Kind::Success(pb::Unit {}));

async fn follower_and_leader() -> (Group, Grpc) {
    let mut group = Group::empty(Options::fast());
    group.start(1, Expect::New).await;
    let leader = group.client("controller-2");
    (group, leader)
}

fn elected(node_id: u64, term: u64) -> pb::RaftVote {
    pb::RaftVote { term, node_id, committed: true }
}

async fn append(group: &Group, leader: &Grpc, vote: pb::RaftVote) -> Result<Kind, CallError> {
    let request = Request::AppendEntries(pb::AppendEntriesRequest { vote: Some(vote), ..Default::default() });
    let Response::AppendEntries(reply) = leader.call(&group.peer(1), Lane::Log, request, DEADLINE).await? else {
        panic!("the answer is of another kind")
    };
    Ok(reply.kind.unwrap())
}

fn streams(group: &Group) -> u32 {
    group.running[&1].streams.asked.load(Ordering::SeqCst)
}

#[tokio::test]
async fn one_stream_carries_one_append_after_the_other() {
    let (group, leader) = follower_and_leader().await;
    for term in 1..=20 {
        assert_eq!(append(&group, &leader, elected(2, term)).await, TAKEN);
    }
    assert_eq!(streams(&group), 1);
}

/// Or a leader that was deposed would take an old reply for a quorum's word about a later read.
#[tokio::test]
async fn the_reply_to_an_append_that_was_given_up_answers_no_other() {
    let (group, leader) = follower_and_leader().await;
    assert_eq!(append(&group, &leader, elected(2, 5)).await, TAKEN);
    assert_eq!(append(&group, &leader, elected(2, 5)).now_or_never(), None);
    assert_eq!(append(&group, &leader, elected(2, 4)).await, Ok(Kind::HigherVote(elected(2, 5))));
}

#[tokio::test]
async fn every_request_of_a_stream_is_checked_against_the_certificate() {
    let (group, leader) = follower_and_leader().await;
    assert_eq!(append(&group, &leader, elected(2, 1)).await, TAKEN);
    let forged = append(&group, &leader, elected(3, 2)).await;
    assert!(matches!(forged, Err(CallError::Refused(_))), "{forged:?}");
    assert_eq!(append(&group, &leader, elected(2, 1)).await, TAKEN);
}

#[tokio::test]
async fn a_renewed_certificate_is_shown_from_the_next_append_on() {
    let (group, leader) = follower_and_leader().await;
    assert_eq!(append(&group, &leader, elected(2, 1)).await, TAKEN);
    leader.renew(&group.authority.issue(&["controller-3"])).unwrap();
    assert_eq!(append(&group, &leader, elected(3, 2)).await, TAKEN);
}

#[tokio::test]
async fn a_peer_stops_although_a_stream_is_open_and_no_append_is_lost_on_that_stream() {
    let (mut group, leader) = follower_and_leader().await;
    assert_eq!(append(&group, &leader, elected(2, 1)).await, TAKEN);
    group.stop(1).await;
    group.start(1, Expect::Existing).await;
    assert_eq!(append(&group, &leader, elected(2, 1)).await, TAKEN);
}

#[tokio::test]
async fn a_release_without_streams_gets_a_call_for_each_append_until_it_is_upgraded() {
    let (group, leader) = follower_and_leader().await;
    for (are_unknown, appends, asked) in [(true, 100, 1), (true, 1, 2), (false, 99, 2), (false, 200, 3)] {
        group.running[&1].streams.are_unknown.store(are_unknown, Ordering::SeqCst);
        for _ in 0..appends {
            assert_eq!(append(&group, &leader, elected(2, 1)).await, TAKEN);
        }
        assert_eq!(streams(&group), asked);
    }
}
