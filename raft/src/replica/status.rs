//! Replica status and replication progress.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::PoisonError;
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use openraft::{Instant, ServerState};
use quorumfence_machine::{ControllerId, LogIndex, Millis};

use super::Replica;
use crate::types::LogId;
use crate::{Clock, Environment, Peer, ReadError, Sent, Term, Transport};

/// A disk on which no sync ends in this time is not slow, but hangs.
const SYNC_TIME_MAX: Millis = Millis(30_000);

/// How a replica is doing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Status {
    /// This node.
    pub id: ControllerId,
    /// Its term.
    pub term: Term,
    /// The leader, as far as it knows.
    pub leader: Option<Peer>,
    /// Whether it leads and has a quorum.
    pub leads: bool,
    /// The last entry of its log.
    pub last_log: Option<LogIndex>,
    /// The last entry that it knows to be committed.
    pub committed: Option<LogIndex>,
    /// The last entry that it applied.
    pub applied: Option<LogIndex>,
    /// The last entry in its newest snapshot.
    pub snapshot: Option<LogIndex>,
    /// The last entry that left its log.
    pub purged: Option<LogIndex>,
    /// The latest membership entry. It need not be committed yet.
    pub members_at: LogIndex,
    /// Whether the members are changing: the entry that names them is not committed, as far as this node knows, or it is
    /// between the old voters and the new. Until that ends, a majority of the old voters is needed too.
    pub changing: bool,
    /// The voters, including the outgoing ones of an unfinished change.
    pub voters: Vec<Peer>,
    /// The learners.
    pub learners: Vec<Peer>,
    /// Replication progress of the other members; known to a leader only.
    pub followers: BTreeMap<ControllerId, Follower>,
}

/// A follower's replication progress.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Follower {
    /// The last entry that is known to be in its log.
    pub matched: Option<LogIndex>,
    /// Entries that it lacks.
    pub lag: u64,
    /// The snapshot that it is being sent, or installs.
    pub snapshot: Option<Sent>,
}

impl<E: Environment> Replica<E> {
    /// Returns the other members that answered this leader within its lease; empty on a follower.
    /// Must be called inside the environment's runtime, whose clock it reads.
    pub fn answering(&self) -> BTreeSet<ControllerId> {
        let lease = self.inner.options.election_max;
        self.answered().into_iter().filter(|(_, age)| *age < lease).map(|(id, _)| id).collect()
    }

    /// Returns how long ago each member last answered this leader, without itself and without those that never did;
    /// empty on a follower. Must be called inside the environment's runtime, whose clock it reads.
    pub fn answered(&self) -> BTreeMap<ControllerId, Millis> {
        let metrics = self.inner.raft.metrics();
        let metrics = metrics.borrow_watched();
        let others = metrics.heartbeat.iter().flatten().filter(|(id, _)| **id != self.inner.me.0);
        others.filter_map(|(id, at)| Some((ControllerId(*id), age(at.as_ref()?.elapsed())))).collect()
    }

    /// Returns how long ago a quorum last acknowledged this leader; `None` where it does not lead. Must be called inside the
    /// environment's runtime, whose clock it reads.
    pub fn quorum_silence(&self) -> Option<Duration> {
        let metrics = self.inner.raft.metrics();
        let metrics = metrics.borrow_watched();
        if metrics.state != ServerState::Leader {
            return None;
        }
        // A single voter is its own quorum, and openraft does not count its silence.
        let alone = metrics.membership_config.voter_ids().count() == 1;
        if alone { Some(Duration::ZERO) } else { metrics.last_quorum_acked.map(|acked| acked.elapsed()) }
    }

    /// Returns how long it took to read the state and write it as a snapshot, the last time since the start.
    pub fn snapshot_time(&self) -> Option<Duration> {
        *self.inner.shared.snapshot_time.borrow()
    }

    /// Liveness check: returns once both the consensus task and the apply task have responded.
    ///
    /// Waits for as long as one of them takes, a snapshot's installation included; the caller limits it.
    pub async fn check_liveness(&self) -> Result<(), ReadError> {
        let raft = &self.inner.raft;
        raft.with_raft_state(|_| ()).await.map_err(|_| ReadError::Stopped)?;
        raft.with_state_machine(|_| Box::pin(std::future::ready(()))).await.map_err(|_| ReadError::Stopped)
    }

    /// Returns whether this replica waits for a disk that is slow, but whose syncs still end.
    pub fn waits_for_slow_disk(&self) -> bool {
        let Some(ended) = self.inner.durable.syncs_ended_if_busy() else { return false };
        let now = self.inner.clock.now();
        let mut seen = self.inner.syncs_seen.lock().unwrap_or_else(PoisonError::into_inner);
        seen.take_if(|(earlier, _)| *earlier != ended);
        let (_, since) = *seen.get_or_insert((ended, now));
        now - since < SYNC_TIME_MAX
    }

    /// Returns how this replica is doing.
    pub fn status(&self) -> Status {
        let leadership = self.inner.leadership.borrow().clone();
        let metrics = self.inner.raft.metrics();
        let metrics = metrics.borrow_watched();
        let membership = metrics.membership_config.membership();
        let (mut voters, mut learners) = (Vec::new(), Vec::new());
        for (id, node) in membership.nodes() {
            let peer = Peer { id: ControllerId(*id), address: node.addr.clone() };
            let votes = membership.get_joint_config().iter().any(|config| config.contains(id));
            if votes { voters.push(peer) } else { learners.push(peer) }
        }
        let log_index = |id: &Option<LogId>| id.as_ref().map(|id| LogIndex(id.index));
        let last = metrics.last_log_index;
        let committed = log_index(&metrics.cluster_committed);
        let members_at = log_index(metrics.membership_config.log_id()).unwrap_or(LogIndex(0));
        let follower = |id: u64, matched: &Option<LogId>| {
            let has = matched.as_ref().map_or(0, |id| id.index + 1);
            Follower {
                matched: log_index(matched),
                lag: last.map_or(0, |last| last + 1).saturating_sub(has),
                snapshot: self.inner.transport.snapshot_sent(ControllerId(id)),
            }
        };
        let followers = metrics.replication.iter().flatten();
        Status {
            id: self.inner.me,
            term: Term(metrics.current_term),
            leads: leadership.lead_term.is_some(),
            leader: leadership.leader,
            last_log: last.map(LogIndex),
            committed,
            applied: log_index(&metrics.last_applied),
            snapshot: log_index(&metrics.snapshot),
            purged: log_index(&metrics.purged),
            members_at,
            changing: committed.is_some_and(|committed| committed < members_at)
                || membership.get_joint_config().len() > 1,
            voters,
            learners,
            followers: followers
                .filter(|(id, _)| **id != self.inner.me.0)
                .map(|(id, matched)| (ControllerId(*id), follower(*id, matched)))
                .collect(),
        }
    }
}

fn age(elapsed: Duration) -> Millis {
    Millis(u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX))
}
