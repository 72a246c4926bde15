//! What a replica has learnt about the other members: where they are, and what they have stored.
//!
//! A member is its certificate, so any address at which it passes a link test will do (rule 63 in
//! deploy/docs/safety.md).
//!
//! A member has *gone back in time* if it lacks an entry that it had synced. It may then have forgotten a vote too, so
//! it takes no part in consensus (rule 64).
//!
//! | who notices | how |
//! | --- | --- |
//! | the leader | The member denies an entry that it has acknowledged in this term. |
//! | any member | The member has restarted with fewer entries than it had applied at an earlier link test. |
//!
//! A member that restarts also asks for the verdict itself, before it votes.
//!
//! The second kind of knowledge is saved with each test of the disk, so that it outlasts a cold start.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use prost::Message;
use quorumfence_machine::ControllerId;
use quorumfence_proto::pb;

use crate::Peer;
use crate::types::LogId;

/// Clones share their knowledge.
#[derive(Debug, Clone, Default)]
pub(crate) struct Peers(Arc<Mutex<BTreeMap<ControllerId, Known>>>);

#[derive(Debug, Default)]
struct Known {
    /// The address that it last said it has.
    announced: Option<String>,
    moved: Option<Move>,
    /// The last term that this replica has led, and the last entry that the member has acknowledged in it.
    acknowledged: (u64, Option<LogId>),
    log: PeerLog,
}

#[derive(Clone, PartialEq, Message)]
struct PeerLog {
    /// The start of the member that answered the last link test.
    #[prost(uint64, optional, tag = "1")]
    run: Option<u64>,
    /// The last entry that it must have.
    #[prost(uint64, tag = "2")]
    stored: u64,
    #[prost(bool, tag = "3")]
    has_gone_back: bool,
}

impl PeerLog {
    /// Only its position at the start counts, since a new leader may have refilled its log by now. This also clears a
    /// member whose right directory has been put back.
    fn has_gone_back_in(&self, run: u64, index_at_start: u64) -> bool {
        if self.run == Some(run) { self.has_gone_back } else { index_at_start < self.stored }
    }
}

/// The format in the store.
#[derive(Message)]
struct Saved {
    #[prost(btree_map = "uint64, message", tag = "1")]
    logs: BTreeMap<u64, PeerLog>,
}

/// A tested address that the log does not have yet.
#[derive(Debug)]
struct Move {
    from: String,
    to: String,
}

impl Peers {
    pub(crate) fn decode(saved: &[u8]) -> Result<Self, prost::DecodeError> {
        let peers = Self::default();
        for (id, log) in Saved::decode(saved)?.logs {
            peers.with(ControllerId(id), |known| known.log = log);
        }
        Ok(peers)
    }

    /// Encodes what must outlast a restart.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let logs = all.iter().map(|(id, known)| (id.0, known.log.clone())).collect();
        Saved { logs }.encode_to_vec()
    }

    fn with<T>(&self, id: ControllerId, action: impl FnOnce(&mut Known) -> T) -> T {
        action(self.0.lock().unwrap_or_else(PoisonError::into_inner).entry(id).or_default())
    }

    /// Returns a member at the address to dial, given the address that the log has.
    pub(crate) fn locate(&self, listed: &Peer) -> Peer {
        self.with(listed.id, |known| match &known.moved {
            Some(Move { from, to }) if *from == listed.address => Peer { id: listed.id, address: to.clone() },
            Some(_) | None => listed.clone(),
        })
    }

    pub(crate) fn announced(&self, id: ControllerId) -> Option<String> {
        self.with(id, |known| known.announced.clone())
    }

    /// Returns the start of a member that answered the last link test.
    pub(crate) fn run(&self, id: ControllerId) -> Option<u64> {
        self.with(id, |known| known.log.run)
    }

    pub(crate) fn note_announced(&self, id: ControllerId, address: String) {
        self.with(id, |known| known.announced = Some(address));
    }

    pub(crate) fn note_moved(&self, listed: &Peer, to: String) {
        self.with(listed.id, |known| known.moved = Some(Move { from: listed.address.clone(), to }));
    }

    pub(crate) fn acknowledged(&self, id: ControllerId, term: u64) -> Option<LogId> {
        let (then, entry) = self.with(id, |known| known.acknowledged);
        if then == term { entry } else { None }
    }

    pub(crate) fn note_acknowledged(&self, id: ControllerId, term: u64, entry: Option<LogId>) {
        self.with(id, |known| known.acknowledged = known.acknowledged.max((term, entry)));
    }

    /// Notes that a member no longer has an entry that it had acknowledged.
    pub(crate) fn note_lost(&self, id: ControllerId, entry: LogId) {
        self.with(id, |known| {
            known.log.stored = known.log.stored.max(entry.index);
            known.log.has_gone_back = true;
        });
    }

    /// Returns the entry that a member has lost, if it has gone back in time.
    pub(crate) fn lost_index(&self, id: ControllerId) -> Option<u64> {
        self.with(id, |known| known.log.has_gone_back.then_some(known.log.stored))
    }

    /// Returns whether one start of a member lacks entries that the member had stored.
    pub(crate) fn has_gone_back_in(&self, id: ControllerId, run: u64, index_at_start: u64) -> bool {
        self.with(id, |known| known.log.has_gone_back_in(run, index_at_start))
    }

    /// Takes the reply to a link test. The replies of one member MUST come in the order in which it made them.
    pub(crate) fn note_reply(&self, id: ControllerId, reply: &pb::LinkTestReply) {
        self.with(id, |known| {
            known.log.has_gone_back = known.log.has_gone_back_in(reply.run, reply.index_at_start);
            known.log.run = Some(reply.run);
            if !known.log.has_gone_back {
                known.log.stored = known.log.stored.max(reply.applied);
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: ControllerId = ControllerId(2);

    #[test]
    fn a_member_has_gone_back_while_it_runs_on_less_than_it_had_applied() {
        let mut peers = Peers::default();
        let replies = [(1, 5, 20), (1, 5, 30), (2, 30, 40), (3, 30, 50), (3, 30, 60), (4, 40, 40)];
        let lost = replies.map(|(run, index_at_start, applied)| {
            peers.note_reply(ID, &pb::LinkTestReply { padding: Vec::new(), run, index_at_start, applied });
            // A restart of this replica changes nothing.
            peers = Peers::decode(&peers.encode()).unwrap();
            peers.lost_index(ID)
        });
        assert_eq!(lost, [None, None, None, Some(40), Some(40), None]);
    }

    #[test]
    fn a_tested_address_gives_way_to_a_newer_one_in_the_log() {
        let at = |address: &str| Peer { id: ID, address: address.into() };
        let peers = Peers::default();
        peers.note_moved(&at("old:1"), "new:1".into());
        assert_eq!([peers.locate(&at("old:1")), peers.locate(&at("newer:1"))], [at("new:1"), at("newer:1")]);
    }
}
