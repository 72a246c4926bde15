//! The audit trail on real files: identical on every node unless a disk was tampered with.

use quorumfence_machine::{Actor, LogIndex, Record};
use quorumfence_proto::convert::{decode_record, encode_record};
use quorumfence_raft::offline::{Restoration, StorePaths, restore};
use quorumfence_raft::{Audited, Backup, Clock, Expect, Fatal, Link, Options, SystemClock};
use quorumfence_storage::{self as storage, Change, Records};

use crate::group::{Group, create, eventually, identity, open_database};

/// Returns the link of the last event, and how many events a node tells.
fn head(group: &Group, id: u64) -> (u64, usize, Link) {
    let events = group.replica(id).audited(0, usize::MAX);
    let last = events.last().unwrap();
    (last.record.sequence, events.len(), last.link())
}

/// Waits until every running node has applied this entry, and returns their equal heads.
async fn agreed(group: &Group, at: LogIndex) -> (u64, usize, Link) {
    group.digest_at(at).await;
    let heads: Vec<_> = group.running.keys().map(|id| head(group, *id)).collect();
    assert!(heads.windows(2).all(|pair| pair[0] == pair[1]), "{heads:?}");
    heads[0]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restart_a_snapshot_and_a_restored_backup_carry_the_chain_on() {
    let options = Options { snapshot_after: 20, log_kept: 2, ..Options::fast() };
    let mut group = Group::bootstrap_with(1, options).await;
    for number in 100..150 {
        create(group.replica(1), &format!("s{number}")).await;
    }
    eventually("the log was purged", || async { group.replica(1).status().purged.is_some() }).await;
    group.join(2).await;
    let at = create(group.leader().await, "t").await;
    let before = agreed(&group, at).await;
    for id in [1, 2] {
        group.stop(id).await;
        group.start(id, Expect::Existing).await;
        assert_eq!(head(&group, id), before, "node {id} started again");
    }

    let backup = Backup::read(&group.replica(1).backup().await.unwrap()).unwrap();
    let folder = group.path(30);
    let place = StorePaths { database: folder.join("db"), snapshots: folder.join("snapshots") };
    let restoration =
        Restoration { controller: group.peer(1), by: "ada".into(), reason: "a fire".into(), now: SystemClock.wall() };
    restore(&place, &backup, &restoration).await.unwrap();
    group.stop(1).await;
    group.stop(2).await;
    group.lose_disk(1).await;
    std::fs::rename(&folder, group.path(1)).unwrap();
    group.start(1, Expect::Existing).await;
    let events = group.replica(1).audited(before.0 + 1, 1);
    assert_eq!(events[0].previous, before.2, "what happened after the restoration follows what was saved");
}

/// Whoever can write the files can also make a checksum fit.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_whose_history_somebody_changed_has_another_chain() {
    let mut group = Group::bootstrap(3).await;
    let (_, forged) = group.leader_and_follower().await;
    let at = create(group.leader().await, "s1").await;
    let (last, _, _) = agreed(&group, at).await;
    group.stop(forged).await;
    change_event(&group, forged, last).await;
    group.start(forged, Expect::Existing).await;

    let honest = *group.running.keys().find(|id| **id != forged).unwrap();
    let [mine, others] = [forged, honest].map(|id| group.replica(id).audited(0, usize::MAX));
    let links = |events: &[Audited]| events.iter().map(Audited::link).collect::<Vec<_>>();
    let differs = links(&mine).iter().zip(links(&others)).position(|(mine, other)| *mine != other);
    assert_eq!(differs.map(|place| mine[place].record.sequence), Some(last));
}

async fn change_event(group: &Group, id: u64, event: u64) {
    let rocks = open_database(&group.path(id).join("db")).await;
    let store = storage::open(rocks, &identity(id), Expect::Existing, Fatal::new(|_| {})).await.unwrap();
    let records = Records::new(store);
    let loaded = records.load().unwrap();
    let mut row = loaded.records.iter().rfind(|row| row.kind == 9).unwrap().clone();
    let Record::Event(mut told) = decode_record(&row.value).unwrap() else { panic!("{row:?}") };
    assert_eq!(told.sequence, event);
    told.by = Actor::Operator("somebody else".into());
    row.value = encode_record(&Record::Event(told));
    let change = Change { puts: vec![row], deletes: Vec::new(), applied: loaded.applied.unwrap(), membership: None };
    records.commit(change).await.unwrap();
}
