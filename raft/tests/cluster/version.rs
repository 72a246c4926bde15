//! Cluster version negotiation.

use quorumfence_machine::{Change, ControllerId, Record, Rejected, Version};
use quorumfence_proto::convert::encode_record;
use quorumfence_proto::pb;
use quorumfence_raft::{Expect, Lane, ProposeError, Request, SnapshotTransfer, Transport};

use crate::group::{DEADLINE, Group, create, eventually, operator};
use crate::snapshot::frequent_snapshots;

const SECOND: Version = Version(2);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_log_holds_nothing_of_a_later_version_before_the_upgrade() {
    let group = Group::bootstrap(2).await;
    let (lead, follower) = group.leader_and_follower().await;
    let retire = Change::ControllerRetire { controller: ControllerId(9) };
    for id in [lead, follower] {
        let before = group.replica(lead).status().last_log;
        let refused = group.replica(id).propose(operator(), None, retire.clone()).await;
        assert_eq!(refused, Err(ProposeError::Rejected(Rejected::NeedsVersion(SECOND))));
        assert_eq!(group.replica(lead).status().last_log, before);
    }
    group.replica(lead).propose(operator(), None, Change::ClusterUpgrade { to: SECOND }).await.unwrap();
    // The follower may not have applied the upgrade yet, and asks.
    let (at, _) = group.replica(follower).propose(operator(), None, retire).await.unwrap();
    group.digest_at(at).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_older_release_stops_at_what_it_cannot_understand_and_changes_nothing() {
    let mut group = Group::bootstrap(2).await;
    group.options.speaks = Version::FIRST;
    group.join(3).await;
    if group.agreed_leader().await == 3 {
        group.replica(3).hand_over(None).await.unwrap();
    }
    let leader = group.replica(group.agreed_leader().await);
    let speak: Vec<(u64, Version)> =
        leader.ask_versions().await.into_iter().map(|(id, answer)| (id.0, answer.unwrap())).collect();
    assert_eq!(speak, [(1, Version::NEWEST), (2, Version::NEWEST), (3, Version::FIRST)]);
    let old = group.replica(3);
    let before = group.digest_at(create(leader, "before").await).await;

    leader.propose(operator(), None, Change::ClusterUpgrade { to: SECOND }).await.unwrap();
    let why = tokio::time::timeout(DEADLINE, old.wait_for_fatal()).await.unwrap();
    let words = "the log needs cluster version 2, and this release speaks 1 at most, so nothing was changed; install the release \
                 that the other controllers run, since an upgraded cluster does not go back";
    assert_eq!(why, words);
    assert_eq!((old.read(|state| state.digest()), old.version()), (before, Version::FIRST));

    // The right release goes on from there.
    group.stop(3).await;
    group.options.speaks = Version::NEWEST;
    group.start(3, Expect::Existing).await;
    eventually("it has caught up", || async { group.replica(3).version() == SECOND }).await;
    let at = create(group.leader().await, "after").await;
    group.digest_at(at).await;
}

/// A learner that is far behind is told by whichever comes first: the entries that the leader probes it with, or the snapshot.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_older_release_does_not_join_an_upgraded_cluster() {
    let mut group = Group::bootstrap_with(1, frequent_snapshots()).await;
    group.replica(1).propose(operator(), None, Change::ClusterUpgrade { to: SECOND }).await.unwrap();
    for number in 100..150 {
        create(group.replica(1), &format!("s{number}")).await;
    }
    eventually("the log was purged", || async { group.replica(1).status().purged.is_some() }).await;
    group.options.speaks = Version::FIRST;
    group.start(2, Expect::New).await;
    group.replica(1).add_learner(group.peer(2)).await.unwrap();
    let why = tokio::time::timeout(DEADLINE, group.replica(2).wait_for_fatal()).await.unwrap();
    assert!(why.contains("needs cluster version 2, and this release speaks 1 at most"), "{why}");
    assert_eq!(group.replica(2).status().applied, None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_older_release_installs_no_snapshot_that_it_cannot_understand() {
    let mut group = Group::bootstrap(1).await;
    group.replica(1).propose(operator(), None, Change::ClusterUpgrade { to: SECOND }).await.unwrap();
    let cluster = group.replica(1).read(|state| Record::Cluster(state.cluster().unwrap().clone()));
    group.options.speaks = Version::FIRST;
    group.start(2, Expect::New).await;

    let vote = pb::RaftVote { term: 9, node_id: 1, committed: true };
    let row = encode_record(&cluster);
    let mut data = Vec::new();
    prost::encode_length_delimiter(row.len(), &mut data).unwrap();
    data.extend(row);
    let snapshot = SnapshotTransfer { vote, header: pb::SnapshotHeader::default(), data };
    let leader = group.client("controller-1");
    let answer = leader.call(&group.peer(2), Lane::Snapshot, Request::InstallSnapshot(snapshot), DEADLINE).await;
    assert!(answer.is_err(), "{answer:?}");
    let why = tokio::time::timeout(DEADLINE, group.replica(2).wait_for_fatal()).await.unwrap();
    assert!(
        why.starts_with("the leader's snapshot needs cluster version 2, and this release speaks 1 at most"),
        "{why}"
    );
    assert_eq!(group.replica(2).status().applied, None);
}
