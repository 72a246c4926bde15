//! Disk usage of a replica under continuous writes.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

use quorumfence_machine::{Change, Label, Version};
use quorumfence_raft::{Expect, Options};
use tokio::task::JoinSet;

use crate::group::{Group, Member, create, operator};

const MIB: u64 = 1 << 20;

/// As much as may be written on a segment.
const ENTRY_BYTES: usize = 4096;

/// The write-ahead log grows to this length and begins again, so the files grow and shrink once in a round.
const ROUND_MIB: usize = 64;

/// That log, tables that wait to be written or merged, and two snapshots: up to 150, and room for a busy machine.
const TAKEN_MIB_MAX: u64 = 224;

/// The same when that log has just begun again.
const KEPT_MIB_MAX: u64 = 64;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_files_of_a_replica_stop_growing_however_much_is_written() {
    let mut group =
        Group::bootstrap_with(1, Options { snapshot_after: 1000, log_kept: 100, ..Options::default() }).await;
    group.stop(1).await;
    group.is_observed = false;
    group.start(1, Expect::Existing).await;
    let replica = group.leader().await;
    replica.propose(operator(), None, Change::ClusterUpgrade { to: Version::NEWEST }).await.unwrap();
    create(replica, "s").await;
    let mut taken = Vec::new();
    for _ in 0..8 * ROUND_MIB {
        write_a_mebibyte(replica).await;
        taken.push(bytes_below(&group.path(1)) / MIB);
    }
    let span = |round: &[u64]| *round.iter().min().unwrap()..=*round.iter().max().unwrap();
    let rounds: Vec<_> = taken.chunks(ROUND_MIB).map(span).collect();
    eprintln!("MiB on the disk, for each {ROUND_MIB} that were written: {rounds:?}");
    assert!(rounds.iter().all(|round| *round.end() <= TAKEN_MIB_MAX), "it takes too much");
    assert!(*span(&taken[6 * ROUND_MIB..]).start() <= KEPT_MIB_MAX, "it gives too little back");
}

async fn write_a_mebibyte(replica: &Member) {
    let mut writes = JoinSet::new();
    for _ in 0..(1 << 20) / ENTRY_BYTES {
        let label = Label { text: "x".repeat(ENTRY_BYTES), ..Label::default() };
        let change = Change::SegmentSet { segment: "s".parse().unwrap(), evacuation_enabled: None, label };
        let replica = replica.clone();
        writes.spawn(async move { replica.propose(operator(), None, change).await.unwrap() });
    }
    writes.join_all().await;
}

/// Room that is reserved for a file counts. A file that goes while it is looked at takes none.
fn bytes_below(folder: &Path) -> u64 {
    let bytes = |file: std::fs::DirEntry| match file.metadata() {
        Ok(facts) if facts.is_dir() => bytes_below(&file.path()),
        Ok(facts) => facts.len().max(facts.blocks() * 512),
        Err(_) => 0,
    };
    std::fs::read_dir(folder).unwrap().map(|file| bytes(file.unwrap())).sum()
}
