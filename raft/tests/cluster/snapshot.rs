//! Snapshot creation and installation.

use std::path::{Path, PathBuf};

use quorumfence_raft::{Expect, Options};

use crate::group::{Group, create, eventually, segments};

/// Snapshots come early and hardly any log stays behind them.
pub(crate) fn frequent_snapshots() -> Options {
    Options { snapshot_after: 20, log_kept: 2, ..Options::fast() }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_lagged_gets_a_snapshot_and_then_the_log() {
    let mut group = Group::bootstrap_with(3, frequent_snapshots()).await;
    let (_, behind) = group.leader_and_follower().await;
    let had = group.replica(behind).status().last_log.unwrap();
    group.stop(behind).await;
    let mut names = Vec::new();
    for number in 100..160 {
        names.push(format!("s{number}"));
        create(group.leader().await, &format!("s{number}")).await;
    }
    // The lagging node cannot get by with the log: what it needs next is gone everywhere.
    for running in group.running.values() {
        eventually("the log was purged", || async { running.replica.status().purged > Some(had) }).await;
    }
    group.start(behind, Expect::Existing).await;
    let at = create(group.leader().await, "t").await;
    names.push("t".into());
    group.digest_at(at).await;
    assert_eq!(segments(group.replica(behind)), names);
    assert!(group.replica(behind).status().snapshot > Some(had));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_restarts_from_an_installed_snapshot() {
    let mut group = Group::bootstrap_with(1, frequent_snapshots()).await;
    for number in 100..150 {
        create(group.replica(1), &format!("s{number}")).await;
    }
    eventually("the log was purged", || async { group.replica(1).status().purged.is_some() }).await;
    group.join(2).await;
    let at = create(group.leader().await, "t").await;
    let before = group.digest_at(at).await;
    group.stop(2).await;
    group.start(2, Expect::Existing).await;
    assert_eq!(group.replica(2).read(|state| state.digest()), before);
    group.digest_at(at).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_whose_snapshots_are_gone_sends_its_records() {
    let mut group = Group::bootstrap_with(1, Options { snapshot_after: 40, ..frequent_snapshots() }).await;
    for number in 100..150 {
        create(group.replica(1), &format!("s{number}")).await;
    }
    eventually("the log was purged", || async { group.replica(1).status().purged.is_some() }).await;
    snapshots(&group).iter().for_each(|file| std::fs::remove_file(file).unwrap());
    group.join(2).await;
    group.digest_at(create(group.leader().await, "t").await).await;
    assert!(snapshots(&group).is_empty(), "no later snapshot came to its help");
}

fn snapshots(group: &Group) -> Vec<PathBuf> {
    let files = std::fs::read_dir(group.path(1).join("snapshots")).unwrap();
    let mut files: Vec<PathBuf> = files.map(|file| file.unwrap().path()).collect();
    files.retain(|path| path.extension().is_some_and(|kind| kind == "snapshot"));
    files.sort();
    files
}

/// The older snapshot ends before the log begins, and cannot stand for the newest one.
async fn starts_without_its_newest_snapshot(harm: fn(&Path) -> std::io::Result<()>) {
    let mut group = Group::bootstrap_with(1, frequent_snapshots()).await;
    for number in 100..160 {
        create(group.replica(1), &format!("s{number}")).await;
    }
    eventually("two snapshots are there", || async { snapshots(&group).len() == 2 }).await;
    let at = create(group.replica(1), "t").await;
    let before = group.digest_at(at).await;
    group.stop(1).await;
    harm(snapshots(&group).last().unwrap()).unwrap();
    group.start(1, Expect::Existing).await;
    assert_eq!(group.replica(1).read(|state| state.digest()), before);
    let at = create(group.leader().await, "u").await;
    group.digest_at(at).await;
    assert!(group.replica(1).status().snapshot >= group.replica(1).status().purged);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_whose_newest_snapshot_is_damaged_starts_and_writes_another() {
    starts_without_its_newest_snapshot(|path| std::fs::write(path, b"damaged")).await;
}

/// Somebody removed it, because it was damaged.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_whose_newest_snapshot_is_gone_starts_and_writes_another() {
    starts_without_its_newest_snapshot(|path| std::fs::remove_file(path)).await;
}
