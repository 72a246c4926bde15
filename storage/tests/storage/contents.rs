//! Offline reads: they change nothing and continue past damage.

use std::collections::BTreeMap;
use std::fs::{self, OpenOptions};
use std::path::{Path, PathBuf};

use openraft::storage::RaftLogStorage;
use quorumfence_storage::{
    Batch, Change, Column, Contents, Error, Expect, FORMAT, Identity, Kv, LogStore, OpenError, Record, Records, Rocks,
    Stored,
};
use tempfile::TempDir;

use crate::config::{
    Config, Json, Log, Vote, append_durably, crash_image, entries, files, identity, log_id, open_store,
};

const ENTRIES: u64 = 400;

/// Disks write sectors whole.
const SECTOR: usize = 512;

/// Everything that a database holds, as text: entries by index, damages under the index at which they were met.
#[derive(Debug, Default, PartialEq, Eq)]
struct Read {
    entries: BTreeMap<u64, String>,
    damages: BTreeMap<u64, String>,
    records: Vec<Stored>,
}

fn read(folder: &Path) -> Read {
    let contents = Contents::new(Rocks::open_read_only(folder).unwrap());
    let mut read = Read::default();
    contents.entries::<Config, Json>(0, |index, found| match found {
        Ok(entry) => drop(read.entries.insert(index, entry.to_string())),
        Err(error) => drop(read.damages.insert(index, error.to_string())),
    });
    contents.records(|found| read.records.push(found.unwrap()));
    read
}

fn expected_entries() -> BTreeMap<u64, String> {
    (0..).zip(entries(5, 0..ENTRIES)).map(|(index, entry)| (index, entry.to_string())).collect()
}

fn change() -> Change {
    let puts = vec![Record { kind: 3, key: b"a".to_vec(), value: b"one".to_vec() }];
    Change { puts, deletes: Vec::new(), applied: b"7".to_vec(), membership: Some(b"members".to_vec()) }
}

/// A database with entries in a table and in the write-ahead log, as a kill leaves it.
async fn written() -> TempDir {
    let mut folder = tempfile::tempdir().unwrap();
    for part in [0..ENTRIES / 2, ENTRIES / 2..ENTRIES] {
        let store = open_store(folder.path(), Expect::New).await.unwrap();
        let mut log: Log<Rocks> = LogStore::open(store.clone()).unwrap();
        append_durably(&mut log, entries(5, part)).await;
        log.save_vote(&Vote::new(5, 3)).await.unwrap();
        log.save_committed(Some(log_id(5, 9))).await.unwrap();
        Records::new(store).commit(change()).await.unwrap();
        let image = crash_image(folder.path());
        drop(log);
        folder = image;
    }
    assert_ne!(files(folder.path(), ".sst"), Vec::<PathBuf>::new(), "recovery writes what was in the log to tables");
    folder
}

fn bytes(folder: &Path) -> BTreeMap<String, Vec<u8>> {
    let named = files(folder, "").into_iter();
    named.map(|path| (path.display().to_string(), fs::read(&path).unwrap())).collect()
}

#[tokio::test]
async fn everything_is_read_and_no_byte_changes() {
    let folder = written().await;
    let before = bytes(folder.path());
    let records = vec![
        Stored::Applied(b"7".to_vec()),
        Stored::Membership(b"members".to_vec()),
        Stored::Record(change().puts.remove(0)),
    ];
    let expected = Read { entries: expected_entries(), damages: BTreeMap::new(), records };
    assert_eq!(read(folder.path()), expected);

    let contents = Contents::new(Rocks::open_read_only(folder.path()).unwrap());
    assert_eq!(contents.format(&identity()).unwrap(), FORMAT);
    let other = Identity { node: 4, ..identity() };
    assert!(matches!(contents.format(&other), Err(OpenError::OtherNode { found: 3, wanted: 4 })));
    let meta = contents.meta::<Config, Json>();
    assert_eq!(meta.vote.unwrap(), Some(Vote::new(5, 3)));
    assert_eq!((meta.purged.unwrap(), meta.committed.unwrap()), (None, Some(log_id(5, 9))));
    drop(contents);
    assert!(bytes(folder.path()) == before, "the look changed a file");
}

#[tokio::test]
async fn a_database_that_is_only_read_takes_no_write() {
    let folder = written().await;
    let rocks = Rocks::open_read_only(folder.path()).unwrap();
    let mut batch = Batch::default();
    batch.delete(Column::Log, 3_u64.to_be_bytes());
    assert_eq!(rocks.write(batch).unwrap_err().to_string(), "the database could not write a batch");
    assert_eq!(rocks.sync().await.unwrap_err().to_string(), "the database could not sync");
    drop(rocks);
    assert_eq!(read(folder.path()).entries.len() as u64, ENTRIES);
}

/// What a power cut leaves is no damage, and the replica that starts next cuts it off itself.
#[tokio::test]
async fn a_torn_end_is_passed_over_and_stays_as_it_is() {
    let folder = written().await;
    let wal = files(folder.path(), ".log").pop().unwrap();
    let length = fs::metadata(&wal).unwrap().len();
    let mut torn = 0;
    for cut in ((length - 4096).next_multiple_of(SECTOR as u64)..length).step_by(SECTOR) {
        let image = crash_image(folder.path());
        let file = OpenOptions::new().write(true).open(image.path().join(wal.file_name().unwrap())).unwrap();
        file.set_len(cut).unwrap();
        file.set_len(length + 5000).unwrap();
        let before = bytes(image.path());
        let found = read(image.path());
        assert_eq!(found.damages, BTreeMap::new(), "cut at {cut}");
        assert!(bytes(image.path()) == before, "the look changed a file");
        let log: Log<Rocks> = LogStore::open(open_store(image.path(), Expect::Existing).await.unwrap()).unwrap();
        drop(log);
        assert_eq!(read(image.path()), found, "a replica starts with the same");
        torn += 1;
    }
    assert!(torn > 3, "only {torn} cuts, so this test shows little");
}

#[tokio::test]
async fn what_lies_behind_a_damaged_block_is_read() {
    let folder = written().await;
    let payload = b"command 100 of term 5";
    let (table, at) = files(folder.path(), ".sst")
        .into_iter()
        .find_map(|table| {
            let bytes = fs::read(&table).unwrap();
            let at = bytes.windows(payload.len()).position(|window| window == payload)?;
            Some((table, at))
        })
        .expect("tables are not compressed");
    let mut bytes = fs::read(&table).unwrap();
    bytes[at] ^= 0x40;
    fs::write(&table, bytes).unwrap();

    let found = read(folder.path());
    let (first, reason) = found.damages.first_key_value().expect("the damage is told");
    assert!(*first <= 100 && reason.starts_with("the database files are damaged: "), "{first}: {reason}");
    assert_eq!(found.damages.len(), 1);
    assert!(!found.entries.contains_key(&100));
    let expected = expected_entries();
    assert!(found.entries.iter().all(|(index, entry)| expected[index] == *entry), "a damaged entry was believed");
    assert_eq!(found.entries.last_key_value(), expected.last_key_value(), "the entries behind it are there");
}

#[tokio::test]
async fn holes_and_strange_values_are_told_in_their_places() {
    let folder = written().await;
    let rocks = Rocks::open(folder.path()).unwrap();
    let other = rocks.get(Column::Log, &21_u64.to_be_bytes()).unwrap().unwrap();
    let mut batch = Batch::default();
    batch.delete(Column::Log, 10_u64.to_be_bytes());
    batch.delete(Column::Log, 11_u64.to_be_bytes());
    batch.put(Column::Log, 20_u64.to_be_bytes(), other);
    rocks.write(batch).unwrap();
    drop(rocks);
    let found = read(folder.path());
    assert_eq!(found.damages.keys().copied().collect::<Vec<u64>>(), [10, 20]);
    assert_eq!(found.entries.len() as u64, ENTRIES - 3);
}

#[tokio::test]
async fn a_folder_without_a_database_holds_none() {
    let folder = tempfile::tempdir().unwrap();
    for place in [folder.path().to_owned(), folder.path().join("nowhere")] {
        assert!(matches!(Rocks::open_read_only(&place), Err(Error::Absent)));
    }
    assert_eq!(files(folder.path(), "").len(), 0, "nothing was made");
}

#[tokio::test]
async fn a_compacted_database_is_smaller_and_the_same() {
    let folder = written().await;
    let before = read(folder.path());
    let size = |folder: &Path| bytes(folder).values().map(Vec::len).sum::<usize>();
    let rocks = Rocks::open(folder.path()).unwrap();
    for round in 0..20_u8 {
        let mut batch = Batch::default();
        batch.put(Column::Meta, b"strange", vec![round; 100_000]);
        batch.delete(Column::Meta, b"strange");
        rocks.write(batch).unwrap();
    }
    rocks.sync().await.unwrap();
    let large = size(folder.path());
    rocks.compact().unwrap();
    drop(rocks);
    let small = size(folder.path());
    assert!(small < large / 2, "{large} bytes became {small}");
    assert_eq!(read(folder.path()), before);
}
