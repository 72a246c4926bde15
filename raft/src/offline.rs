//! Offline inspection and compaction of a stopped replica's files.
//!
//! [`survey`] reads everything, changes nothing and continues past damage: it reports what the next start would find.
//! Nothing here may be called in a process whose own replica runs on the same files.

mod damage;
mod order;
pub mod restore;
pub mod survivor;

use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

pub use damage::{Damage, DamageImpact};
use openraft::EntryPayload;
use openraft_rt_tokio::TokioRuntime;
use order::Positions;
use prost::Message;
use quorumfence_machine::{ControllerId, LogIndex, Record, State};
use quorumfence_proto::pb;
use quorumfence_storage::{self as storage, Contents, Folder, Identity, Rocks, Snapshot, Snapshots, Stored};
pub use restore::{Restoration, RestoreError, RestorePosition, restore};
pub use survivor::survivor;

use crate::codec::{Codec, anchor, log_id_from_pb, row_from_value, snapshot, stored_membership_from_pb};
use crate::error::chain;
use crate::types::{Entry, LogId, StoredMembership, TypeConfig};
use crate::{CodecError, EntryContent, Link, Peer, Term};

#[doc(hidden)]
pub use self::{
    DamageImpact as Harm, RestorePosition as Beginning, StorePaths as Place, StoreReport as Survey,
    StoredVote as Ballot,
};

type Config = TypeConfig<TokioRuntime>;

/// Where a replica's files are.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StorePaths {
    /// The database's folder.
    pub database: PathBuf,
    /// The folder of snapshots.
    pub snapshots: PathBuf,
}

/// Why an offline operation failed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A replica runs on them.
    #[error("a controller runs on {}", path.display())]
    InUse {
        /// The database's folder.
        path: PathBuf,
    },
    /// No replica ever ran there.
    #[error("{} holds no database", path.display())]
    Absent {
        /// The database's folder.
        path: PathBuf,
    },
    /// They are another replica's.
    #[error("{} is not this controller's database", path.display())]
    WrongIdentity {
        /// The folder.
        path: PathBuf,
        /// Whose it is.
        #[source]
        source: storage::OpenError,
    },
    /// What is damaged is left as it is.
    #[error("{} is damaged, so it was left as it is", path.display())]
    Damaged {
        /// The database's folder.
        path: PathBuf,
    },
    /// A start has to finish what a crash interrupted.
    #[error(
        "a crash interrupted the installation of a snapshot in {}; start the controller, which finishes it, and stop it again",
        path.display()
    )]
    Unfinished {
        /// The database's folder.
        path: PathBuf,
    },
    /// The controller could not open the files that a compaction writes.
    #[error(
        "{} belongs to user {owner}, and this is user {user}: the controller could not open what it would write; run it as \
         that user, such as with 'sudo -u'", path.display()
    )]
    OtherUser {
        /// The database's folder.
        path: PathBuf,
        /// Whose it is.
        owner: u32,
        /// The current user.
        user: u32,
    },
    /// The database refused.
    #[error("the database in {} cannot be used", path.display())]
    Database {
        /// The database's folder.
        path: PathBuf,
        /// Why.
        #[source]
        source: storage::Error,
    },
    /// A file or folder cannot be read.
    #[error("cannot read {}", path.display())]
    Read {
        /// Which.
        path: PathBuf,
        /// Why.
        #[source]
        source: io::Error,
    },
}

/// What a replica's files hold.
#[derive(Debug, Default)]
pub struct StoreReport {
    /// The layout of the database; `None` when its stamp does not read.
    pub format: Option<u32>,
    /// The last vote; `None` before the first.
    pub vote: Option<StoredVote>,
    /// The entries of the log; `None` when it holds none.
    pub log: Option<Span>,
    /// The last entry that left the front of the log.
    pub purged: Option<LogIndex>,
    /// The last entry that was noted as committed. The truth may be further on.
    pub committed: Option<LogIndex>,
    /// The last entry whose effects the state holds.
    pub applied: Option<LogIndex>,
    /// The voters as of that entry.
    pub voters: Vec<Peer>,
    /// The learners as of that entry.
    pub learners: Vec<Peer>,
    /// The state; `None` when a part of it does not read.
    pub state: Option<State>,
    /// The audit trail's anchor.
    anchor: Option<(u64, Link)>,
    /// Whether a crash interrupted the installation of a snapshot, which the next start repeats.
    pub installing: bool,
    /// The whole snapshots, the newest first.
    pub snapshots: Vec<SnapshotFile>,
    /// The length of the database's files together, without RocksDB's own text logs.
    pub database_bytes: u64,
    /// Everything that cannot be trusted, in the order in which it was met.
    pub damages: Vec<Damage>,
}

/// A vote that a replica gave.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StoredVote {
    /// For this term.
    pub term: Term,
    /// To this controller.
    pub candidate: ControllerId,
    /// Whether the candidate won.
    pub won: bool,
}

/// The entries of a log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Span {
    /// The first entry.
    pub first: LogIndex,
    /// The last entry.
    pub last: LogIndex,
    /// How many were read.
    pub entries: u64,
    /// The term of the last entry.
    pub term: Term,
}

/// A snapshot in its file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SnapshotFile {
    /// The file's name.
    pub name: String,
    /// The last entry whose effects it holds.
    pub at: LogIndex,
    /// The rows of the state in it.
    pub rows: u64,
    /// The length of its rows.
    pub bytes: u64,
}

/// What a compaction did.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Compacted {
    /// The length of the database's files before it.
    pub before: u64,
    /// Their length after it.
    pub after: u64,
}

/// Reads all of a replica's files and passes each log entry to the callback.
///
/// Refuses files of another replica, and those that one runs on; none can start meanwhile.
pub fn survey(
    place: &StorePaths,
    identity: &Identity,
    visit: impl FnMut(LogIndex, Term, EntryContent<'_>),
) -> Result<StoreReport, Error> {
    let mut survey = StoreReport { database_bytes: length(&place.database)?, ..StoreReport::default() };
    let contents = match Rocks::open_read_only(&place.database) {
        Ok(rocks) => Some(Contents::new(rocks)),
        Err(storage::Error::InUse) => return Err(Error::InUse { path: place.database.clone() }),
        Err(storage::Error::Absent) => return Err(Error::Absent { path: place.database.clone() }),
        Err(error) => {
            survey.damages.push(Damage::of_database("the database", &error));
            None
        }
    };
    let snapshot = read_snapshots(place, &mut survey)?;
    if let Some(contents) = contents {
        survey.format = match contents.format(identity) {
            Ok(format) => Some(format),
            Err(storage::OpenError::Storage(error)) => {
                survey.damages.push(Damage::of_database("the stamp", &error));
                None
            }
            Err(source) => return Err(Error::WrongIdentity { path: place.database.clone(), source }),
        };
        read_database(&contents, snapshot, &mut survey, visit);
    }
    Ok(survey)
}

/// Writes a replica's database anew, without what was overwritten or deleted.
///
/// A damaged one is left alone: its old files may be all that is left of what they held.
pub fn compact(place: &StorePaths, identity: &Identity) -> Result<Compacted, Error> {
    let before = may_compact(place, identity)?;
    let failed = |source| Error::Database { path: place.database.clone(), source };
    let rocks = Rocks::open(&place.database).map_err(failed)?;
    rocks.compact().map_err(failed)?;
    drop(rocks);
    Ok(Compacted { before, after: length(&place.database)? })
}

/// Refuses what [`compact`] refuses, and changes nothing. Returns the length of the database's files.
pub fn may_compact(place: &StorePaths, identity: &Identity) -> Result<u64, Error> {
    let survey = survey(place, identity, |_, _, _| {})?;
    if survey.damages.iter().any(|damage| damage.harm == DamageImpact::Replica) {
        return Err(Error::Damaged { path: place.database.clone() });
    }
    require_own(&place.database)?;
    Ok(survey.database_bytes)
}

/// Refuses a folder of another user: the controller could not open what this one writes there.
pub fn require_own(folder: &Path) -> Result<(), Error> {
    let facts = fs::metadata(folder).map_err(|source| Error::Read { path: folder.into(), source })?;
    let (owner, user) = (facts.uid(), rustix::process::geteuid().as_raw());
    if owner == user { Ok(()) } else { Err(Error::OtherUser { path: folder.into(), owner, user }) }
}

fn length(folder: &Path) -> Result<u64, Error> {
    let failed = |source| Error::Read { path: folder.to_owned(), source };
    if !folder.try_exists().map_err(failed)? {
        return Ok(0);
    }
    let mut bytes = 0;
    for file in fs::read_dir(folder).map_err(failed)? {
        let file = file.map_err(failed)?;
        if !file.file_name().to_string_lossy().starts_with("LOG") {
            bytes += file.metadata().map_err(failed)?.len();
        }
    }
    Ok(bytes)
}

/// Reads every snapshot and returns where the newest whole one ends.
fn read_snapshots(place: &StorePaths, survey: &mut StoreReport) -> Result<Option<LogId>, Error> {
    let files = Snapshots::new(Folder::untouched(&place.snapshots));
    let names = files.newest_first().map_err(|source| Error::Database { path: place.snapshots.clone(), source })?;
    let mut newest = None;
    for name in names {
        match files.read(&name).and_then(|found| whole(&name, &found).map_err(|error| chain(&error))) {
            Ok((file, last)) => {
                newest = newest.max(last);
                survey.snapshots.push(file);
            }
            Err(reason) => {
                survey.damages.push(Damage { place: format!("snapshot {name}"), reason, harm: DamageImpact::Snapshot });
            }
        }
    }
    Ok(newest)
}

/// Returns what a snapshot is and its last entry, once every row of it was understood.
fn whole(name: &str, found: &Snapshot) -> Result<(SnapshotFile, Option<LogId>), CodecError> {
    let header = pb::SnapshotHeader::decode(found.meta.as_slice())?;
    let (meta, rows) = snapshot::read(header, &found.data)?;
    let (at, bytes) = (LogIndex(found.index), found.data.len() as u64);
    Ok((SnapshotFile { name: name.into(), at, rows: rows.len() as u64, bytes }, meta.last_log_id))
}

fn read_database(
    contents: &Contents<Rocks>,
    snapshot: Option<LogId>,
    survey: &mut StoreReport,
    visit: impl FnMut(LogIndex, Term, EntryContent<'_>),
) {
    let meta = contents.meta::<Config, Codec>();
    let vote = survey.accept("the vote", meta.vote);
    let mut positions = Positions {
        vote: vote.map_or(0, |vote| vote.leader_id.term),
        purged: survey.accept("the log's beginning", meta.purged),
        committed: survey.accept("the last committed entry", meta.committed),
        snapshot,
        ..Positions::default()
    };
    survey.vote = vote.map(|vote| StoredVote {
        term: Term(vote.leader_id.term),
        candidate: ControllerId(vote.leader_id.voted_for),
        won: vote.committed,
    });
    positions.applied = read_records(contents, survey);
    if survey.installing && snapshot.is_none() {
        let reason = "a crash cut the installation of a snapshot, and no whole one is left to repeat it from".into();
        survey.damages.push(Damage { place: "the state".into(), reason, harm: DamageImpact::Replica });
    }
    read_log(contents, survey, &mut positions, visit);
    let index = |id: Option<LogId>| id.map(|id| LogIndex(id.index));
    survey.purged = index(positions.purged);
    survey.committed = index(positions.committed);
    survey.applied = index(positions.applied);
    // Do not report the consequences of damage as further damage.
    if survey.damages.iter().all(|damage| damage.harm == DamageImpact::Snapshot) {
        survey.damages.extend(positions.contradictions());
    }
}

/// Reads the state and returns the last entry whose effects it holds.
fn read_records(contents: &Contents<Rocks>, survey: &mut StoreReport) -> Option<LogId> {
    let before = survey.damages.len();
    let (mut rows, mut applied, mut membership) = (Vec::<Record>::new(), None, None);
    contents.records(|found| match found {
        Ok(Stored::Record(record)) => match row_from_value(&record.value) {
            Ok(row) => {
                if rows.is_empty() {
                    match anchor(Some(&record.value)) {
                        Ok(known) => survey.anchor = known,
                        Err(error) => survey.damages.push(Damage::of_bytes("the audit trail", &error)),
                    }
                }
                rows.push(row);
            }
            Err(error) => survey.damages.push(Damage::of_bytes("a row of the state", &error)),
        },
        Ok(Stored::Applied(bytes)) => match pb::LogId::decode(bytes.as_slice()) {
            Ok(id) => applied = Some(log_id_from_pb(&id)),
            Err(error) => survey.damages.push(Damage::of_bytes("the last applied entry", &error)),
        },
        Ok(Stored::Membership(bytes)) => match members(&bytes) {
            Ok(stored) => membership = Some(stored),
            Err(error) => survey.damages.push(Damage::of_bytes("the members", &error)),
        },
        Ok(Stored::Installing) => survey.installing = true,
        Err(error) => survey.damages.push(Damage::of_database("the state", &error)),
    });
    if let Some(stored) = membership {
        let votes: BTreeSet<u64> = stored.membership().voter_ids().collect();
        for (id, node) in stored.membership().nodes() {
            let peer = Peer { id: ControllerId(*id), address: node.addr.clone() };
            if votes.contains(id) { survey.voters.push(peer) } else { survey.learners.push(peer) }
        }
    }
    if survey.damages.len() == before && !survey.installing {
        let state = State::from_records(rows);
        let violations = state.check().into_iter();
        survey.damages.extend(violations.map(|violation| Damage {
            place: "the state".into(),
            reason: violation.to_string(),
            harm: DamageImpact::Replica,
        }));
        survey.state = Some(state);
    }
    applied
}

fn members(bytes: &[u8]) -> Result<StoredMembership, CodecError> {
    stored_membership_from_pb(pb::StoredMembership::decode(bytes)?)
}

fn read_log(
    contents: &Contents<Rocks>,
    survey: &mut StoreReport,
    positions: &mut Positions,
    mut visit: impl FnMut(LogIndex, Term, EntryContent<'_>),
) {
    let first = positions.purged.map_or(0, |purged| purged.index + 1);
    positions.last = positions.purged;
    contents.entries::<Config, Codec>(first, |index, found| {
        let entry = match found {
            Ok(entry) => entry,
            Err(error) => return survey.damages.push(Damage::of_database(&format!("log entry #{index}"), &error)),
        };
        if let Some(reason) = positions.pass(entry.log_id) {
            survey.damages.push(Damage { place: format!("log entry #{index}"), reason, harm: DamageImpact::Replica });
        }
        let (at, term) = (LogIndex(index), Term(*entry.log_id.leader_id));
        let span = survey.log.get_or_insert(Span { first: at, last: at, entries: 0, term });
        *span = Span { last: at, entries: span.entries + 1, term, ..*span };
        show(&entry, |said| visit(at, term, said));
    });
}

fn show(entry: &Entry, visit: impl FnOnce(EntryContent<'_>)) {
    match &entry.payload {
        EntryPayload::Blank => visit(EntryContent::Blank),
        EntryPayload::Normal(proposal) => visit(EntryContent::Command(&proposal.command)),
        EntryPayload::Membership(membership) => {
            visit(EntryContent::Voters(&membership.voter_ids().map(ControllerId).collect()));
        }
    }
}

impl StoreReport {
    /// Returns what was read, or notes that it cannot be trusted.
    fn accept<T>(&mut self, place: &str, read: Result<Option<T>, storage::Error>) -> Option<T> {
        read.unwrap_or_else(|error| {
            self.damages.push(Damage::of_database(place, &error));
            None
        })
    }
}
