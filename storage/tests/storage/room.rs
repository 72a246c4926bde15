//! Disk overhead of a database, which must not grow with its age.

use quorumfence_storage::{Batch, Column, Kv, Rocks};

use crate::config::files;

/// Each table's first and last key stand in the manifest, so these write three mebibytes there.
const KEY_BYTES: usize = 16 << 10;
const ROUNDS: usize = 48;

/// One manifest, the options, and a table or two.
const BYTES_MAX: u64 = 3 << 19;

#[test]
fn a_database_that_is_never_opened_again_keeps_no_account_of_its_whole_past() {
    let folder = tempfile::tempdir().unwrap();
    let (rocks, key) = (Rocks::open(folder.path()).unwrap(), vec![7; KEY_BYTES]);
    for _ in 0..ROUNDS {
        let mut batch = Batch::default();
        batch.put(Column::Records, key.clone(), b"value".to_vec());
        rocks.write(batch).unwrap();
        rocks.compact().unwrap();
    }
    drop(rocks);
    let files = files(folder.path(), "");
    let bytes: u64 = files.iter().map(|path| path.metadata().unwrap().len()).sum();
    assert!(bytes <= BYTES_MAX, "{bytes} bytes in {files:?}");
    assert!(!folder.path().join("LOG").exists(), "a text log grows while nothing happens");
    assert_eq!(Rocks::open(folder.path()).unwrap().get(Column::Records, &key).unwrap(), Some(b"value".to_vec()));
}
