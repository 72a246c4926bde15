//! Protocol of the state service: one request and one reply on each connection.
//!
//! Each is a header in JSON and a file's content, both behind their length in four bytes, big-endian.

use std::io::{self, Read, Write};
use std::os::unix::net::UnixStream;
use std::time::Duration;

use quorumfence_machine::StateFileId;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::FILE_BYTES_MAX;
use crate::secret::Secret;

/// Room for the files of all guests of a host.
const HEADER_BYTES_MAX: usize = 1 << 20;

/// Longest wait for the other side. A disk that is slower than this has failed.
const TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Request {
    /// Asks for the stamp of each file.
    Stamps(Vec<StateFileId>),
    /// Asks for a file's content.
    Read(StateFileId),
    /// Puts the content in place. `origin` names the copy.
    Restore { file: StateFileId, origin: String, only_if_missing: bool },
    /// Asks whether the start guard's hook is installed.
    Hook,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Reply {
    Stamps(Vec<Option<u64>>),
    /// The content follows.
    Read {
        stamp: Option<u64>,
    },
    Missing,
    Restored {
        was_replaced: bool,
    },
    Hook {
        is_installed: bool,
    },
    Failed(String),
}

pub(super) fn send(mut stream: &UnixStream, header: &impl Serialize, content: &[u8]) -> io::Result<()> {
    stream.set_write_timeout(Some(TIMEOUT))?;
    for part in [&serde_json::to_vec(header)?[..], content] {
        stream.write_all(&u32::try_from(part.len()).map_err(io::Error::other)?.to_be_bytes())?;
        stream.write_all(part)?;
    }
    Ok(())
}

pub(super) fn receive<T: DeserializeOwned>(stream: &UnixStream) -> io::Result<(T, Secret)> {
    stream.set_read_timeout(Some(TIMEOUT))?;
    let header = serde_json::from_slice(&receive_part(stream, HEADER_BYTES_MAX)?)?;
    Ok((header, Secret::new(receive_part(stream, FILE_BYTES_MAX)?)))
}

fn receive_part(mut stream: &UnixStream, bytes_max: usize) -> io::Result<Vec<u8>> {
    let mut length = [0; 4];
    stream.read_exact(&mut length)?;
    let length = u32::from_be_bytes(length) as usize;
    if length > bytes_max {
        return Err(io::Error::other(format!("a message has {length} bytes, and the limit is {bytes_max}")));
    }
    let mut part = vec![0; length];
    stream.read_exact(&mut part)?;
    Ok(part)
}
