//! Worker process: runs a share of the simulated agents, since one process cannot open all their connections.
//!
//! It is this program, and takes orders as lines of JSON until its input ends.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use quorumfence_drivers::secret::Secret;
use quorumfence_machine::{ControllerId, HostId};
use quorumfence_node_client::{Exit, Failure};
use quorumfence_node_pki::identity::Identity;
use quorumfence_raft::Peer;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufRead, AsyncBufReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;
use tokio::net::unix::pipe;
use tokio::process::{Child, ChildStdin, ChildStdout, Command};
use tokio::runtime::Builder;
use tokio::sync::Semaphore;
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::Instant;

use super::PROFILE;
use super::connection::{AckLatencies, CONNECTIONS, Connection};
use super::endpoint;
use super::host::Host;
use crate::bench::process::usage;

/// Hosts per worker: their sockets fit below a limit of 16,384 open files.
pub(super) const HOSTS_MAX: usize = 3500;

/// Each host has its connections and its health endpoint.
pub(super) const SOCKETS_PER_HOST: usize = CONNECTIONS + 1;

/// Connections that are opened at once to one controller. Real agents have a processor each. These share one, and if
/// thousands took turns at their handshakes, each would run into its timeout before its next turn.
const DIALS_MAX: usize = 64;

/// A host that has joined. Its key opens nothing but the controllers of this measurement.
#[derive(Serialize, Deserialize)]
pub(super) struct JoinedHost {
    pub(super) id: HostId,
    certificate: String,
    key: String,
    authority: String,
    instances: u32,
    pub(super) endpoint: SocketAddr,
}

impl JoinedHost {
    pub(super) fn new(id: HostId, identity: &Identity, instances: u32, endpoint: SocketAddr) -> Self {
        let key = String::from_utf8_lossy(identity.key_pem().expose()).into_owned();
        let (certificate, authority) = (identity.certificate_pem().into(), identity.authority_pem().into());
        Self { id, certificate, key, authority, instances, endpoint }
    }
}

#[derive(Serialize, Deserialize)]
enum Order {
    Attend { controllers: BTreeMap<ControllerId, String>, hosts: Vec<JoinedHost> },
    ForgetAnswers,
    TakeAnswers,
    Answered,
    Silence(Vec<HostId>),
    LastSpoke(Vec<HostId>),
    HeldUp,
}

/// How long each controller's answers took.
pub(super) type LatenciesByController = BTreeMap<ControllerId, Vec<Duration>>;

/// For each host, how long before the order it sent the last heartbeat to each controller.
type Ages = BTreeMap<HostId, Vec<Duration>>;

/// Handle to a worker process, which ends with the handle or with this program.
#[derive(Debug)]
pub(super) struct Worker {
    orders: ChildStdin,
    replies: BufReader<ChildStdout>,
    process: Child,
}

impl Worker {
    /// Starts a worker whose agents connect to every controller.
    pub(super) async fn start(
        program: &Path,
        controllers: BTreeMap<ControllerId, String>,
        hosts: Vec<JoinedHost>,
    ) -> Result<Self, Failure> {
        let mut command = Command::new(program);
        command.args(["bench", "agents"]).stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true);
        // Page faults here take CPU from the controllers, and the agents' memory is not measured.
        command.env("MIMALLOC_ALLOW_THP", "1");
        let mut process = command.spawn().map_err(failed)?;
        let (orders, replies) = process.stdin.take().zip(process.stdout.take()).expect("both are pipes");
        let mut worker = Self { orders, replies: BufReader::new(replies), process };
        worker.order::<()>(&Order::Attend { controllers, hosts }).await?;
        Ok(worker)
    }

    /// Returns the processor time that it has used.
    pub(super) fn cpu(&self) -> Duration {
        self.process.id().and_then(usage).map(|usage| usage.cpu).unwrap_or_default()
    }

    /// Forgets how long the answers took so far.
    pub(super) async fn forget_answers(&mut self) -> Result<(), Failure> {
        self.order(&Order::ForgetAnswers).await
    }

    /// Returns how long the answers took since they were forgotten.
    pub(super) async fn take_answers(&mut self) -> Result<LatenciesByController, Failure> {
        self.order(&Order::TakeAnswers).await
    }

    /// Returns how many of its hosts have had an answer from every controller since the answers were forgotten.
    pub(super) async fn answered(&mut self) -> Result<u64, Failure> {
        self.order(&Order::Answered).await
    }

    /// Silences those of these hosts that are its own.
    pub(super) async fn silence(&mut self, hosts: &[HostId]) -> Result<(), Failure> {
        self.order(&Order::Silence(hosts.to_vec())).await
    }

    /// Returns, for its own among these hosts, a lower bound of the last heartbeat's time to each controller.
    pub(super) async fn last_heartbeats(
        &mut self,
        hosts: &[HostId],
    ) -> Result<BTreeMap<HostId, Vec<Instant>>, Failure> {
        let ordered = Instant::now();
        let ages: Ages = self.order(&Order::LastSpoke(hosts.to_vec())).await?;
        Ok(ages.into_iter().map(|(host, ages)| (host, ages.into_iter().map(|age| ordered - age).collect())).collect())
    }

    /// Returns its hosts that lack of CPU ever kept silent long enough to be voted dead.
    pub(super) async fn held_up(&mut self) -> Result<Vec<HostId>, Failure> {
        self.order(&Order::HeldUp).await
    }

    async fn order<T: DeserializeOwned>(&mut self, order: &Order) -> Result<T, Failure> {
        write(&mut self.orders, order).await?;
        let reply = read(&mut self.replies).await?;
        reply.ok_or_else(|| Failure::new(Exit::Failed, "a worker process of simulated agents exited"))
    }
}

/// Runs as a worker, taking orders from standard input.
pub async fn run() -> Result<(), Failure> {
    // The current-thread scheduler is FIFO. The multi-threaded one lets some of thousands of tasks wait for seconds.
    let served =
        spawn_blocking(|| Builder::new_current_thread().enable_all().build().map_err(failed)?.block_on(serve()));
    served.await.map_err(failed)?
}

async fn serve() -> Result<(), Failure> {
    let alone = |error: std::io::Error| {
        Failure::new(Exit::Usage, "this is a part of 'quorumfence bench hosts'; run that").because(Some(&error))
    };
    let mut orders = BufReader::new(pipe::OpenOptions::new().open_receiver("/dev/stdin").map_err(alone)?);
    let mut replies = pipe::OpenOptions::new().open_sender("/dev/stdout").map_err(alone)?;
    let mut agents = Agents::default();
    while let Some(order) = read(&mut orders).await? {
        match order {
            Order::Attend { controllers, hosts } => {
                write(&mut replies, &agents.connect(&controllers, hosts).await?).await?
            }
            Order::ForgetAnswers => {
                agents.answers.values().for_each(|answers| drop(answers.take()));
                agents.forgot = Some(Instant::now());
                write(&mut replies, &()).await?;
            }
            Order::TakeAnswers => {
                let took: LatenciesByController =
                    agents.answers.iter().map(|(id, answers)| (*id, answers.take())).collect();
                write(&mut replies, &took).await?;
            }
            Order::Answered => write(&mut replies, &agents.answered()).await?,
            Order::Silence(hosts) => {
                agents.among(&hosts).for_each(Host::silence);
                write(&mut replies, &()).await?;
            }
            Order::LastSpoke(hosts) => write(&mut replies, &agents.ages(&hosts)).await?,
            Order::HeldUp => {
                let held_up = agents.hosts.values().filter(|host| host.was_held_up());
                write(&mut replies, &held_up.map(|host| &host.id).collect::<Vec<_>>()).await?;
            }
        }
    }
    Ok(())
}

#[derive(Debug, Default)]
struct Agents {
    hosts: BTreeMap<HostId, Arc<Host>>,
    connections: JoinSet<()>,
    answers: BTreeMap<ControllerId, Arc<AckLatencies>>,
    /// When the answers were forgotten last.
    forgot: Option<Instant>,
}

impl Agents {
    async fn connect(
        &mut self,
        controllers: &BTreeMap<ControllerId, String>,
        hosts: Vec<JoinedHost>,
    ) -> Result<(), Failure> {
        let dials: BTreeMap<_, _> = controllers.keys().map(|id| (id, Arc::new(Semaphore::new(DIALS_MAX)))).collect();
        let count = u32::try_from(hosts.len()).expect("the hosts were counted in 32 bits");
        let interval: Duration = PROFILE.settings().heartbeat_interval.into();
        for (number, JoinedHost { id, certificate, key, authority, instances, endpoint }) in (0..).zip(hosts) {
            let identity = Identity::from_pem(&certificate, Secret::new(key), &authority).map_err(failed)?;
            let host = Arc::new(Host::new(id.clone(), identity, instances));
            let listener = TcpListener::bind(endpoint).await.map_err(failed)?;
            self.connections.spawn(endpoint::serve(listener, Arc::clone(&host)));
            for (index, (controller, address)) in (0..CONNECTIONS).zip(controllers) {
                let connection = Connection {
                    host: Arc::clone(&host),
                    number: index,
                    controller: Peer { id: *controller, address: address.clone() },
                    answers: Arc::clone(self.answers.entry(*controller).or_default()),
                    interval,
                    // Spread over the interval, as the heartbeats of real hosts are.
                    offset: interval * number / count,
                    custody: None,
                };
                self.connections.spawn(connection.run(Arc::clone(&dials[controller])));
            }
            self.hosts.insert(id, host);
        }
        Ok(())
    }

    fn answered(&self) -> usize {
        self.hosts.values().filter(|host| host.answered_since(self.forgot) == self.answers.len()).count()
    }

    fn among(&self, hosts: &[HostId]) -> impl Iterator<Item = &Host> {
        hosts.iter().filter_map(|host| self.hosts.get(host)).map(Arc::as_ref)
    }

    fn ages(&self, hosts: &[HostId]) -> Ages {
        let ordered = Instant::now();
        let ages =
            |host: &Host| host.heartbeat_at().into_iter().map(|sent| ordered.saturating_duration_since(sent)).collect();
        self.among(hosts).map(|host| (host.id.clone(), ages(host))).collect()
    }
}

async fn write(pipe: &mut (impl AsyncWrite + Unpin), message: &impl Serialize) -> Result<(), Failure> {
    let mut line = serde_json::to_vec(message).map_err(failed)?;
    line.push(b'\n');
    pipe.write_all(&line).await.map_err(failed)
}

async fn read<T: DeserializeOwned>(pipe: &mut (impl AsyncBufRead + Unpin)) -> Result<Option<T>, Failure> {
    let line = pipe.lines().next_line().await.map_err(failed)?;
    line.map(|line| serde_json::from_str(&line)).transpose().map_err(failed)
}

fn failed(error: impl std::error::Error + 'static) -> Failure {
    Failure::new(Exit::Failed, "cannot run the simulated agents").because(Some(&error))
}
