//! Refusal journal: the orders that an agent refused in this boot, in a preallocated file.
//!
//! ```text
//!   slot 0                                              slot 1
//!   SHA-256 of all that follows | length | JSON | ...   the same
//! ```
//!
//! An agent must be able to refuse even on a full disk, so the file has a fixed size and is written in place. The two
//! slots alternate: a torn write leaves the previous list, which has every refusal that was sent to a controller.
//!
//! A copy-on-write file system may still run out of space; then the write fails, and the agent reports it.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use quorumfence_machine::{BootId, Refused};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::file;
use crate::file::Readers;

/// Room for one list: some four thousand instances. No host has so many, let alone refuses them in one boot.
const SLOT_BYTES: usize = 512 * 1024;
const SLOTS: u64 = 2;
const FILE_BYTES: usize = 2 * SLOT_BYTES;
const DIGEST_BYTES: usize = 32;
const LENGTH_BYTES: usize = 8;
const TEXT_BYTES_MAX: usize = SLOT_BYTES - DIGEST_BYTES - LENGTH_BYTES;

/// Why the journal could not be read or written.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The file could not be preallocated.
    #[error(transparent)]
    Preallocate(#[from] file::Error),
    /// The operating system refused.
    #[error("cannot {action} {}", path.display())]
    Io {
        /// What was tried.
        action: &'static str,
        /// With which file.
        path: PathBuf,
        /// Why it failed.
        #[source]
        source: io::Error,
    },
    /// No slot is intact.
    #[error(
        "{} is damaged, so the orders that this host refused are unknown; reboot the host, move the file away, \
         and start the agent again",
        path.display()
    )]
    Damaged {
        /// The file.
        path: PathBuf,
        /// The parse error, if a slot passed its checksum.
        #[source]
        source: Option<serde_json::Error>,
    },
    /// The list does not fit in a slot.
    #[error("{count} refusals do not fit into {}, so the newest are not stored; move the host's instances away and reboot it", path.display())]
    TooMany {
        /// How many there are.
        count: usize,
        /// The file.
        path: PathBuf,
    },
}

/// One list, as a slot holds it.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Stored {
    /// The list with the higher number is current. It also selects the slot.
    sequence: u64,
    boot: BootId,
    refusals: Vec<Refused>,
}

/// An agent's refusal journal. Only one process may use it at a time.
#[derive(Debug)]
pub struct RefusalJournal {
    path: PathBuf,
    boot: BootId,
    /// Sequence number of the newest list.
    sequence: u64,
}

impl RefusalJournal {
    /// Opens the journal and returns the refusals of this boot; those of other boots are obsolete. Writes nothing: an
    /// agent on a full disk must still start and report the problem.
    pub(crate) fn open(path: PathBuf, boot: BootId) -> Result<(Self, Vec<Refused>), Error> {
        let newest = newest(&path)?;
        let sequence = newest.as_ref().map_or(0, |newest| newest.sequence);
        let refusals = newest.filter(|newest| newest.boot == boot).map(|newest| newest.refusals).unwrap_or_default();
        Ok((Self { path, boot, sequence }, refusals))
    }

    /// Stores the whole list durably.
    pub fn keep(&mut self, refusals: &[Refused]) -> Result<(), Error> {
        let stored = Stored { sequence: self.sequence + 1, boot: self.boot, refusals: refusals.to_vec() };
        let text = serde_json::to_vec(&stored).map_err(|source| self.io("encode the contents of", source.into()))?;
        if text.len() > TEXT_BYTES_MAX {
            return Err(Error::TooMany { count: refusals.len(), path: self.path.clone() });
        }
        let file = self.open_or_create()?;
        let offset = stored.sequence % SLOTS * SLOT_BYTES as u64;
        file.write_all_at(&slot(&text), offset).map_err(|source| self.io("write", source))?;
        file.sync_data().map_err(|source| self.io("sync", source))?;
        self.sequence = stored.sequence;
        Ok(())
    }

    /// Opens the file, creating it at full size if it is missing.
    fn open_or_create(&self) -> Result<File, Error> {
        let open = || File::options().write(true).open(&self.path);
        match open() {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                file::create(&self.path, &vec![0; FILE_BYTES], Readers::Everyone)?;
                open().map_err(|source| self.io("open", source))
            }
            opened => opened.map_err(|source| self.io("open", source)),
        }
    }

    fn io(&self, action: &'static str, source: io::Error) -> Error {
        Error::Io { action, path: self.path.clone(), source }
    }
}

/// Encodes a slot, without padding.
fn slot(text: &[u8]) -> Vec<u8> {
    let length = (text.len() as u64).to_le_bytes();
    let digest = Sha256::new().chain_update(length).chain_update(text).finalize();
    [&digest[..], &length[..], text].concat()
}

/// Returns the newest intact list, or `None` if none was ever stored.
fn newest(path: &Path) -> Result<Option<Stored>, Error> {
    let io = |action| move |source| Error::Io { action, path: path.into(), source };
    let file = match File::open(path) {
        Ok(file) => file,
        // Only a missing file means no refusals: an unreadable one may hold anything.
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(source) => return Err(io("open")(source)),
    };
    let mut newest: Option<Stored> = None;
    let mut has_unused_slot = false;
    for number in 0..SLOTS {
        let mut bytes = vec![0; SLOT_BYTES];
        match file.read_exact_at(&mut bytes, number * SLOT_BYTES as u64) {
            Ok(()) => {}
            Err(short) if short.kind() == io::ErrorKind::UnexpectedEof => {
                return Err(Error::Damaged { path: path.into(), source: None });
            }
            Err(source) => return Err(io("read")(source)),
        }
        has_unused_slot |= bytes.iter().all(|byte| *byte == 0);
        let Some(text) = intact_payload(&bytes) else { continue };
        let stored: Stored = serde_json::from_slice(text)
            .map_err(|source| Error::Damaged { path: path.into(), source: Some(source) })?;
        if newest.as_ref().is_none_or(|newest| newest.sequence < stored.sequence) {
            newest = Some(stored);
        }
    }
    // The very first write may be torn, but then no refusal was sent yet. Later one slot is always intact.
    if newest.is_none() && !has_unused_slot {
        return Err(Error::Damaged { path: path.into(), source: None });
    }
    Ok(newest)
}

/// Returns a slot's payload if its checksum matches.
fn intact_payload(bytes: &[u8]) -> Option<&[u8]> {
    let (_, rest) = bytes.split_first_chunk::<DIGEST_BYTES>()?;
    let (length, rest) = rest.split_first_chunk::<LENGTH_BYTES>()?;
    let text = rest.get(..usize::try_from(u64::from_le_bytes(*length)).ok()?)?;
    bytes.starts_with(&slot(text)).then_some(text)
}

#[cfg(test)]
mod tests;
