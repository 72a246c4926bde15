//! Small JSON files in which a controller leaves notes for its next start. It runs without them.

use std::io;
use std::path::{Path, PathBuf};

use quorumfence_drivers::input;
use quorumfence_node_pki::file::{self, Readers};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::task::spawn_blocking;

/// Room for some hundred thousand hosts.
const FILE_BYTES_MAX: u64 = 32 << 20;

/// Returns empty notes if there is no such file.
pub(super) fn load<T: DeserializeOwned + Default>(file: &Path) -> io::Result<T> {
    match input::file_bytes(file, FILE_BYTES_MAX) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(T::default()),
        bytes => Ok(serde_json::from_slice(&bytes?)?),
    }
}

pub(super) async fn save<T: Serialize + Send + 'static>(file: PathBuf, notes: T) -> io::Result<()> {
    let write = move || file::replace(&file, &serde_json::to_vec(&notes)?, Readers::Owner).map_err(io::Error::other);
    spawn_blocking(write).await?
}
