//! The early form of S6: a granted vote and an acknowledged snapshot are on that controller's durable storage, and an applied
//! entry is on those of a quorum. No power cut has to fall into the gap for a missing sync to show.
//!
//! The bytes are read here and not by the store that is judged. They are frozen, and what cannot be read counts as absent.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use prost::Message;
use quorumfence_machine::{ControllerId, LogIndex};
use quorumfence_proto::pb;
use quorumfence_raft::Term;
use quorumfence_storage::{Column, Kv};

use super::disk::SimDisk;

/// Where the store keeps its vote.
const VOTE_KEY: [u8; 1] = [2];

/// A version and a checksum stand before each value, and an index before each entry.
const SEAL_BYTES: usize = 5;
const INDEX_BYTES: usize = 8;

/// The disks of all controllers that ever ran.
#[derive(Debug, Default)]
pub(super) struct DurableStores {
    pub(super) disks: BTreeMap<ControllerId, SimDisk>,
    /// Whose disk the world has damaged. It may have held anything.
    pub(super) excused: BTreeSet<ControllerId>,
    /// The last entry that anybody applied.
    applied: Option<LogIndex>,
    /// Who votes behind that entry: one set, or two while members change.
    voters: Vec<Vec<u64>>,
}

impl DurableStores {
    /// Says so when a power cut would leave a voter free to vote for another one in the same term.
    pub(super) fn lacks_vote(&self, voter: ControllerId, vote: &pb::RaftVote) -> Option<String> {
        let kept: Option<pb::RaftVote> = self.read(voter, Column::Meta, &VOTE_KEY, SEAL_BYTES);
        // While its answer was held up it may have gone on to a later term, or heard who has won this one.
        let binds = |kept: pb::RaftVote| {
            kept.term > vote.term || (kept.term == vote.term && (kept.node_id == vote.node_id || kept.committed))
        };
        let (candidate, term) = (ControllerId(vote.node_id), vote.term);
        let is_kept = self.excused.contains(&voter) || kept.is_some_and(binds);
        (!is_kept)
            .then(|| format!("{voter} grants {candidate} its vote in term {term}, which is not in its durable storage"))
    }

    /// Says so when a follower acknowledges a snapshot because its log has the last entry, and has not synced that entry.
    pub(super) fn lacks_snapshots_end(&self, follower: ControllerId, last: LogIndex) -> Option<String> {
        let disk = self.disks.get(&follower)?;
        let key = last.0.to_be_bytes();
        let is_written = matches!(disk.get(Column::Log, &key), Ok(Some(_)));
        if !is_written || disk.durable_value(Column::Log, &key).is_some() || self.excused.contains(&follower) {
            return None;
        }
        Some(format!("{follower} acknowledges a snapshot up to {last}, and that entry is not in its durable storage"))
    }

    /// Says so when an entry is applied that no quorum has synced.
    ///
    /// Only the first time counts: no snapshot holds the entry then, so no log has been purged of it.
    pub(super) fn lacks_entry(&mut self, at: LogIndex, term: Term) -> Option<String> {
        if self.applied >= Some(at) {
            return None;
        }
        self.applied = Some(at);
        let copy = |id: &ControllerId| {
            let entry: pb::Entry = self.read(*id, Column::Log, &at.0.to_be_bytes(), SEAL_BYTES + INDEX_BYTES)?;
            (entry.id?.term == term.0).then_some((id.0, entry.payload?))
        };
        let whole = self.disks.keys().filter(|id| !self.excused.contains(id));
        let copies: BTreeMap<u64, pb::entry::Payload> = whole.filter_map(copy).collect();
        let has_it = |id: &&u64| copies.contains_key(id) || self.excused.contains(&ControllerId(**id));
        let has_majority = |voters: &Vec<u64>| 2 * voters.iter().filter(has_it).count() > voters.len();
        let is_kept = if let Some(pb::entry::Payload::Membership(members)) = copies.values().next() {
            self.voters = members.configs.iter().map(|config| config.voters.clone()).collect();
            self.voters.iter().all(has_majority)
        } else {
            // A leader counts by one of two sets from the moment that it writes the end of a change, also for earlier entries.
            // A change of one voter has no other entry than its end.
            self.voters.iter().any(has_majority)
                || self
                    .disks
                    .values()
                    .filter_map(|disk| next_voters(disk, at))
                    .any(|sets| sets.iter().all(has_majority))
        };
        let (holders, voters) = (copies.keys(), &self.voters);
        (!is_kept)
            .then(|| format!("{at} is applied, and is in the durable storage of {holders:?}: no quorum of {voters:?}"))
    }

    fn read<M: Message + Default>(&self, id: ControllerId, column: Column, key: &[u8], skip: usize) -> Option<M> {
        let value = self.disks.get(&id)?.durable_value(column, key)?;
        // What does not decode is of no use after a power cut either.
        M::decode(value.get(skip..)?).ok()
    }
}

/// Returns the voters of the first change of members that a log has after an entry, synced or not.
fn next_voters(disk: &SimDisk, after: LogIndex) -> Option<Vec<Vec<u64>>> {
    let mut index = after.0;
    loop {
        index += 1;
        let value = disk.get(Column::Log, &index.to_be_bytes()).ok()??;
        let entry = pb::Entry::decode(value.get(SEAL_BYTES + INDEX_BYTES..)?).ok()?;
        if let pb::entry::Payload::Membership(members) = entry.payload? {
            return Some(members.configs.into_iter().map(|config| config.voters).collect());
        }
    }
}
