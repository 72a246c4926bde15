//! A cluster that begins again from a backup, after all its controllers were lost, or from what the last one knows.
//!
//! Nobody knows what was committed after the backup, so nothing of that time may ever count again:
//!
//! ```text
//!   entries   the log goes on at an index that no log of the cluster has reached: old tokens and permits are older
//!   terms     and in a term that none has reached: an old controller that still lives is not heard
//!   ids       controllers that join get ids that none was given
//! ```
//!
//! What a quorum decided for good stays: settings, segments, enrolments, maintenance, the history. What was observed, under
//! way or handed out goes: since the backup hosts may have died and instances moved, and a start on the word of old facts
//! could be the second copy. Agents tell again what runs where, as they tell a new cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use openraft::impls::{BasicNode, leader_id_std};
use openraft::vote::RaftLeaderId;
use prost::Message;
use quorumfence_machine::{
    Actor, Added, Change, Cluster, Command, Controller, ControllerId, Host, HostState, LogIndex, Record, State,
    WallMillis,
};
use quorumfence_storage::{self as storage, Expect, Fatal, Identity, Records, Rocks};

use super::{Config, Place};
use crate::codec::{Codec, log_id_to_pb, snapshot, stored_membership_to_pb};
use crate::types::{LogId, Membership, StoredMembership, Vote};
use crate::{Backup, Peer, Term};

const MILLIS_PER_SECOND: u64 = 1000;

/// Why a cluster did not begin again.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    /// There is a database already, or there are snapshots.
    #[error(
        "{} or {} is there already, so nothing was written; remove both when nothing in them is needed",
        place.database.display(), place.snapshots.display()
    )]
    Occupied {
        /// Where.
        place: Place,
    },
    /// The backup is of the time before the cluster was created.
    #[error("the backup holds no cluster, so nothing was written; take an older or a later one")]
    NoCluster,
    /// The wall clock tells what follows a restoration from what went before.
    #[error("this machine's clock stands before what the backup holds, so nothing was written; set the clock")]
    Clock,
    /// The folder cannot be made.
    #[error("cannot make {}", place.database.display())]
    Folder {
        /// Where.
        place: Place,
        /// Why.
        #[source]
        source: io::Error,
    },
    /// The database was not written to its end, and a controller will not start on it.
    #[error("the database was not written to its end; remove {} and restore again", place.database.display())]
    Database {
        /// Where.
        place: Place,
        /// Why.
        #[source]
        source: storage::OpenError,
    },
}

/// Who begins a cluster again, and when.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Restoration {
    /// The controller that begins alone. It was a member before.
    pub controller: Peer,
    /// The operator who answers for it.
    pub by: String,
    /// What happened and why, as it stands in the history.
    pub reason: String,
    /// The wall clock.
    pub now: WallMillis,
}

/// Where a cluster goes on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Beginning {
    /// The first entry behind everything that was ever committed.
    pub at: LogIndex,
    /// Its term.
    pub term: Term,
    /// No controller has this id or a higher one.
    pub last_controller: ControllerId,
}

impl Beginning {
    /// Returns where the cluster of a backup goes on.
    ///
    /// The same backup may serve twice, and a restored cluster be restored again, so every place is the wall clock's: a log that
    /// gains less than an entry in a millisecond, and less than a term and a controller in a second, stays behind it. One that does
    /// not is refused.
    pub fn after(backup: &Backup, now: WallMillis) -> Result<Self, RestoreError> {
        let seconds = now.0 / MILLIS_PER_SECOND;
        let last = backup.state.cluster().map_or(ControllerId(0), |cluster| cluster.last_controller);
        if now < backup.taken || now.0 <= backup.at.0 || seconds <= backup.term.0 || seconds <= last.0 {
            return Err(RestoreError::Clock);
        }
        Ok(Self { at: LogIndex(now.0), term: Term(seconds), last_controller: ControllerId(seconds) })
    }
}

impl Place {
    /// Refuses a place where nothing can be restored.
    pub fn require_empty(&self) -> Result<(), RestoreError> {
        // A snapshot of before would end behind the new log's beginning.
        if self.database.exists() || self.snapshots.exists() {
            return Err(RestoreError::Occupied { place: self.clone() });
        }
        Ok(())
    }
}

/// Writes the database of the controller that begins a backup's cluster again. It starts disarmed, as the only voter.
///
/// Refuses a place where a database or a snapshot is. What a crash leaves half written does not start.
pub async fn restore(place: &Place, backup: &Backup, restoration: &Restoration) -> Result<Beginning, RestoreError> {
    place.require_empty()?;
    let cluster = backup.state.cluster().ok_or(RestoreError::NoCluster)?.clone();
    let beginning = Beginning::after(backup, restoration.now)?;
    let state = state(backup, &cluster, restoration, beginning);
    assert_eq!(state.check(), [], "settings and enrolments cannot contradict what is not there");

    let mut trail = backup.trail.clone();
    trail.follow(&state);

    let Peer { id, address } = &restoration.controller;
    let leader = leader_id_std::LeaderId::new(beginning.term.0, id.0);
    let last = LogId { leader_id: leader.to_committed(), index: beginning.at.0 };
    let nodes = BTreeMap::from([(id.0, BasicNode { addr: address.clone() })]);
    let membership = Membership::new(vec![BTreeSet::from([id.0])], nodes).expect("the only voter has an address");
    let membership = stored_membership_to_pb(&StoredMembership::new(Some(last), membership)).encode_to_vec();

    let made = std::fs::create_dir_all(&place.database);
    made.map_err(|source| RestoreError::Folder { place: place.clone(), source })?;
    let write = async {
        let identity = Identity { cluster: cluster.id.to_string(), node: id.0 };
        let rocks = Rocks::open(&place.database)?;
        let store = storage::open(rocks, &identity, Expect::New, Fatal::new(|_| {})).await?;
        let vote = Vote { leader_id: leader, committed: false };
        storage::save_first_vote::<Config, _, Codec>(&store, &vote).await?;
        let applied = Some(log_id_to_pb(&last).encode_to_vec());
        let rows = snapshot::stored(&state.records(), trail.anchor());
        Ok(Records::new(store).install(rows, applied, membership).await?)
    };
    write.await.map_err(|source| RestoreError::Database { place: place.clone(), source })?;
    Ok(beginning)
}

/// Returns the state with which the cluster begins again.
fn state(backup: &Backup, cluster: &Cluster, restoration: &Restoration, beginning: Beginning) -> State {
    let Peer { id, address } = restoration.controller.clone();
    let own = Controller { id, address, joined_at: beginning.at };
    let kept = backup.state.records().into_iter().filter_map(|record| match record {
        Record::Cluster(row) => Some(Record::Cluster(Cluster {
            voters: BTreeSet::from([id]),
            last_controller: beginning.last_controller,
            applied: beginning.at,
            ..row
        })),
        Record::Host(row) => Some(Record::Host(Host {
            agent: None,
            state: HostState::New,
            votes: BTreeMap::new(),
            life: Added::default(),
            ..row
        })),
        Record::Location(_)
        | Record::Segment(_)
        | Record::Event(_)
        | Record::Certificates(_)
        | Record::Authority(_) => Some(record),
        Record::Controller(_)
        | Record::JoinToken(_)
        | Record::Instance(_)
        | Record::Fence(_)
        | Record::Request(_)
        | Record::Notification(_)
        | Record::Evacuation(_) => None,
    });
    let mut state = State::from_records(kept.chain([Record::Controller(own)]));
    let disarm = Command {
        by: Actor::Operator(restoration.by.clone()),
        wall: restoration.now,
        clock: cluster.clock,
        request: None,
        change: Change::Disarm { reason: restoration.reason.clone() },
    };
    let applied = state.apply(beginning.at, &disarm);
    assert!(applied.reply.is_ok(), "a cluster that exists can be disarmed");
    state
}
