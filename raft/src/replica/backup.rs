//! Backup file: a copy of the replicated state, for when all controllers are lost.
//!
//! ```text
//!   "QFENCE-BACKUP\n" (14) | header length (4, big-endian) | BackupHeader | rows as in a snapshot | SHA-256 (32)
//! ```
//!
//! The checksum covers everything before it. It detects accidental corruption, not tampering.

use std::io;

use prost::Message;
use quorumfence_machine::{ControllerId, LogIndex, State, WallMillis};
use quorumfence_proto::{BACKUP_FORMAT, pb};
use sha2::{Digest, Sha256};

use super::state_machine::position;
use super::{Members, Replica};
use crate::codec::{required, snapshot};
use crate::trail::Trail;
use crate::types::SnapshotMeta;
use crate::{Clock, CodecError, Environment, ReadError, Runtime, Term};

const MAGIC: &[u8] = b"QFENCE-BACKUP\n";
const CHECKSUM_BYTES: usize = 32;

/// What a backup holds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Backup {
    /// When it was taken, by the wall clock of the controller that took it.
    pub taken: WallMillis,
    /// That controller.
    pub by: ControllerId,
    /// The last entry whose effects it holds.
    pub at: LogIndex,
    /// The term of that entry.
    pub term: Term,
    /// The members as of that entry.
    pub members: Members,
    /// Everything that the quorum had agreed on.
    pub state: State,
    /// The chain of its events.
    pub(crate) trail: Trail,
}

/// Why a file is not a valid backup.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// The magic bytes are wrong.
    #[error("it does not begin like a backup")]
    Foreign,
    /// Bytes changed, or the end is missing.
    #[error("its checksum does not match its {bytes} bytes: it was cut or damaged")]
    Damaged {
        /// The length of the file.
        bytes: usize,
    },
    /// It is intact but does not decode.
    #[error("it is intact, but this release does not understand it")]
    Codec(#[from] CodecError),
}

/// Why no backup was taken.
#[derive(Debug, thiserror::Error)]
pub enum TakeError {
    /// The linearizable read failed.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// This replica's own records do not read.
    #[error("this controller's records cannot be read")]
    Records(#[from] io::Error),
}

impl<E: Environment> Replica<E> {
    /// Returns the bytes of a backup that holds every change which was acknowledged before this call.
    pub async fn backup(&self) -> Result<Vec<u8>, TakeError> {
        self.linearizable().await?;
        let view = self.inner.raft.with_state_machine(|machine| Box::pin(machine.view()));
        let Ok(view) = E::Runtime::timeout(self.inner.options.call_deadline.into(), view).await else {
            return Err(ReadError::TimedOut.into());
        };
        let view = view.map_err(|_| ReadError::Stopped)??;
        let (last_log_id, last_membership) = position(&view).map_err(io::Error::other)?;
        let meta = SnapshotMeta { last_log_id, last_membership };
        let header = pb::BackupHeader {
            format: BACKUP_FORMAT,
            taken_ms: self.inner.clock.wall().0,
            controller: self.inner.me.0,
            snapshot: Some(snapshot::header(&meta, view.records.len() as u64)),
        };
        Ok(encode(&header, &snapshot::data(&view.records)))
    }
}

impl Backup {
    /// Reads a backup from the bytes of its file, and refuses one of which a bit changed.
    pub fn read(bytes: &[u8]) -> Result<Self, BackupError> {
        if !bytes.starts_with(MAGIC) {
            return Err(BackupError::Foreign);
        }
        let damaged = || BackupError::Damaged { bytes: bytes.len() };
        let (covered, checksum) = bytes.split_last_chunk::<CHECKSUM_BYTES>().ok_or_else(damaged)?;
        if Sha256::digest(covered).as_slice() != checksum {
            return Err(damaged());
        }
        let rest = covered.strip_prefix(MAGIC).ok_or_else(damaged)?;
        let (length, rest) = rest.split_first_chunk().ok_or_else(damaged)?;
        let length = usize::try_from(u32::from_be_bytes(*length)).map_err(|_| damaged())?;
        let (header, rows) = rest.split_at_checked(length).ok_or_else(damaged)?;
        let header = pb::BackupHeader::decode(header).map_err(CodecError::from)?;
        if header.format != BACKUP_FORMAT {
            return Err(CodecError::Format { what: "a backup", found: header.format }.into());
        }
        let anchor = snapshot::anchor(rows)?;
        let (meta, rows) = snapshot::read(required(header.snapshot, "BackupHeader", "snapshot")?, rows)?;
        let state = State::from_records(rows);
        let last = required(meta.last_log_id, "SnapshotHeader", "last_log_id")?;
        Ok(Self {
            taken: WallMillis(header.taken_ms),
            by: ControllerId(header.controller),
            at: LogIndex(last.index),
            term: Term(*last.leader_id),
            members: Members::of(&meta.last_membership),
            trail: Trail::open(anchor, &state),
            state,
        })
    }
}

fn encode(header: &pb::BackupHeader, rows: &[u8]) -> Vec<u8> {
    let header = header.encode_to_vec();
    let length = u32::try_from(header.len()).expect("a header is some positions and a list of members");
    let mut bytes = Vec::with_capacity(MAGIC.len() + 4 + header.len() + rows.len() + CHECKSUM_BYTES);
    bytes.extend_from_slice(MAGIC);
    bytes.extend_from_slice(&length.to_be_bytes());
    bytes.extend_from_slice(&header);
    bytes.extend_from_slice(rows);
    let checksum = Sha256::digest(&bytes);
    bytes.extend_from_slice(&checksum);
    bytes
}

#[cfg(test)]
mod tests {
    use quorumfence_machine::Segment;

    use super::*;
    use crate::Link;
    use crate::codec::log_id_from_pb;
    use crate::types::StoredMembership;

    fn backup() -> Vec<u8> {
        let row = quorumfence_machine::Record::Segment(Segment::default());
        let last_log_id = Some(log_id_from_pb(&pb::LogId { term: 2, node_id: 0, index: 30 }));
        let meta = SnapshotMeta { last_log_id, last_membership: StoredMembership::default() };
        let snapshot = Some(snapshot::header(&meta, 1));
        let header = pb::BackupHeader { format: BACKUP_FORMAT, taken_ms: 7, controller: 3, snapshot };
        encode(&header, &snapshot::data(&snapshot::stored(&[row], (0, Link::default()))))
    }

    #[test]
    fn a_backup_comes_back_as_it_was() {
        let read = Backup::read(&backup()).expect("it is whole");
        assert_eq!((read.taken, read.by), (WallMillis(7), ControllerId(3)));
        assert_eq!((read.at, read.term), (LogIndex(30), Term(2)));
        assert_eq!(read.state.segments().cloned().collect::<Vec<Segment>>(), [Segment::default()]);
    }

    #[test]
    fn a_backup_that_was_cut_is_refused_wherever_it_was_cut() {
        let whole = backup();
        for length in 0..whole.len() {
            assert!(Backup::read(&whole[..length]).is_err(), "{length} of {} bytes", whole.len());
        }
    }

    #[test]
    fn every_flipped_bit_of_a_backup_is_refused() {
        let whole = backup();
        for bit in 0..whole.len() * 8 {
            let mut changed = whole.clone();
            changed[bit / 8] ^= 1 << (bit % 8);
            assert!(Backup::read(&changed).is_err(), "bit {bit}");
        }
    }
}
