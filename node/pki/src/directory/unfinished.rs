//! Joins that were begun and have not ended.
//!
//! A controller gives a repeated request its first answer, even if that has used the token up. So a joiner keeps its
//! request from just before it sends it until its files are complete, and sends the same one after an interruption.
//! The file has the joiner's new key. It does not have the token.

use std::path::{Path, PathBuf};

use quorumfence_drivers::secret::Secret;
use quorumfence_machine::RequestId;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::{CREATED, Error, REFUSALS, STORE, read_toml, to_toml};
use crate::file::{self, Readers};
use crate::identity::PendingIdentity;

const EXTENSION: &str = "joining";

/// The place of one join's request.
#[derive(Debug)]
pub struct UnfinishedJoin {
    directory: PathBuf,
    path: PathBuf,
}

#[derive(Serialize, Deserialize)]
struct Stored {
    id: RequestId,
    signing_request: String,
    key: String,
}

impl UnfinishedJoin {
    /// `arguments` are the token and the joiner. Other arguments make another join, which leaves this one alone.
    pub fn new(directory: &Path, arguments: &[u8]) -> Self {
        let name = hex::encode(&Sha256::digest(arguments)[..8]);
        Self { directory: directory.into(), path: directory.join(name).with_extension(EXTENSION) }
    }

    /// Returns the request of an earlier attempt.
    pub fn load(&self) -> Result<Option<(RequestId, PendingIdentity)>, Error> {
        if file::is_absent(&self.path) {
            return Ok(None);
        }
        let Stored { id, signing_request, key } = read_toml(&self.path).map_err(without_source_lines)?;
        Ok(Some((id, PendingIdentity { key: Secret::new(key), request: signing_request })))
    }

    /// Keeps the request that is about to be sent.
    pub fn save(&self, id: RequestId, pending: &PendingIdentity) -> Result<(), Error> {
        let key = String::from_utf8_lossy(pending.key.expose()).into_owned();
        let text = Secret::new(to_toml(&Stored { id, signing_request: pending.request.clone(), key }));
        file::create_directory(&self.directory)?;
        Ok(file::replace(&self.path, text.expose(), Readers::Owner)?)
    }

    /// Forgets a request that the cluster has refused.
    pub fn abandon(&self) -> Result<(), Error> {
        Ok(file::remove(&self.path)?)
    }
}

/// The quoted lines of a malformed file could contain the key.
fn without_source_lines(mut error: Error) -> Error {
    if let Error::Toml { source, .. } = &mut error {
        source.set_input(None);
    }
    error
}

fn requests_in(directory: &Path) -> Vec<PathBuf> {
    let paths = std::fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path());
    paths.filter(|path| path.extension().is_some_and(|extension| extension == EXTENSION)).collect()
}

/// Returns whether a join into this directory was interrupted, and no controller or agent has run there.
pub fn is_interrupted(directory: &Path) -> bool {
    let has_run = [STORE, REFUSALS].iter().any(|name| !file::is_absent(&directory.join(name)));
    !has_run && !requests_in(directory).is_empty()
}

/// Removes what an interrupted join has written, except its request. It leaves any other directory alone.
pub fn discard_files(directory: &Path) -> Result<(), Error> {
    if is_interrupted(directory) {
        for name in CREATED {
            file::remove(&directory.join(name))?;
        }
    }
    Ok(())
}

/// Forgets the requests in a directory whose files are complete.
pub fn finish(directory: &Path) -> Result<(), Error> {
    for path in requests_in(directory) {
        file::remove(&path)?;
    }
    Ok(())
}
