//! Files whose checksums are right and whose contents are anybody's: backups, snapshots, the end of a write-ahead log.
#![no_main]

use std::fs;
use std::hint::black_box;

use prost::Message;
use quorumfence_fuzz::pieces;
use quorumfence_proto::pb;
use quorumfence_raft::Backup;
use quorumfence_storage::{self as error, Folder, Snapshots};
use sha2::{Digest, Sha256};

libfuzzer_sys::fuzz_mutator!(|room: &mut [u8], size: usize, size_max: usize, seed: u32| {
    quorumfence_fuzz::mutate(room, (size, size_max), seed, libfuzzer_sys::fuzzer_mutate)
});

libfuzzer_sys::fuzz_target!(|input: &[u8]| match input {
    [b'b', ..] => backup_of_rows(input),
    [b'B', body @ ..] => backup(body),
    [b's', body @ ..] => snapshot(body),
    _ => rocks::open(input),
});

fn backup_of_rows(input: &[u8]) {
    let mut pieces = pieces(input).map(|(_, bytes)| bytes);
    let Some(Ok(mut header)) = pieces.next().map(pb::BackupHeader::decode) else { return };
    let rows: Vec<&[u8]> = pieces.collect();
    header.snapshot.get_or_insert_default().records = rows.len() as u64;
    let mut body = u32::try_from(header.encoded_len()).expect("inputs are short").to_be_bytes().to_vec();
    body.extend(header.encode_to_vec());
    for row in rows {
        prost::encode_length_delimiter(row.len(), &mut body).expect("a vector grows");
        body.extend(row);
    }
    backup(&body);
}

fn backup(body: &[u8]) {
    let mut file = [b"QFENCE-BACKUP\n", body].concat();
    file.extend(Sha256::digest(&file));
    if let Ok(Backup { state, .. }) = Backup::read(&file) {
        black_box((state.check(), state.digest()));
    }
}

fn snapshot(body: &[u8]) {
    let mut file = [b"QFENCE-SNAPSHOT\n", body].concat();
    file.extend(crc32c::crc32c(&file).to_be_bytes());
    let folder = tempfile::tempdir().expect("a directory");
    fs::write(folder.path().join("1.snapshot"), file).expect("it can be written");
    let found = Snapshots::new(Folder::untouched(folder.path())).current().expect("no damage stops a replica");
    assert_eq!(found.snapshot.is_some(), found.skipped.is_empty());
}

/// The storage's own files: what it does before RocksDB opens a folder, without the time that RocksDB takes.
#[path = "../../../storage/src/kv/rocks"]
mod rocks {
    mod tail;
    mod torn;

    use super::{black_box, fs, pieces};

    /// Whatever follows them, the whole records at a log's beginning are never cut off.
    pub(super) fn open(input: &[u8]) {
        let (mut log, mut whole) = (Vec::new(), 0);
        for (kind, bytes) in pieces(&input[..input.len().min(4096)]) {
            match kind {
                1..=4 => {
                    let (follows_whole, covered) = (whole == log.len(), [&[kind], bytes].concat());
                    log.extend(tail::masked(crc32c::crc32c(&covered)).to_le_bytes());
                    log.extend(u16::try_from(bytes.len()).expect("it was cut short").to_le_bytes());
                    log.extend(covered);
                    whole = if follows_whole { log.len() } else { whole };
                }
                b'0' => log.extend(vec![0; bytes.len() * 64]),
                _ => log.extend(bytes),
            }
        }
        let folder = tempfile::tempdir().expect("a directory");
        let path = folder.path().join("000004.log");
        fs::write(&path, &log).expect("it can be written");
        black_box(tail::check(folder.path()).is_ok());
        torn::cut(folder.path()).expect("the folder can be written");
        assert!(fs::read(path).expect("it stays").starts_with(&log[..whole]), "a whole record was cut off");
    }
}
