//! The agent's client of the state service. Copies are packed and unpacked here, without privileges.

use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

use async_trait::async_trait;
use quorumfence_machine::{StateFileId, StateRestore};
use tokio::task::spawn_blocking;

use super::protocol::{self, Reply, Request};
use super::{SOCKET, pack, unpack};
use crate::hypervisor::describe::one_line;
use crate::order::{StateReader, StateReading};
use crate::secret::Secret;

/// Reaches the state service of this host.
#[derive(Debug, Clone)]
pub struct StateClient {
    socket: PathBuf,
}

impl StateClient {
    /// `root` is the root of the file system.
    pub fn new(root: &Path) -> Self {
        Self { socket: root.join(&SOCKET[1..]) }
    }

    /// Returns whether the service runs.
    pub fn is_available(&self) -> bool {
        UnixStream::connect(&self.socket).is_ok()
    }

    /// Returns whether root sees the start guard's hook in its place. Blocks.
    pub(crate) fn is_hook_installed(&self) -> Result<bool, String> {
        let reply = self.call(&Request::Hook, &[])?.0;
        if let Reply::Hook { is_installed } = reply { Ok(is_installed) } else { Err(failure(reply)) }
    }

    /// Puts the copies of a defined, stopped guest in place, or says why it must not start. Blocks.
    pub fn restore_all(&self, restores: &[StateRestore]) -> Result<(), String> {
        for restore in restores {
            let Err(why) = self.restore(restore) else { continue };
            let failure = format!("its {} cannot be restored: {why}", restore.copy.kind.noun());
            if !restore.may_fail && !self.keeps_own_file(restore) {
                return Err(failure);
            }
            tracing::warn!(instance = %restore.copy.instance, "{failure}; it starts with what this host has");
        }
        Ok(())
    }

    /// Returns whether a guest is on its own host, and its file is not known to be missing there. A service that is
    /// down must not keep every guest from restarting.
    fn keeps_own_file(&self, restore: &StateRestore) -> bool {
        restore.only_if_missing && !matches!(self.stamps_of(vec![restore.copy.file()]).as_deref(), Ok([None]))
    }

    fn restore(&self, restore: &StateRestore) -> Result<(), String> {
        let StateRestore { copy, at, only_if_missing, .. } = restore;
        let content = unpack(copy)?;
        let origin = format!("{} {}", at.0, hex::encode(copy.digest));
        let request = Request::Restore { file: copy.file(), origin, only_if_missing: *only_if_missing };
        match self.call(&request, content.expose())?.0 {
            Reply::Restored { .. } => Ok(()),
            // Its owner has removed the device, and the log has yet to hear of it.
            Reply::Missing if *only_if_missing => Ok(()),
            Reply::Missing => Err("its definition on this host keeps that state elsewhere".into()),
            other @ (Reply::Stamps(_) | Reply::Read { .. } | Reply::Hook { .. } | Reply::Failed(_)) => {
                Err(failure(other))
            }
        }
    }

    fn stamps_of(&self, files: Vec<StateFileId>) -> Result<Vec<Option<u64>>, String> {
        match self.call(&Request::Stamps(files), &[])?.0 {
            Reply::Stamps(stamps) => Ok(stamps),
            other @ (Reply::Read { .. }
            | Reply::Missing
            | Reply::Restored { .. }
            | Reply::Hook { .. }
            | Reply::Failed(_)) => Err(failure(other)),
        }
    }

    fn read_file(&self, file: StateFileId) -> Result<Option<StateReading>, String> {
        let (reply, content) = self.call(&Request::Read(file), &[])?;
        match reply {
            Reply::Read { stamp } => Ok(Some(StateReading { stamp, copy: pack(file, content.expose())? })),
            Reply::Missing => Ok(None),
            other @ (Reply::Stamps(_) | Reply::Restored { .. } | Reply::Hook { .. } | Reply::Failed(_)) => {
                Err(failure(other))
            }
        }
    }

    fn call(&self, request: &Request, content: &[u8]) -> Result<(Reply, Secret), String> {
        let answered = UnixStream::connect(&self.socket).and_then(|stream| {
            protocol::send(&stream, request, content)?;
            protocol::receive(&stream)
        });
        answered.map_err(|error| format!("quorumfence-state.service does not answer on its host ({})", error.kind()))
    }
}

fn failure(reply: Reply) -> String {
    if let Reply::Failed(why) = reply { one_line(&why) } else { "the state service gave an unexpected answer".into() }
}

#[async_trait]
impl StateReader for StateClient {
    async fn stamps(&self, files: Vec<StateFileId>) -> Result<Vec<Option<u64>>, String> {
        let client = self.clone();
        spawn_blocking(move || client.stamps_of(files)).await.map_err(|error| error.to_string())?
    }

    async fn read(&self, file: StateFileId) -> Result<Option<StateReading>, String> {
        let client = self.clone();
        spawn_blocking(move || client.read_file(file)).await.map_err(|error| error.to_string())?
    }
}
