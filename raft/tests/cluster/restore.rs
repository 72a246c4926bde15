//! Cluster restore from a backup.

use std::time::Duration;

use quorumfence_machine::{Change, ControllerId, LogIndex, Settings, WallMillis};
use quorumfence_proto::pb;
use quorumfence_raft::offline::{Restoration, RestoreError, RestorePosition, StorePaths, restore};
use quorumfence_raft::{Backup, CallError, Clock, Expect, Lane, Request, SystemClock, Term, Transport};

use crate::group::{Group, create, eventually, has_segment, operator, segments};

const TIMEOUT: Duration = Duration::from_secs(10);

/// Loses controller 1 with its disk, and restores it from a backup while the others live: what an operator must never do.
async fn restored_beside_the_living(group: &mut Group, backup: &[u8]) -> RestorePosition {
    let place = StorePaths { database: group.path(1).join("db"), snapshots: group.path(1).join("snapshots") };
    group.lose_disk(1).await;
    let restoration =
        Restoration { controller: group.peer(1), by: "ada".into(), reason: "a fire".into(), now: SystemClock.wall() };
    let backup = Backup::read(backup).unwrap();
    let beginning = restore(&place, &backup, &restoration).await.unwrap();
    let again = restore(&place, &backup, &restoration).await;
    assert!(matches!(again, Err(RestoreError::Occupied { .. })), "{again:?}");
    group.start(1, Expect::Existing).await;
    beginning
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restored_cluster_hears_no_old_controller_and_ends_each_that_it_meets() {
    let mut group = Group::bootstrap(3).await;
    create(group.leader().await, "before").await;
    let backup = group.replica(1).backup().await.unwrap();
    create(group.leader().await, "after").await;
    group.stop(1).await;
    // These two are a quorum of the old cluster, and go on.
    let last = create(group.leader().await, "old").await;
    let old_leader = group.agreed_leader().await;
    let beginning = restored_beside_the_living(&mut group, &backup).await;
    let restored = group.replica(1);
    eventually("it leads alone", || async { restored.leadership().borrow().lead_term > Some(beginning.term) }).await;

    let newest = create(restored, "fresh").await;
    assert!(beginning.at > last && newest > beginning.at, "a token of before could come again");
    // The old leader first: its follower hears nobody else once it is gone.
    for old in [old_leader, 5 - old_leader] {
        let why = tokio::time::timeout(TIMEOUT, group.replica(old).wait_for_fatal()).await.unwrap();
        assert!(why.starts_with(&format!("controller-{old} left the cluster for good")), "{why}");
        assert!(has_segment(group.replica(old), "old") && !has_segment(group.replica(old), "fresh"));
        group.stop(old).await;
    }
    let restored = group.replica(1);
    assert!(restored.status().voters.iter().map(|peer| peer.id).eq([ControllerId(1)]));
    assert_eq!(segments(restored), ["before", "fresh"]);
    assert_eq!(restored.read(|state| state.check()), []);
}

/// An old controller may have been in elections for months: no term of its own makes it heard.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restored_controller_refuses_whatever_an_old_one_asks() {
    let mut group = Group::bootstrap(1).await;
    let backup = group.replica(1).backup().await.unwrap();
    group.stop(1).await;
    let beginning = restored_beside_the_living(&mut group, &backup).await;
    let old = group.client("controller-2");
    let term = beginning.term.0 - 1;
    let log = pb::LogId { term, node_id: 0, index: u64::MAX };
    let vote = |committed| Some(pb::RaftVote { term, node_id: 2, committed });
    let ask = pb::VoteRequest { vote: vote(false), last_log_id: Some(log), leadership_transfer: false };
    let lead = pb::AppendEntriesRequest { vote: vote(true), ..pb::AppendEntriesRequest::default() };
    let requests = [
        Request::PreVote(ask),
        Request::Vote(ask),
        Request::AppendEntries(lead),
        Request::ReadIndex(pb::ReadIndexRequest {}),
    ];
    for request in requests {
        let answer = old.call(&group.peer(1), Lane::Log, request, TIMEOUT).await;
        assert!(matches!(&answer, Err(CallError::Left(why)) if why.starts_with("controller-2 left")), "{answer:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restored_cluster_keeps_what_was_decided_and_says_who_restored_it() {
    let mut group = Group::bootstrap(1).await;
    create(group.replica(1), "before").await;
    let settings = Settings { storm_fences_max: 9, ..Settings::default() };
    group.replica(1).propose(operator(), None, Change::SettingsSet { settings: settings.clone() }).await.unwrap();
    group.replica(1).propose(operator(), None, Change::Arm { reason: "ready".into() }).await.unwrap();
    let backup = group.replica(1).backup().await.unwrap();
    group.stop(1).await;
    let beginning = restored_beside_the_living(&mut group, &backup).await;
    group.replica(1).read(|state| {
        let cluster = state.cluster().unwrap();
        assert_eq!((cluster.armed, &cluster.settings), (false, &settings));
        assert!(cluster.last_controller > ControllerId(100), "an id could be given twice");
        let last = state.events_from(0).last().unwrap();
        assert_eq!((last.at, last.by.to_string()), (beginning.at, "operator ada".into()));
        assert_eq!(last.event.to_string(), "disarmed: a fire");
    });
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_backup_restored_twice_begins_at_two_places() {
    let group = Group::bootstrap(1).await;
    let backup = Backup::read(&group.replica(1).backup().await.unwrap()).unwrap();
    let mut begun = Vec::new();
    for days in [1, 3] {
        let database = group.path(10 + days).join("db");
        let place = StorePaths { snapshots: database.clone(), database };
        let now = WallMillis(backup.taken.0 + days * 86_400_000);
        let restoration = Restoration { controller: group.peer(1), by: "ada".into(), reason: "a fire".into(), now };
        begun.push(restore(&place, &backup, &restoration).await.unwrap());
    }
    let [first, second] = begun[..] else { panic!("{begun:?}") };
    assert!(second.at.0 - first.at.0 > 100_000_000 && second.term.0 - first.term.0 > 100_000, "{begun:?}");
    assert!(second.last_controller.0 - first.last_controller.0 >= 20, "{begun:?}");
    assert!(first.at > LogIndex(1_000_000_000) && first.term > Term(1_000_000), "{begun:?}");

    let left = StorePaths { database: group.path(21).join("db"), snapshots: group.path(21).join("snapshots") };
    std::fs::create_dir_all(&left.snapshots).unwrap();
    let now = SystemClock.wall();
    let restoration = Restoration { controller: group.peer(1), by: "ada".into(), reason: "x".into(), now };
    let refused = restore(&left, &backup, &restoration).await;
    assert!(matches!(refused, Err(RestoreError::Occupied { .. })), "an old snapshot would stop it at its start");

    let place = StorePaths { database: group.path(20).join("db"), snapshots: group.path(20).join("snapshots") };
    let earlier = WallMillis(backup.taken.0 - 1);
    let restoration = Restoration { controller: group.peer(1), by: "ada".into(), reason: "x".into(), now: earlier };
    assert!(matches!(restore(&place, &backup, &restoration).await, Err(RestoreError::Clock)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restored_cluster_that_is_lost_again_goes_on_behind_itself_each_time() {
    let mut group = Group::bootstrap(1).await;
    let backup = group.replica(1).backup().await.unwrap();
    group.stop(1).await;
    let mut before = restored_beside_the_living(&mut group, &backup).await;
    let restored = group.replica(1);
    eventually("it leads", || async { restored.leadership().borrow().lead_term > Some(before.term) }).await;
    create(restored, "later").await;
    let backup = Backup::read(&restored.backup().await.unwrap()).unwrap();
    for minutes in [1, 2] {
        let folder = group.path(30 + minutes);
        let place = StorePaths { database: folder.join("db"), snapshots: folder.join("snapshots") };
        let now = WallMillis(backup.taken.0 + minutes * 60_000);
        let restoration = Restoration { controller: group.peer(1), by: "ada".into(), reason: "again".into(), now };
        let next = restore(&place, &backup, &restoration).await.unwrap();
        let is_behind = next.at > before.at && next.term > before.term && next.last_controller > before.last_controller;
        assert!(is_behind && next.at > backup.at && next.term > backup.term, "{before:?} {next:?}");
        before = next;
    }
}
