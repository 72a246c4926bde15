//! The public items of releases 0.3.0 and 0.4.0 keep their paths: otherwise this does not compile.

#![expect(unused_imports, reason = "importing them is the test")]

use quorumfence_storage::{
    Batch, BoxError, Change, Column, Committed, Content, Contents, Current, DurableLog, EntryCodec, Error, Expect,
    FORMAT, Fatal, Folder, Identity, Kv, Loaded, LogReader, LogStore, Meta, Op, OpenError, Pair, Pairs, Parts, Range,
    Record, Records, Rocks, SNAPSHOTS_KEPT_MIN, Skipped, Snapshot, SnapshotFiles, Snapshots, Store, Stored, Streamed,
    conformance, open, save_first_vote,
};
