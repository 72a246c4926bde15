use std::time::Duration;

use quorumfence_machine::{Change, Settings};
use quorumfence_storage::{Batch, Kv};

use super::*;
use crate::world::sim::run;

impl DurableStores {
    /// Lets a value reach a controller's durable storage.
    fn put(&mut self, id: u64, column: Column, key: &[u8], value: Vec<u8>) {
        let mut batch = Batch::default();
        batch.put(column, key, [vec![0; SEAL_BYTES], value].concat());
        let disk = self.disks.entry(ControllerId(id)).or_default();
        disk.write(batch).unwrap();
        disk.cut_power(1);
    }

    /// Gives these durable stores an entry of term 1: one that says who votes, or a blank one.
    fn with(mut self, index: u64, sets: &[&[u64]], holders: &[u64]) -> Self {
        let configs = sets.iter().map(|voters| pb::membership::Config { voters: voters.to_vec() }).collect();
        let payload = match sets {
            [] => pb::entry::Payload::Blank(pb::Unit {}),
            _ => pb::entry::Payload::Membership(pb::Membership { configs, nodes: Vec::new() }),
        };
        let entry = pb::Entry { format: 1, id: Some(pb::LogId { term: 1, node_id: 0, index }), payload: Some(payload) };
        let key = index.to_be_bytes();
        for id in holders {
            self.put(*id, Column::Log, &key, [key.to_vec(), entry.encode_to_vec()].concat());
        }
        self
    }

    fn assert_violation(&mut self, index: u64) -> bool {
        self.lacks_entry(LogIndex(index), Term(1)).is_some()
    }
}

const THREE: &[&[u64]] = &[&[1, 2, 3]];
const JOINT: &[&[u64]] = &[&[1, 2, 3, 4], &[1, 2, 3]];

fn group(sets: &[&[u64]]) -> DurableStores {
    let mut durable_stores = DurableStores::default().with(1, sets, &[1, 2, 3, 4]);
    assert!(!durable_stores.assert_violation(1));
    durable_stores
}

#[test]
fn an_applied_entry_is_on_the_durable_stores_of_most_voters() {
    assert!(!group(THREE).with(2, &[], &[1, 3]).assert_violation(2));
    let why = group(THREE).with(2, &[], &[1, 4]).lacks_entry(LogIndex(2), Term(1));
    assert_eq!(
        why.as_deref(),
        Some("#2 is applied, and is in the durable storage of [1, 4]: no quorum of [[1, 2, 3]]")
    );
    let why = group(THREE).with(2, &[], &[1, 2, 3]).lacks_entry(LogIndex(2), Term(2));
    assert_eq!(why.as_deref(), Some("#2 is applied, and is in the durable storage of []: no quorum of [[1, 2, 3]]"));
}

#[test]
fn a_change_of_voters_needs_both_sets_and_what_follows_it_one() {
    assert!(group(THREE).with(2, JOINT, &[1, 2]).assert_violation(2));
    assert!(!group(THREE).with(2, JOINT, &[1, 2, 4]).assert_violation(2));
    assert!(!group(JOINT).with(2, &[], &[1, 2]).assert_violation(2));
    assert!(group(JOINT).with(2, &[], &[1, 4]).assert_violation(2));
}

#[test]
fn the_next_voters_count_for_an_earlier_entry_once_they_are_written() {
    let four = |holders| group(&[&[1, 2, 3, 4]]).with(2, &[], holders);
    assert!(four(&[1, 2]).assert_violation(2));
    assert!(!four(&[1, 2]).with(3, THREE, &[1]).assert_violation(2));
    assert!(four(&[1, 4]).with(3, THREE, &[1]).assert_violation(2));
}

#[test]
fn a_damaged_disk_stands_for_itself_and_for_no_other() {
    let damaged = || DurableStores { excused: [ControllerId(2)].into(), ..group(THREE) };
    assert!(!damaged().with(2, &[], &[1]).assert_violation(2));
    assert!(damaged().with(2, &[], &[2]).assert_violation(2));
}

#[test]
fn who_applies_an_entry_late_may_find_it_purged() {
    let mut durable_stores = group(THREE);
    durable_stores.disks.values().for_each(SimDisk::wipe);
    assert!(!durable_stores.assert_violation(1));
}

#[test]
fn a_granted_vote_is_on_the_durable_or_a_later_one_is() {
    let granted = pb::RaftVote { term: 5, node_id: 2, committed: false };
    for (kept, is_guilty) in [
        (granted, false),
        (pb::RaftVote { term: 6, node_id: 3, ..granted }, false),
        (pb::RaftVote { node_id: 3, committed: true, ..granted }, false),
        (pb::RaftVote { node_id: 3, ..granted }, true),
        (pb::RaftVote { term: 4, committed: true, ..granted }, true),
    ] {
        let mut durable_stores = DurableStores::default();
        durable_stores.put(1, Column::Meta, &VOTE_KEY, kept.encode_to_vec());
        assert_eq!(durable_stores.lacks_vote(ControllerId(1), &granted).is_some(), is_guilty, "{kept:?}");
    }
}

/// Returns the verdict on a cluster in which some disks lie once it is founded. Nobody loses power.
fn verdict(liars: &[u64], killed: Option<u64>) -> Option<String> {
    let played = run(1, |mut sim| async move {
        sim.bootstrap(3, Settings::default()).await?;
        sim.pass(Duration::from_secs(1)).await;
        liars.iter().for_each(|id| sim.nodes[&ControllerId(*id)].disk.lie());
        killed.into_iter().for_each(|id| sim.kill(ControllerId(id)));
        sim.pass(Duration::from_secs(10)).await;
        sim.propose(Change::Arm { reason: "once more".into() }).await?;
        sim.record.close();
        Ok(sim.record.broken())
    });
    played.unwrap().map(|broken| broken.to_string())
}

#[test]
fn replicas_that_answer_what_is_not_synced_are_detected_without_a_power_cut() {
    for (killed, why) in
        [(None, "is in the durable storage of [1]: no quorum"), (Some(1), "which is not in its durable storage")]
    {
        assert_eq!(verdict(&[], killed), None);
        let broken = verdict(&[2, 3], killed).unwrap_or_default();
        assert!(broken.starts_with("S6") && broken.contains(why), "{broken:?}");
    }
}

#[test]
fn a_snapshot_is_acknowledged_only_once_an_entry_that_overtook_it_is_synced() {
    let stores = group(THREE).with(2, &[], &[1]);
    let mut unsynced = Batch::default();
    unsynced.put(Column::Log, 3_u64.to_be_bytes(), vec![0]);
    stores.disks[&ControllerId(1)].write(unsynced).unwrap();
    let lacks = |index| stores.lacks_snapshots_end(ControllerId(1), LogIndex(index)).is_some();
    assert!(!lacks(2));
    assert!(lacks(3));
    // A follower without the entry has installed the snapshot.
    assert!(!lacks(4));
}
