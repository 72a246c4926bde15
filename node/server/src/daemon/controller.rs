//! Controller daemon: connects the data directory, the store and the ports to the controller's loops.

mod copies;
#[doc(hidden)]
pub mod embedded;
mod error;
mod last_heard;
mod listeners;
mod machines;
mod notes;
mod ports;
mod validate;

use quorumfence_drivers::names::NAMES;
use std::fs::OpenOptions;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::UdpSocket;

use futures_util::FutureExt;
use futures_util::future::LocalBoxFuture;
use quorumfence_drivers::hypervisor::nova::Nova;
use quorumfence_drivers::lab::Laboratory;
use quorumfence_drivers::secret::ClusterKey;
use quorumfence_machine::{Actor, BootId, Change, Rejected, RequestId, Version};
use quorumfence_node_client::dial::RESOLVER;
use quorumfence_node_core::controller;
use quorumfence_node_core::controller::Controller;
use quorumfence_node_core::environment::Environment;
use quorumfence_node_pki::current::CurrentIdentity;
use quorumfence_node_pki::directory::{ControllerDescription, ControllerDirectory};
use quorumfence_node_pki::signer::Signer;
use quorumfence_raft::offline::StorePaths;
use quorumfence_raft::{
    ApplyObserver, Expect, Fatal, Folder, Grpc, InitializeError, OpenError, Options, ProposeError, Replica, Rocks,
    Setup, SystemClock, TokioRuntime,
};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;

pub use self::error::Error;
use self::ports::{HttpPorts, HttpServices};
pub use self::validate::check_files;
use super::systemd::{DaemonEvent, ServiceManager};
use super::{agent, renewal, systemd};
use crate::api::health::Monitored;
use crate::config::{self, OpenStack};
use crate::net::acceptor;
use crate::net::http::listen;
use crate::net::https::with_causes;
use crate::production::{NetworkProbes, Production, SealedDevices, failpoints};
use crate::service::Node;
use crate::service::cloud_access::{self, CloudAccess};
use crate::service::read_batcher::ReadBatcher;
use crate::service::servers;
use crate::telemetry::apply_observer::SocketObserver;

/// Marker file: the database was created, so an empty one means data loss.
const OPENED: &str = "opened";

/// The database and the snapshots, below the directory's store.
const DATABASE: &str = "rocksdb";
const SNAPSHOTS: &str = "snapshots";

/// Streams that are open when this controller stops get this long to end.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(500);

/// Handing leadership over before a stop may take this long; without it the others need an election.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);

/// Attempts to propose the cluster's creation before startup fails; each waits for a leader.
const BOOTSTRAP_ATTEMPTS: u32 = 5;

/// The production environment, with any factory of fencing drivers.
pub trait DaemonEnvironment:
    Environment<Probes = NetworkProbes, Evacuator = Nova>
    + quorumfence_raft::Environment<
        Runtime = TokioRuntime,
        Kv = Rocks,
        Files = Folder,
        Transport = Grpc,
        Clock = SystemClock,
    >
{
}

impl<E> DaemonEnvironment for E where
    E: Environment<Probes = NetworkProbes, Evacuator = Nova>
        + quorumfence_raft::Environment<
            Runtime = TokioRuntime,
            Kv = Rocks,
            Files = Folder,
            Transport = Grpc,
            Clock = SystemClock,
        >
{
}

/// A controller that runs.
#[derive(Debug)]
pub struct Running<E: DaemonEnvironment = Production> {
    node: Arc<Node<E>>,
    replica: Replica<E>,
    server: JoinSet<Result<(), tonic::transport::Error>>,
    closing: watch::Sender<bool>,
    /// Certificate renewal and refresh of the revocation cache.
    certificates: JoinSet<()>,
    /// The effective configuration.
    config: config::Controller,
    /// Serves monitoring and the Masakari API until shutdown completes.
    http: HttpServices<E>,
    /// Sends notifications, receives kdump messages, and reports power-off orders to the test harness.
    _tasks: JoinSet<()>,
}

/// Starts the controller that a configuration describes. Must be called inside tokio.
pub async fn start(config: &config::Controller) -> Result<Running, Error> {
    start_release(config, Version::NEWEST).await
}

/// Like [`start`], but acts as a release that supports cluster versions up to `speaks`.
///
/// Boxed, or every calling crate would compile the whole controller again.
pub fn start_release(config: &config::Controller, speaks: Version) -> LocalBoxFuture<'_, Result<Running, Error>> {
    Box::pin(start_production(config, speaks, None))
}

/// Starts a controller and runs it until it is stopped. On SIGHUP it reads `file` again.
///
/// Boxed, or the caller would compile the HTTP services again.
pub fn run<'a>(config: &'a config::Controller, file: &'a Path) -> LocalBoxFuture<'a, Result<(), Error>> {
    Box::pin(async move { start(config).await?.until_stopped(|| config::Controller::load(file)).await })
}

/// This is the program's only call of [`start_with`], so the controller and openraft are compiled into it once.
async fn start_production(
    config: &config::Controller,
    speaks: Version,
    laboratory: Option<Laboratory>,
) -> Result<Running, Error> {
    let devices = |key| SealedDevices::new(key, config.driver_settings()).with_laboratory(laboratory);
    start_with(config, speaks, devices).await
}

fn enable_laboratory(config: &config::Controller) {
    failpoints::enable(&config.data_dir);
    let warning = "laboratory = true: anyone who can write to 'stalls' in its directory can pause this controller at any step, \
                   and agents of simulated hosts are let in; take it out where real hosts are fenced";
    tracing::warn!(directory = %config.data_dir.display(), "{warning}");
}

/// Starts a controller with the driver factory that `devices` builds from the cluster key.
pub async fn start_with<E: DaemonEnvironment>(
    config: &config::Controller,
    speaks: Version,
    devices: impl FnOnce(ClusterKey) -> E::Devices,
) -> Result<Running<E>, Error> {
    quorumfence_node_pki::install_crypto();
    let directory = ControllerDirectory::open(&config.data_dir)?;
    let description = directory.description()?;
    let cluster_key = directory.cluster_key()?;
    let authority = directory.authority()?.with_life(config.certificate_life());
    let identity = CurrentIdentity::new(renewal::valid_identity(&directory, &authority)?);
    NAMES.keep_in(config.data_dir.join("addresses.json"));
    let listener = listen(&config.listen).await?;
    let http_ports = HttpPorts::take(config).await?;
    let kdump = bind_kdump(config).await?;
    let observer = config.laboratory_socket.as_ref().map(|socket| {
        let opened = SocketObserver::open(description.controller, socket);
        opened.map_err(|source| Error::NoLaboratory { socket: socket.clone(), source })
    });
    let observer = observer.transpose()?;
    if config.laboratory {
        enable_laboratory(config);
    }
    let apply_observer = observer.clone().map(|observer| observer as Arc<dyn ApplyObserver>);
    let transport = Grpc::new(&renewal::credentials(&identity.get()))?.resolving_with(RESOLVER);
    let replica = open(config, speaks, &directory, transport.clone(), &description, apply_observer).await?;
    let devices = devices(cluster_key.clone());
    let nova = config.openstack.as_ref().map(nova);
    let setup = controller::Setup {
        replica: replica.clone(),
        devices: devices.clone(),
        probes: NetworkProbes,
        clock: SystemClock,
        boot: this_boot(),
        nova: nova.clone(),
    };
    let node = Arc::new(Node {
        controller: Controller::start(setup),
        devices,
        nova: nova.clone(),
        servers: watch::Sender::default(),
        cloud_access: CloudAccess::default(),
        tolerances: Default::default(),
        assessor: Default::default(),
        clock: SystemClock,
        signer: Signer { found: Arc::new(authority), as_of: identity.get().as_of(), life: config.certificate_life() },
        identity,
        revocations: Arc::default(),
        cluster_key,
        driver_settings: config.driver_settings(),
        description,
        laboratory: config.laboratory,
        settings_lock: tokio::sync::Mutex::default(),
        read_batcher: ReadBatcher::default(),
        console: watch::Sender::default(),
        delivery_failures: watch::Sender::default(),
        warnings: Default::default(),
    });
    // Clients wait in the listener's backlog meanwhile, so none is told that the cluster does not exist.
    if directory.bootstrap_is_due() {
        bootstrap(&replica, &node.description, config).await?;
        directory.bootstrap_is_done()?;
    }
    let (closing, closed) = watch::channel(false);
    let certificates = spawn_certificate_tasks(&node, &directory, transport);
    machines::restore(&node.controller, &config.data_dir);
    let server = acceptor::serve(&node, listener, closed).await?;
    let http = http_ports.serve(&node, nova);
    let tasks = start_tasks(&node, config, observer, kdump);
    let running = Running { node, replica, server, closing, certificates, config: config.clone(), http, _tasks: tasks };
    tracing::info!(controller = %running.replica.id(), cluster = running.node.description.cluster_name,
        listen = config.listen, "controller runs");
    running.replica.end_if_left().boxed().await;
    Ok(running)
}

async fn bind_kdump(config: &config::Controller) -> Result<Option<UdpSocket>, Error> {
    let Some(address) = &config.kdump_listen else { return Ok(None) };
    UdpSocket::bind(address).await.map(Some).map_err(|error| Error::Kdump(address.clone(), error))
}

/// Starts the notifier, the assessment, the record of heartbeats and, where they are configured, the watchers of Nova, the receiver of kdump
/// messages and the reports to the test harness.
fn start_tasks<E: DaemonEnvironment>(
    node: &Arc<Node<E>>,
    config: &config::Controller,
    observer: Option<Arc<SocketObserver>>,
    kdump: Option<UdpSocket>,
) -> JoinSet<()> {
    let mut tasks = JoinSet::new();
    tasks.spawn(crate::notify::run(Arc::clone(node)));
    tasks.spawn(copies::follow(node.controller.replica().clone()));
    tasks.spawn(machines::follow(node.controller.clone(), config.data_dir.clone()));
    tasks.spawn(last_heard::follow(Arc::clone(node), config.data_dir.join("last-heard.json")));
    tasks.spawn(crate::service::tolerance::follow(Arc::clone(node)));
    tasks.spawn(crate::service::protection::follow(Arc::clone(node)));
    if let Some(openstack) = &config.openstack {
        // A driver of their own, so that their logins and slow answers delay no recovery.
        let nova = Arc::new(openstack.nova().for_background());
        tasks.spawn(servers::follow(Arc::clone(node), Arc::clone(&nova)));
        tasks.spawn(cloud_access::follow(Arc::clone(node), nova));
    }
    if let Some(socket) = kdump {
        let controller = node.controller.clone();
        controller.expect_dumps();
        tasks.spawn(crate::net::kdump::serve(socket, move |from| controller.note_dump(from)));
    }
    if let Some(observer) = observer {
        observer.runs(*node.controller.replica().applied().borrow());
        tasks.spawn(observer.follow_orders(node.controller.clone()));
    }
    tasks
}

/// Spawns the tasks that renew this controller's certificate, follow the cluster key and refresh the revocation cache.
fn spawn_certificate_tasks<E: DaemonEnvironment>(
    node: &Arc<Node<E>>,
    directory: &ControllerDirectory,
    transport: Grpc,
) -> JoinSet<()> {
    let mut tasks = JoinSet::new();
    tasks.spawn(renewal::run_controller(Arc::clone(node), directory.clone(), transport));
    tasks.spawn(super::key_rotation::run(Arc::clone(node), directory.clone()));
    let mut events = node.controller.replica().events();
    let node = Arc::clone(node);
    let read = move || node.controller.replica().read(|state| node.revocations.read(state));
    // Before the first connection is accepted.
    read();
    tasks.spawn(async move {
        while events.changed().await.is_ok() {
            read();
        }
    });
    tasks
}

/// Returns the Nova client. A bad cloud file is only logged: it must not cost the cluster a voter.
fn nova(openstack: &OpenStack) -> Arc<Nova> {
    if let Err(error) = openstack.check() {
        let why = with_causes(&error);
        tracing::error!(
            why,
            "the OpenStack configuration is unusable, so this controller cannot evacuate hosts; correct it (no restart needed)"
        );
    }
    Arc::new(openstack.nova())
}

/// Returns this machine's boot id, so that a controller on a compute host does not vote that host dead.
fn this_boot() -> Option<BootId> {
    agent::boot(Path::new(config::BOOT_ID_FILE))
        .inspect_err(|error| {
            let cause = std::error::Error::source(error).map(ToString::to_string).unwrap_or_default();
            let warning = "cannot read the boot id, so this controller may vote to fence the machine that it runs on; remove \
                           ProcSubset=pid from its unit, or whatever else hides the file";
            tracing::warn!(file = config::BOOT_ID_FILE, cause, "{warning}");
        })
        .inspect(|boot| tracing::info!(%boot, "read this machine's boot id"))
        .ok()
}

/// Returns where a controller's database and snapshots are.
pub fn place(directory: &ControllerDirectory) -> StorePaths {
    place_in(&directory.store())
}

/// Returns where the database and the snapshots of a store are.
pub fn place_in(store: &Path) -> StorePaths {
    StorePaths { database: store.join(DATABASE), snapshots: store.join(SNAPSHOTS) }
}

/// Returns the identity recorded in a controller's database.
pub fn replica_identity(description: &ControllerDescription) -> quorumfence_raft::Identity {
    quorumfence_raft::Identity { cluster: description.cluster.to_string(), node: description.controller.0 }
}

/// Returns whether the controller in this directory ever had a database.
pub fn has_run(data_dir: &Path) -> bool {
    data_dir.join(OPENED).exists()
}

/// Records that the controller in this directory has a database, so that an empty one is an error from there on.
pub fn has_opened(data_dir: &Path) -> std::io::Result<()> {
    mark(&data_dir.join(OPENED))
}

async fn open<E: DaemonEnvironment>(
    config: &config::Controller,
    speaks: Version,
    directory: &ControllerDirectory,
    transport: Grpc,
    description: &ControllerDescription,
    apply_observer: Option<Arc<dyn ApplyObserver>>,
) -> Result<Replica<E>, Error> {
    let (store, place) = (directory.store(), place(directory));
    let unusable = |path: &Path| {
        let path = path.to_path_buf();
        move |source: Box<dyn std::error::Error + Send + Sync>| Error::Store { path, source }
    };
    let opened = config.data_dir.join(OPENED);
    if opened.exists() && !store.exists() {
        // An empty store must not be left behind, because `cluster restore` would refuse it.
        let empty = quorumfence_raft::StoreError::Empty { node: replica_identity(description).node };
        return Err(Error::Replica(empty.into()));
    }
    std::fs::create_dir_all(&store).map_err(|error| unusable(&store)(error.into()))?;
    let setup = Setup {
        identity: replica_identity(description),
        expect: if opened.exists() { Expect::Existing } else { Expect::New },
        options: Options { speaks, ..config.raft() },
        kv: Rocks::open(&place.database).map_err(|error| unusable(&store)(error.into()))?,
        files: Folder::open(&place.snapshots).map_err(|error| unusable(&store)(error.into()))?,
        transport,
        clock: SystemClock,
        fatal: Fatal::abort(),
        apply_observer,
    };
    let replica = Replica::open(setup)
        .await
        .map_err(|error| if let OpenError::TooOld(why) = error { Error::TooOld(why) } else { Error::Replica(error) })?;
    replica.advertise(&config.advertise);
    mark(&opened).map_err(|error| unusable(&opened)(error.into()))?;
    Ok(replica)
}

/// Writes an empty file that survives a power cut.
fn mark(path: &Path) -> std::io::Result<()> {
    OpenOptions::new().write(true).create(true).truncate(false).open(path)?.sync_all()?;
    let parent = path.parent().expect("the marker lies in the data directory");
    std::fs::File::open(parent)?.sync_all()
}

impl<E: DaemonEnvironment> Running<E> {
    /// Returns the controller's loops and replica.
    pub fn controller(&self) -> &Controller<E> {
        &self.node.controller
    }

    /// Returns this controller as a console sees it.
    pub fn backend(&self) -> Arc<dyn crate::api::web::Backend> {
        Arc::<Node<E>>::clone(&self.node)
    }

    /// Runs until a stop signal or a fatal error, then shuts down. Calls `read` to reload the configuration on SIGHUP.
    pub async fn until_stopped(
        mut self,
        read: impl Fn() -> Result<config::Controller, config::Error>,
    ) -> Result<(), Error> {
        let mut service = ServiceManager::begin().map_err(Error::Signals)?;
        let ended = loop {
            tokio::select! {
                event = service.event() => match event {
                    DaemonEvent::Stop => break Ok(()),
                    DaemonEvent::Reload => {
                        let apply = async |next: &config::Controller| self.http.reload(next).await;
                        let reloaded = systemd::reload(&mut self.config, &read, apply).await;
                        self.http.note_reload(reloaded);
                    }
                    DaemonEvent::Watchdog => service.ping_watchdog(self.node.live()).await,
                },
                why = self.replica.wait_for_fatal() => break Err(Error::Fatal(why)),
                why = self.node.controller.wait_for_fatal() => break Err(Error::Fatal(why)),
                served = self.server.join_next() => break Err(match served {
                    Some(Ok(Err(error))) => Error::Server(error),
                    Some(Ok(Ok(())) | Err(_)) | None => Error::Fatal("its gRPC server ended".into()),
                }),
            }
        };
        systemd::notify_stopping();
        self.shutdown().await;
        ended
    }

    /// Shuts down gracefully. Leadership is transferred first, which spares the others an election.
    pub async fn shutdown(mut self) {
        tracing::info!(controller = %self.replica.id(), "controller stops");
        let status = self.replica.status();
        if status.leads && status.voters.len() > 1 {
            match timeout(TRANSFER_TIMEOUT, self.replica.hand_over(None)).await {
                Ok(Ok(())) => {}
                Ok(Err(error)) => tracing::warn!(%error, "leadership was not handed over; the others elect a leader"),
                Err(_) => tracing::warn!("leadership was not handed over in time; the others elect a leader"),
            }
        }
        self.certificates.shutdown().await;
        self.node.controller.shutdown().await;
        self.closing.send_replace(true);
        if timeout(DRAIN_TIMEOUT, self.server.join_next()).await.is_err() {
            self.server.shutdown().await;
        }
        self.replica.shutdown().await;
    }
}

/// Initialises the log of a new cluster. Safe to interrupt and repeat.
async fn bootstrap<E: DaemonEnvironment>(
    replica: &Replica<E>,
    description: &ControllerDescription,
    config: &config::Controller,
) -> Result<(), Error> {
    match replica.initialize_first(config.advertise.clone()).await {
        Ok(()) | Err(InitializeError::Initialized) => {}
        Err(error @ InitializeError::Stopped(_)) => return Err(Error::Bootstrap(error.into())),
    }
    let change = Change::ClusterCreate {
        cluster: description.cluster,
        name: description.cluster_name.clone(),
        address: config.advertise.clone(),
        settings: config.raft_profile.settings(),
        version: replica.speaks(),
    };
    let by = Actor::Controller(replica.id());
    // A cluster is created once, so its id serves as the request id.
    let request = Some(RequestId(description.cluster.0));
    let mut tries = 1;
    loop {
        match replica.propose(by.clone(), request, change.clone()).await {
            Ok(_) | Err(ProposeError::Rejected(Rejected::ClusterExists)) => return Ok(()),
            Err(ProposeError::NotLeader(_) | ProposeError::Unknown(_)) if tries < BOOTSTRAP_ATTEMPTS => tries += 1,
            Err(error) => return Err(Error::Bootstrap(error.into())),
        }
    }
}
