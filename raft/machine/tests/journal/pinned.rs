//! Pinned journals: after every entry, the state has the digest that a released machine computed (S8 in
//! deploy/docs/safety.md).
//!
//! `pinned/RELEASE/NAME.log.gz` holds journals, and `NAME.digests.gz` one digest for each of their entries. Only
//! `deploy/pin-journals.sh` writes digests, with the code of that release. Nothing here writes a file, whatever
//! `QUORUMFENCE_BLESS` says: if a digest differs, the edit needs a new cluster version.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use quorumfence_machine::{State, Version};

use crate::digests::{self, Journal};
use crate::entry::{self, Entry};

/// Differences that a failure prints. One edit can change a thousand journals.
const SHOWN_MAX: usize = 3;

/// Returns the folder of each pinned release.
pub(crate) fn releases() -> Vec<PathBuf> {
    digests::list(Path::new("tests/journal/pinned"))
}

/// Replays a journal. Returns the cluster version at its end, or describes the first entry whose digest differs.
fn replay(entries: &[Entry], pinned: &[&str]) -> Result<Version, String> {
    if entries.len() != pinned.len() {
        return Err(format!("it has {} entries, and {} digests", entries.len(), pinned.len()));
    }
    let mut state = State::default();
    for (entry, pinned) in entries.iter().zip(pinned) {
        let version = state.version();
        let applied = digests::apply(&mut state, entry);
        if state.digest().to_string() != *pinned {
            return Err(format!(
                "entry {} has another effect under cluster version {version}.\nIt is {:?}\nIt now gives {applied:?}",
                entry.at, entry.payload
            ));
        }
    }
    Ok(state.version())
}

/// Replays the journals of one file.
fn replay_file(journals: &Path, digests: &Path) -> Vec<Result<Version, String>> {
    let text = digests::unpack(digests);
    let pinned = digests::sections(&text);
    let all = digests::read(journals);
    assert!(all.iter().map(|journal| &journal.name).eq(pinned.iter().map(|(name, _)| name)), "{}", digests.display());
    let mut results = Vec::new();
    for (Journal { name, entries }, (_, pinned)) in all.iter().zip(&pinned) {
        let result = replay(entries, pinned);
        results.push(result.map_err(|why| format!("In the journal '{name}' of {}, {why}", journals.display())));
    }
    results
}

#[test]
fn every_entry_leaves_the_state_that_the_released_machine_computed() {
    let mut versions = BTreeSet::new();
    let mut differences = Vec::new();
    for (journals, digests) in releases().iter().flat_map(|release| digests::files_of(release)) {
        for result in replay_file(&journals, &digests) {
            match result {
                Ok(version) => drop(versions.insert(version.0)),
                Err(difference) => differences.push(difference),
            }
        }
    }
    assert!(
        differences.is_empty(),
        "{} journals differ, so controllers of two releases would disagree. Undo the edit, or let it apply only from a \
         new cluster version on.\n\n{}",
        differences.len(),
        differences[..differences.len().min(SHOWN_MAX)].join("\n\n")
    );
    assert!(versions.is_superset(&[4, 5, 6].into()), "the journals end in the versions {versions:?}");
}

#[test]
fn a_digest_that_differs_or_is_missing_is_reported() {
    let entries = entry::read(r#"7 {"by":{"Controller":1},"wall":1,"clock":1,"request":null,"change":"Rearm"}"#);
    let mut state = State::default();
    digests::apply(&mut state, &entries[0]);
    assert_eq!(replay(&entries, &[&state.digest().to_string()]), Ok(Version::FIRST));

    // The command is refused, so only its stored reply tells the two states apart.
    let difference = replay(&entries, &[&State::default().digest().to_string()]).expect_err("they differ");
    assert!(difference.starts_with("entry #7 has another effect under cluster version 1."), "{difference}");
    assert_eq!(replay(&entries, &[]), Err("it has 1 entries, and 0 digests".into()));
}
