//! A real database whose values are sealed well and say anything, read as `quorumfence store verify` reads it.
#![no_main]

use std::hint::black_box;

use prost::Message;
use quorumfence_fuzz::pieces;
use quorumfence_proto::pb;
use quorumfence_raft::offline::{StorePaths, survey};
use quorumfence_storage::{Batch, Column, Identity, Kv, Rocks};

libfuzzer_sys::fuzz_mutator!(|room: &mut [u8], size: usize, size_max: usize, seed: u32| {
    quorumfence_fuzz::mutate(room, (size, size_max), seed, libfuzzer_sys::fuzzer_mutate)
});

libfuzzer_sys::fuzz_target!(|input: &[u8]| read(input));

fn read(input: &[u8]) {
    let mut batch = Batch::default();
    put(&mut batch, Column::Meta, &[1], br#"{"format":1,"cluster":"north","node":1}"#);
    for ((kind, bytes), number) in pieces(input).zip(0..=u8::MAX) {
        match kind {
            b'e' => {
                let index = pb::Entry::decode(bytes).map_or(0, |entry| entry.id.map_or(0, |id| id.index));
                put(&mut batch, Column::Log, &index.to_be_bytes(), bytes);
            }
            b'r' => put(&mut batch, Column::Records, &[1, number], bytes),
            // The vote, the log's beginning, and what is committed.
            2..=4 => put(&mut batch, Column::Meta, &[kind], bytes),
            // An installation under way, what is applied, and the members.
            b'1'..=b'3' => put(&mut batch, Column::Records, &[0, kind - b'0'], bytes),
            _ => {
                let (key, unsealed) = bytes.split_at(bytes.len().min(8));
                batch.put(if kind % 2 == 0 { Column::Log } else { Column::Records }, key, unsealed);
            }
        }
    }
    let folder = tempfile::tempdir().expect("a directory");
    let place = StorePaths { database: folder.path().join("rocksdb"), snapshots: folder.path().into() };
    Rocks::open(&place.database).and_then(|rocks| rocks.write(batch)).expect("a database");
    let found = survey(&place, &Identity { cluster: "north".into(), node: 1 }, |_, _, _| {});
    let found = black_box(found.expect("damage is told, and the reading goes on"));
    assert_eq!(found.format, Some(1), "values are sealed here as the storage seals them");
}

fn put(batch: &mut Batch, column: Column, key: &[u8], payload: &[u8]) {
    let ordinal = match column {
        Column::Log => 1,
        Column::Meta => 2,
        Column::Records => 3,
    };
    let checksum = crc32c::crc32c(&[&[ordinal], key, payload].concat());
    batch.put(column, key, [&[1], &checksum.to_be_bytes()[..], payload].concat());
}
