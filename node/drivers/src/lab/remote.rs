//! A host's hypervisor over a Unix socket: how an agent in a process of its own reaches the laboratory.
//!
//! A connection carries one request and its response, a line of JSON each. A watch carries one line per change. If the
//! laboratory is unreachable, the outcome is `Unknown`.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use quorumfence_machine::{Doubt, GuardTable, HostDetails, HostId, InstanceId, InstanceState, Outcome, Token};
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::{Mutex, watch};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::Laboratory;
use crate::order::{Domain, GuestControl, Hypervisor, Operation, StartOrder, StartPlan};

/// Longest request or response: a definition has a few kilobytes, and a host a few dozen instances.
const LINE_BYTES_MAX: u64 = 16 * 1024 * 1024;

/// Most concurrent requests for one host; an agent sends a few.
const CONNECTIONS_MAX: usize = 64;

/// Delay before reconnecting to the laboratory.
const RECONNECT_DELAY: Duration = Duration::from_millis(100);

/// The laboratory's hypervisor of one host, from outside the laboratory's process.
#[derive(Debug, Clone)]
pub struct RemoteHypervisor {
    socket: PathBuf,
    table: watch::Sender<GuardTable>,
    changes: Arc<Mutex<Option<BufReader<UnixStream>>>>,
}

#[derive(Debug, Serialize, Deserialize)]
enum Request {
    Inventory { deadline_ms: u64 },
    Start { instance: InstanceId, definition: String, plan: StartPlan, token: Token, deadline_ms: u64 },
    Stop { instance: InstanceId, deadline_ms: u64 },
    Operate { instance: InstanceId, operation: Operation, deadline_ms: u64 },
    Watch,
}

impl RemoteHypervisor {
    /// Returns a client for the laboratory's socket.
    ///
    /// # Errors
    ///
    /// No process listens there.
    pub fn open(socket: &Path) -> io::Result<Self> {
        drop(std::os::unix::net::UnixStream::connect(socket)?);
        Ok(Self { socket: socket.into(), table: watch::Sender::default(), changes: Arc::default() })
    }

    async fn call<T: for<'a> Deserialize<'a>>(&self, request: &Request, deadline: Duration) -> Outcome<T> {
        let answered = async {
            let mut connection = self.send(request).await?;
            read_line::<Outcome<T>>(&mut connection).await
        };
        match timeout(deadline, answered).await {
            Ok(Ok(outcome)) => outcome,
            Ok(Err(error)) => {
                tracing::warn!(socket = %self.socket.display(), %error, "the laboratory's hypervisor did not answer");
                Outcome::Unknown(Doubt::Unreachable)
            }
            Err(_) => Outcome::Unknown(Doubt::Timeout),
        }
    }

    async fn send(&self, request: &Request) -> io::Result<BufReader<UnixStream>> {
        let mut connection = UnixStream::connect(&self.socket).await?;
        write_line(&mut connection, request).await?;
        Ok(BufReader::new(connection))
    }
}

/// Hosts behind a socket have transient guests and no start guard, so nothing but the agent reads the table.
impl GuestControl for RemoteHypervisor {
    fn host_details(&self) -> HostDetails {
        HostDetails::default()
    }

    async fn operate(&self, instance: InstanceId, operation: Operation, deadline: Duration) -> Outcome<()> {
        self.call(&Request::Operate { instance, operation, deadline_ms: millis(deadline) }, deadline).await
    }

    fn failure(&self, _instance: InstanceId) -> Option<String> {
        None
    }

    fn guard_table(&self) -> GuardTable {
        self.table.borrow().clone()
    }

    async fn store_guard_table(&self, table: GuardTable) -> bool {
        self.table.send_replace(table);
        true
    }
}

impl Hypervisor for RemoteHypervisor {
    async fn inventory(&self, deadline: Duration) -> Outcome<Vec<Domain>> {
        self.call(&Request::Inventory { deadline_ms: millis(deadline) }, deadline).await
    }

    async fn start(&self, order: StartOrder, deadline: Duration) -> Outcome<InstanceState> {
        // It is sent at once.
        let StartOrder { instance, definition, plan, token, send_within: _ } = order;
        let request = Request::Start { instance, definition, plan, token, deadline_ms: millis(deadline) };
        self.call(&request, deadline).await
    }

    async fn stop(&self, instance: InstanceId, deadline: Duration) -> Outcome<InstanceState> {
        self.call(&Request::Stop { instance, deadline_ms: millis(deadline) }, deadline).await
    }

    async fn changed(&self) {
        let mut changes = self.changes.lock().await;
        loop {
            let Some(connection) = changes.as_mut() else {
                match self.send(&Request::Watch).await {
                    Ok(connection) => *changes = Some(connection),
                    Err(_) => sleep(RECONNECT_DELAY).await,
                }
                continue;
            };
            match read_line::<()>(connection).await {
                Ok(()) => return,
                Err(_) => *changes = None,
            }
        }
    }
}

/// Answers for the hypervisor of a host until dropped.
///
/// # Errors
///
/// The socket fails.
pub async fn serve(laboratory: Laboratory, host: HostId, socket: UnixListener) -> io::Result<()> {
    let mut connections = JoinSet::new();
    loop {
        let (connection, _) = socket.accept().await?;
        while connections.len() >= CONNECTIONS_MAX {
            drop(connections.join_next().await);
        }
        while connections.try_join_next().is_some() {}
        let (laboratory, host) = (laboratory.clone(), host.clone());
        connections.spawn(async move {
            // An agent that went away needs no answer; what it ordered happens all the same.
            if let Err(error) = answer(&laboratory, &host, connection).await {
                tracing::debug!(%host, %error, "an agent left before its answer");
            }
        });
    }
}

async fn answer(laboratory: &Laboratory, host: &HostId, connection: UnixStream) -> io::Result<()> {
    let mut connection = BufReader::new(connection);
    let request = read_line(&mut connection).await?;
    let mut connection = connection.into_inner();
    let hypervisor = laboratory.hypervisor(host);
    match request {
        Request::Inventory { deadline_ms } => {
            let domains = hypervisor.inventory(Duration::from_millis(deadline_ms)).await;
            write_line(&mut connection, &domains).await
        }
        Request::Start { instance, definition, plan, token, deadline_ms } => {
            let deadline = Duration::from_millis(deadline_ms);
            let order = StartOrder { instance, definition, plan, token, send_within: deadline };
            let started = hypervisor.start(order, deadline).await;
            write_line(&mut connection, &started).await
        }
        Request::Stop { instance, deadline_ms } => {
            let stopped = hypervisor.stop(instance, Duration::from_millis(deadline_ms)).await;
            write_line(&mut connection, &stopped).await
        }
        Request::Operate { instance, operation, deadline_ms } => {
            let done = hypervisor.operate(instance, operation, Duration::from_millis(deadline_ms)).await;
            write_line(&mut connection, &done).await
        }
        Request::Watch => loop {
            hypervisor.changed().await;
            write_line(&mut connection, &()).await?;
        },
    }
}

async fn read_line<T: for<'a> Deserialize<'a>>(connection: &mut BufReader<UnixStream>) -> io::Result<T> {
    let mut line = String::new();
    if connection.take(LINE_BYTES_MAX).read_line(&mut line).await? == 0 {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    serde_json::from_str(&line).map_err(io::Error::other)
}

async fn write_line(connection: &mut UnixStream, message: &impl Serialize) -> io::Result<()> {
    let mut line = serde_json::to_vec(message).map_err(io::Error::other)?;
    line.push(b'\n');
    connection.write_all(&line).await
}

fn millis(duration: Duration) -> u64 {
    super::millis(duration).0
}

#[cfg(test)]
mod tests;
