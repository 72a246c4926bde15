//! The socket between an agent and its feeder: one request and one answer in JSON on each connection.

use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use async_trait::async_trait;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};
use tokio::time::{sleep, timeout};

use super::DIRECTORY;
use crate::order::{FeederLink, FeederRequest, FeederStatus};

const SOCKET: &str = "feeder.sock";

/// Room for the mailboxes of a thousand hosts. A longer message does not parse.
const MESSAGE_BYTES_MAX: u64 = 1 << 20;

/// Neither side waits for anything else while it talks.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Pause after a failure, such as a lack of file descriptors.
const PAUSE: Duration = Duration::from_millis(100);

/// The agent's side.
#[derive(Debug)]
pub struct FeederClient(PathBuf);

/// The feeder's side.
#[derive(Debug)]
pub struct FeederSocket {
    listener: UnixListener,
    /// The socket's directory, which is locked.
    _directory: File,
}

impl FeederClient {
    /// `root` is the root of the file system.
    pub fn new(root: &Path) -> Self {
        Self(root.join(DIRECTORY).join(SOCKET))
    }
}

#[async_trait]
impl FeederLink for FeederClient {
    async fn exchange(&self, request: FeederRequest) -> Result<FeederStatus, String> {
        let exchange = async {
            let mut stream = UnixStream::connect(&self.0).await?;
            send(&mut stream, &request).await?;
            receive(&mut stream).await
        };
        timeout(TIMEOUT, exchange).await.unwrap_or_else(|late| Err(late.into())).map_err(|error| error.to_string())
    }
}

impl FeederSocket {
    /// Opens the socket for this process's user and group. `root` is the root of the file system.
    pub fn listen(root: &Path) -> io::Result<Self> {
        let folder = root.join(DIRECTORY);
        fs::create_dir_all(&folder)?;
        let directory = File::open(&folder)?;
        directory.try_lock().map_err(|_| io::Error::other("another feeder is running"))?;
        fs::set_permissions(&folder, Permissions::from_mode(0o750))?;
        let socket = folder.join(SOCKET);
        if socket.exists() {
            fs::remove_file(&socket)?;
        }
        let listener = UnixListener::bind(&socket)?;
        fs::set_permissions(&socket, Permissions::from_mode(0o660))?;
        Ok(Self { listener, _directory: directory })
    }

    /// Answers requests, one at a time. Never returns.
    pub async fn serve(&self, answer: impl Fn(FeederRequest) -> FeederStatus) {
        loop {
            if let Err(error) = self.serve_one(&answer).await {
                tracing::warn!(%error, "a request of the agent was not answered");
                sleep(PAUSE).await;
            }
        }
    }

    async fn serve_one(&self, answer: &impl Fn(FeederRequest) -> FeederStatus) -> io::Result<()> {
        let (mut stream, _) = self.listener.accept().await?;
        let status = answer(timeout(TIMEOUT, receive(&mut stream)).await??);
        timeout(TIMEOUT, send(&mut stream, &status)).await?
    }
}

async fn send(stream: &mut UnixStream, message: &(impl Serialize + Sync)) -> io::Result<()> {
    stream.write_all(&serde_json::to_vec(message)?).await?;
    stream.shutdown().await
}

async fn receive<T: DeserializeOwned>(stream: &mut UnixStream) -> io::Result<T> {
    let mut bytes = Vec::new();
    stream.take(MESSAGE_BYTES_MAX).read_to_end(&mut bytes).await?;
    Ok(serde_json::from_slice(&bytes)?)
}

#[cfg(test)]
mod tests {
    use quorumfence_machine::{BootId, Millis};

    use super::*;

    #[tokio::test]
    async fn garbage_does_not_end_the_service_and_a_second_feeder_is_refused() {
        let root = tempfile::tempdir().unwrap();
        let socket = FeederSocket::listen(root.path()).unwrap();
        assert_eq!(FeederSocket::listen(root.path()).unwrap_err().to_string(), "another feeder is running");
        let client = FeederClient::new(root.path());
        send(&mut UnixStream::connect(&client.0).await.unwrap(), &"garbage").await.unwrap();
        let status = FeederStatus { now: Millis(7), has_lease: true, report: None };
        let request = FeederRequest { boot: BootId([1; 16]), orders: None, answers: Vec::new() };
        tokio::select! {
            () = socket.serve(|_| status.clone()) => unreachable!(),
            answer = client.exchange(request) => assert_eq!(answer, Ok(status.clone())),
        }
    }
}
