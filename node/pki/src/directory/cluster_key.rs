//! The files of the cluster key. A crash at any step of a rotation leaves files with which the controller starts.

use std::path::Path;

use quorumfence_drivers::secret::{ClusterKey, KEY_BYTES};

use super::{CLUSTER_KEY, ControllerDirectory, Error};
use crate::file::{self, Readers};
use crate::{decode_hex, random_bytes};

pub(super) const NEXT_KEY: &str = "cluster.key.next";
pub(super) const HISTORY: &str = "cluster.key.history";

fn parse(text: &str, path: &Path) -> Result<ClusterKey, Error> {
    let bytes: Option<[u8; KEY_BYTES]> = decode_hex(text.trim());
    let key = bytes.and_then(|bytes| ClusterKey::from_bytes(&bytes).ok());
    key.ok_or_else(|| Error::ClusterKey { path: path.into() })
}

fn read_if_present(path: &Path) -> Result<Option<ClusterKey>, Error> {
    if file::is_absent(path) { Ok(None) } else { parse(&file::read_private(path)?, path).map(Some) }
}

fn key_line(key: &ClusterKey) -> String {
    hex::encode(key.expose()) + "\n"
}

fn history_line(keys: &ClusterKey) -> Result<String, Error> {
    let sealed = keys.seal_history(random_bytes()?).expect("the cipher takes 256 GiB");
    Ok(hex::encode(sealed.0) + "\n")
}

impl ControllerDirectory {
    /// Returns the keys that open the sealed values in the log: systemd's credential or the file in this directory, with
    /// the earlier keys and the next one.
    pub fn cluster_key(&self) -> Result<ClusterKey, Error> {
        let path = self.root.join(CLUSTER_KEY);
        let credential = file::credential(CLUSTER_KEY);
        let given = self.credential_key()?;
        let Some(key) = read_if_present(&path)?.or_else(|| given.clone()) else {
            return Err(Error::NoClusterKey { path });
        };
        let keys = self.history_of(&key)?;
        // A rotation cannot replace a credential, so that may still hold an earlier key.
        let is_known = |given: &ClusterKey| keys.as_ref().unwrap_or(&key).only(given.id()).is_some();
        if let Some(credential) = credential.filter(|_| !given.as_ref().is_some_and(is_known)) {
            return Err(Error::TwoClusterKeys { path, credential });
        }
        let keys = keys.ok_or_else(|| Error::KeyHistory { path: self.root.join(HISTORY) })?;
        if let Some(next) = read_if_present(&self.root.join(NEXT_KEY))? {
            keys.add(&next);
        }
        Ok(keys)
    }

    /// Returns the key that systemd has handed over.
    pub fn credential_key(&self) -> Result<Option<ClusterKey>, Error> {
        file::credential(CLUSTER_KEY).map(|path| parse(&file::read_credential(&path)?, &path)).transpose()
    }

    /// Stores the next key of a rotation, and adds it to `keys`.
    pub fn store_next_key(&self, keys: &ClusterKey, next: &ClusterKey) -> Result<(), Error> {
        file::replace(&self.root.join(NEXT_KEY), key_line(next).as_bytes(), Readers::Owner)?;
        keys.add(next);
        Ok(())
    }

    /// Makes `next` the key that seals, on disk and then in `keys`.
    pub fn switch_key(&self, keys: &ClusterKey, next: &ClusterKey) -> Result<(), Error> {
        let later = ClusterKey::from_history(keys.history().expose()).expect("it is a history");
        later.switch_to(next);
        // The first line serves until the key's file is replaced.
        let history = history_line(keys)? + &history_line(&later)?;
        file::replace(&self.root.join(HISTORY), history.as_bytes(), Readers::Owner)?;
        file::replace(&self.root.join(CLUSTER_KEY), key_line(&later).as_bytes(), Readers::Owner)?;
        keys.switch_to(next);
        Ok(file::remove(&self.root.join(NEXT_KEY))?)
    }

    pub(super) fn create_cluster_key(&self, keys: &ClusterKey) -> Result<(), Error> {
        file::create(&self.root.join(CLUSTER_KEY), key_line(keys).as_bytes(), Readers::Owner)?;
        if !keys.earlier().is_empty() {
            file::create(&self.root.join(HISTORY), history_line(keys)?.as_bytes(), Readers::Owner)?;
        }
        Ok(())
    }

    /// Returns a key with those before it; `None` if there is a history that it does not open.
    fn history_of(&self, key: &ClusterKey) -> Result<Option<ClusterKey>, Error> {
        let path = self.root.join(HISTORY);
        if file::is_absent(&path) {
            return Ok(Some(key.clone()));
        }
        let text = file::read_private(&path)?;
        Ok(text.split_whitespace().find_map(|line| key.open_history(&hex::decode(line).ok()?).ok()))
    }
}
