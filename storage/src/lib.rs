//! The Raft log, the vote, state machine records and snapshots on RocksDB.
//!
//! This crate stores indexes and bytes: it does not know what a host or a command is. It must never import the
//! machine or the wire contract.
//!
//! ```text
//!   LogStore (openraft's log and vote)      Records (state machine)      Snapshots
//!          |    one writer, one flusher        |  one synced batch           |  written aside, renamed
//!          +-------------> Store <-------------+                             |
//!                            |  latches the first failure for ever           |
//!                            Kv (contract in MUSTs)                     SnapshotFiles
//!                            |                                               |
//!                          Rocks (one database, one write-ahead log)       Folder
//! ```
//!
//! Start at [`open`], which stamps or checks the database, then hand clones of the [`Store`] to [`LogStore::open`] and
//! [`Records::new`]. [`Contents`] reads a database that no replica has open.

mod codec;
mod contents;
mod error;
mod format;
mod key;
mod kv;
mod log;
mod records;
mod snapshot;
mod store;

pub use contents::{Contents, Meta};
pub use error::{BoxError, Error};
pub use format::{Expect, FORMAT, Identity, OpenError, open};
pub use kv::conformance;
pub use kv::rocks::Rocks;
pub use kv::{Batch, Column, Kv, Op, Pair, Pairs, Range};
pub use log::{Committed, DurableLog, EntryCodec, LogReader, LogStore, save_first_vote};
pub use records::{Change, Loaded, Record, Records, Stored, Streamed};
pub use snapshot::folder::Folder;
pub use snapshot::{Content, Current, Parts, SNAPSHOTS_KEPT_MIN, Skipped, Snapshot, SnapshotFiles, Snapshots};
pub use store::{Fatal, Store};
