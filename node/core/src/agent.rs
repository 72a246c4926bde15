//! Host agent: sends heartbeats and inventory reports, and executes orders.
//!
//! ```text
//! connection ──Ack, Order──▶ machine::Agent ──jobs──▶ orders ──▶ Link::holder, Hypervisor
//!   ▲                             │ Answer              │
//!   ├─────────────────────────────┘◀────── Input ───────┘        inventory ──Report──▶ connection
//!   └──────Answer── journal ◀── refused
//! ```
//!
//! It runs separate tasks, so that a hung hypervisor or disk never delays a heartbeat. The pure
//! [`machine::Agent`](quorumfence_machine::Agent) decides what an order may do, after a linearizable read of the
//! instance's holder.

mod arrivals;
mod connection;
mod custody;
mod disks;
mod inventory;
mod journal;
mod limits;
mod monitors;
mod orders;
mod requests;
mod stop;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use quorumfence_drivers::order::GuestControl;
use quorumfence_machine::{
    AgentReport, Answer, BootId, ControllerId, DiskQuestion, DiskWriter, Doubt, HostId, Input, InstanceId,
    InstanceState, Location, LogIndex, Millis, Outcome, Output, Ownership, Refusal, Refused, RequestResult, StopKind,
    SystemUuid, Token,
};
use quorumfence_raft::{Clock, Peer, Runtime};
use tokio::sync::{mpsc, watch};

pub use self::connection::{BACK_OFF_MAX, MISSED_ACKS_MAX, ReconnectBackoff};
use self::custody::Guests;
use self::journal::{JournalInputs, PendingAnswer};
pub use self::monitors::{GuestChecks, Monitors};
use self::orders::{Job, StartRecord};
use crate::environment::{AgentEnvironment, Stop};
use crate::message::{AgentMessage, Controllers};

/// Default length of the lease that an acknowledged heartbeat grants.
pub const LEASE: Millis = quorumfence_proto::AGENT_LEASE;

/// Capacity of the job queue. The pure agent has at most 1024 open orders, each with one job at a time.
const JOBS_MAX: usize = 2048;

/// Capacity of the journal's queue. The leader resends an order whose answer did not fit.
const UNSAVED_MAX: usize = 1024;

/// Saves the changed list of controllers for the next start. It may block.
pub type SaveControllers = Box<dyn Fn(&Controllers) + Send + Sync>;

/// Saves all refusals of this boot and returns whether they are durable. An unsaved refusal is not answered. It may
/// block, and is never called concurrently.
pub type SaveRefusals = Box<dyn Fn(&[Refused]) -> bool + Send + Sync>;

/// Returns the address of the host's BMC, if it is known by now.
pub type ReadBmcAddress = Box<dyn Fn() -> Option<core::net::IpAddr> + Send + Sync>;

/// Configuration and dependencies of an agent.
pub struct Setup<E: AgentEnvironment> {
    /// The host's name, as its certificate says.
    pub host: HostId,
    /// The running boot.
    pub boot: BootId,
    /// The machine's SMBIOS UUID, where it could be read.
    pub system_uuid: Option<SystemUuid>,
    /// Called for each report.
    pub bmc_address: ReadBmcAddress,
    /// Memory for instances, in MiB.
    pub memory_mib: u64,
    /// How long an acknowledged heartbeat counts.
    pub lease: Millis,
    /// The controllers known so far.
    pub controllers: Controllers,
    /// The hypervisor.
    pub hypervisor: E::Hypervisor,
    /// The transport to controllers.
    pub link: E::Link,
    /// The clock.
    pub clock: E::Clock,
    /// Saves the list of controllers.
    pub save_controllers: SaveControllers,
    /// What an earlier process refused in this boot.
    pub refusals: Vec<Refused>,
    /// Saves refusals for the next process.
    pub save_refusals: SaveRefusals,
    /// Whether failpoints and a simulated hypervisor are allowed.
    pub laboratory: bool,
    /// What it monitors.
    pub monitors: Monitors,
}

/// A running agent.
pub struct Agent<E: AgentEnvironment> {
    shared: Arc<Shared<E>>,
    tasks: Arc<Mutex<Vec<Task<E>>>>,
}

type Task<E> = <<E as AgentEnvironment>::Runtime as Runtime>::JoinHandle<()>;

/// An agent's status, for health checks and metrics.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Status {
    /// Whether the log admits this boot.
    pub admitted: bool,
    /// What is left of the lease.
    pub lease_left: Millis,
    /// How long ago each connected controller last acknowledged a heartbeat.
    pub acknowledged: BTreeMap<ControllerId, Millis>,
    /// All controllers that it knows.
    pub controllers: Vec<Peer>,
    /// Whether the hypervisor listed its instances when it was asked last.
    pub hypervisor_answers: bool,
    /// Instances in the last inventory, counted by state.
    pub instances: BTreeMap<InstanceState, u64>,
    /// Time since the least recently active loop made progress.
    pub idle: Millis,
}

impl<E: AgentEnvironment> Agent<E> {
    /// Starts the tasks of an agent on the environment's runtime.
    pub fn start(setup: Setup<E>) -> Self {
        let (jobs, taken) = mpsc::channel(JOBS_MAX);
        let (unsaved, refused) = mpsc::channel(UNSAVED_MAX);
        let mut controllers = setup.controllers;
        controllers.peers.sort();
        let mut machine = quorumfence_machine::Agent::new(setup.host.clone(), setup.boot, setup.lease);
        let ids: BTreeSet<ControllerId> = controllers.peers.iter().map(|peer| peer.id).collect();
        machine.restore(setup.refusals.iter().copied());
        let outputs = machine.handle(Input::Controllers(ids), setup.clock.now());
        assert!(outputs.is_empty(), "an agent without orders wants nothing done");
        let now = setup.clock.now();
        let shared = Arc::new(Shared {
            guests: Guests::new(setup.hypervisor.guard_table().as_of),
            disks: disks::Disks::new(now),
            arrivals: arrivals::Arrivals::default(),
            starts: Mutex::default(),
            results: Mutex::default(),
            host: setup.host,
            boot: setup.boot,
            system_uuid: setup.system_uuid,
            bmc_address: setup.bmc_address,
            memory_mib: setup.memory_mib,
            hypervisor: setup.hypervisor,
            link: setup.link,
            clock: setup.clock,
            save_controllers: setup.save_controllers,
            save_refusals: setup.save_refusals,
            saved: Mutex::new(setup.refusals),
            unsaved,
            cannot_refuse: AtomicBool::new(false),
            laboratory: setup.laboratory,
            monitors: setup.monitors,
            findings: Mutex::default(),
            machine: Mutex::new(machine),
            outbound: Mutex::default(),
            activity: Mutex::new(Activity {
                last_sent: now,
                listed: now,
                hypervisor_answers: false,
                hypervisor_down: false,
            }),
            jobs,
            report: watch::Sender::new(None),
            list_as_of: watch::Sender::new(None),
            known_index: AtomicU64::new(0),
            renew: watch::Sender::new(None),
            stopping: watch::Sender::new(None),
            controllers: watch::Sender::new(controllers.into()),
            stop: Stop::new(),
        });
        let inputs = JournalInputs { unsaved: refused, controllers: shared.controllers.subscribe() };
        let mut tasks = vec![
            E::Runtime::spawn(shared.stop.clone().guard("journal", journal::run(Arc::clone(&shared), inputs))),
            E::Runtime::spawn(shared.stop.clone().guard("connection", connection::run(Arc::clone(&shared)))),
            E::Runtime::spawn(shared.stop.clone().guard("orders", orders::run(Arc::clone(&shared), taken))),
            E::Runtime::spawn(shared.stop.clone().guard("inventory", inventory::run(Arc::clone(&shared)))),
        ];
        if shared.monitors.has_work() {
            tasks.push(E::Runtime::spawn(shared.stop.clone().guard("monitors", monitors::run(Arc::clone(&shared)))));
        }
        Self { shared, tasks: Arc::new(Mutex::new(tasks)) }
    }

    /// Returns the agent's status.
    pub fn status(&self) -> Status {
        let now = self.shared.clock.now();
        let (admitted, lease_left) = {
            let machine = self.shared.machine();
            (machine.is_admitted(), machine.lease_left(now))
        };
        let handles = self.shared.outbound();
        let acknowledged = handles.iter().filter_map(|(id, handle)| Some((*id, now - handle.acknowledged?))).collect();
        drop(handles);
        let report = self.shared.report.borrow().clone();
        let mut instances = BTreeMap::new();
        for row in report.iter().flat_map(|report| &report.instances) {
            *instances.entry(row.state).or_default() += 1;
        }
        let activity = *self.shared.activity();
        Status {
            admitted,
            lease_left,
            acknowledged,
            controllers: self.shared.controllers.borrow().peers.clone(),
            // Until the first list is in a report, `instances` would pass for that of an empty host.
            hypervisor_answers: activity.hypervisor_answers && report.is_some(),
            instances,
            idle: now - activity.last_sent.min(activity.listed),
        }
    }

    /// Asks a quorum where a guest belongs, for the start guard; `None` if none answers.
    pub async fn ownership(&self, instance: InstanceId) -> Option<Ownership> {
        let record = orders::guest_record(&self.shared, instance).await?;
        Some(if record.boot == self.shared.boot { record.ownership } else { record.ownership.after_reboot() })
    }

    /// Asks a quorum who else may write the disks of a guest that is about to start. Returns `None` if no controller can
    /// be asked. The caller MUST set a deadline.
    pub async fn disk_writer(&self, question: DiskQuestion) -> Option<Option<DiskWriter>> {
        disks::ask(&self.shared, question).await
    }

    /// Reports that a live migration is about to bring a guest, and returns whether the log has recorded that within a
    /// few seconds.
    pub async fn announce_arrival(&self, instance: InstanceId, name: &str) -> bool {
        arrivals::announce(&self.shared, instance, name).await
    }

    /// Returns whether the start guard's table has a guest as a server of Nova that may have been evacuated.
    pub fn is_server_in_doubt(&self, instance: InstanceId) -> bool {
        orders::is_server_in_doubt(&self.shared, instance)
    }

    /// Like [`Self::ownership`], but asks until a quorum has decided. The caller MUST set a deadline.
    pub async fn decided_ownership(&self, instance: InstanceId) -> Ownership {
        const PAUSE: Duration = Duration::from_millis(250);
        loop {
            match self.ownership(instance).await.filter(|known| known.location != Location::Undecided) {
                Some(decided) => return decided,
                None => E::Runtime::sleep(PAUSE).await,
            }
        }
    }

    /// Watches the log entry that the issuer of this agent's certificate must have applied.
    pub fn renewal_wanted(&self) -> watch::Receiver<Option<LogIndex>> {
        self.shared.renew.subscribe()
    }

    /// Waits until a loop has panicked, and says which. The others end by themselves; the owner MUST end the process.
    pub async fn wait_for_fatal(&self) -> String {
        self.shared.stop.panicked().await
    }

    /// Stops the tasks and waits for them. An order in progress at the hypervisor is abandoned.
    pub async fn shutdown(&self) {
        self.shared.stop.stop();
        let tasks = std::mem::take(&mut *self.tasks.lock().expect("nothing panics while it holds the tasks"));
        for task in tasks {
            if let Err(error) = task.await {
                tracing::error!(%error, "a task of this agent failed");
            }
        }
    }
}

impl<E: AgentEnvironment> Clone for Agent<E> {
    fn clone(&self) -> Self {
        Self { shared: Arc::clone(&self.shared), tasks: Arc::clone(&self.tasks) }
    }
}

impl<E: AgentEnvironment> fmt::Debug for Agent<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Agent").field("host", &self.shared.host).finish_non_exhaustive()
    }
}

impl<E: AgentEnvironment> fmt::Debug for Setup<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Setup").field("host", &self.host).field("boot", &self.boot).finish_non_exhaustive()
    }
}

/// What the tasks of one agent share.
struct Shared<E: AgentEnvironment> {
    host: HostId,
    boot: BootId,
    system_uuid: Option<SystemUuid>,
    bmc_address: ReadBmcAddress,
    memory_mib: u64,
    hypervisor: E::Hypervisor,
    link: E::Link,
    clock: E::Clock,
    save_controllers: SaveControllers,
    save_refusals: SaveRefusals,
    /// The refusals that are known to be durable.
    saved: Mutex<Vec<Refused>>,
    unsaved: mpsc::Sender<PendingAnswer>,
    cannot_refuse: AtomicBool,
    laboratory: bool,
    jobs: mpsc::Sender<Job>,
    report: watch::Sender<Option<Arc<AgentReport>>>,
    /// The log entry as of which a controller wants an inventory.
    list_as_of: watch::Sender<Option<LogIndex>>,
    /// The highest log index received from any controller.
    known_index: AtomicU64,
    /// The log entry that the issuer of this agent's certificate must have applied.
    renew: watch::Sender<Option<LogIndex>>,
    /// The stop that its heartbeats announce.
    stopping: watch::Sender<Option<StopKind>>,
    controllers: watch::Sender<Arc<Controllers>>,
    stop: Stop,
    machine: Mutex<quorumfence_machine::Agent>,
    outbound: Mutex<BTreeMap<ControllerId, ConnectionHandle>>,
    activity: Mutex<Activity>,
    guests: Guests,
    disks: disks::Disks,
    arrivals: arrivals::Arrivals,
    monitors: Monitors,
    findings: Mutex<monitors::Findings>,
    starts: Mutex<BTreeMap<InstanceId, StartRecord>>,
    /// The results of requests that the log still has as open.
    results: Mutex<BTreeMap<(InstanceId, Token), RequestResult>>,
}

/// Last activity of the loops, for health checks.
#[derive(Debug, Clone, Copy)]
struct Activity {
    /// Time of the last connection attempt or heartbeat.
    last_sent: Millis,
    /// When the last inventory call finished or timed out.
    listed: Millis,
    hypervisor_answers: bool,
    /// Unlike the negation of `hypervisor_answers`, false until a listing has failed.
    hypervisor_down: bool,
}

/// Handle to an open controller connection.
#[derive(Debug)]
struct ConnectionHandle {
    messages: mpsc::Sender<AgentMessage>,
    /// When the controller last acknowledged a heartbeat.
    acknowledged: Option<Millis>,
    /// Its answer to an announced stop.
    stop_logged: Option<bool>,
}

impl<E: AgentEnvironment> Shared<E> {
    fn machine(&self) -> MutexGuard<'_, quorumfence_machine::Agent> {
        self.machine.lock().expect("nothing panics while it holds the machine")
    }

    fn outbound(&self) -> MutexGuard<'_, BTreeMap<ControllerId, ConnectionHandle>> {
        self.outbound.lock().expect("nothing panics while it holds the connections")
    }

    fn activity(&self) -> MutexGuard<'_, Activity> {
        self.activity.lock().expect("nothing panics while it holds the activity")
    }

    fn starts(&self) -> MutexGuard<'_, BTreeMap<InstanceId, StartRecord>> {
        self.starts.lock().expect("nothing panics while it holds the starts")
    }

    fn results(&self) -> MutexGuard<'_, BTreeMap<(InstanceId, Token), RequestResult>> {
        self.results.lock().expect("nothing panics while it holds the results")
    }

    fn saved(&self) -> MutexGuard<'_, Vec<Refused>> {
        self.saved.lock().expect("nothing panics while it holds the refusals")
    }

    /// Feeds one input to the pure agent and dispatches its outputs. Never blocks.
    fn handle(&self, input: Input) {
        let outputs = self.machine().handle(input, self.clock.now());
        for output in outputs {
            match output {
                Output::AskHolder { instance } => {
                    if self.jobs.try_send(Job::ReadHolder { instance }).is_err() {
                        let (asked, holding) = (self.clock.now(), Outcome::Unknown(Doubt::Busy));
                        self.handle(Input::Holder { instance, asked, holding });
                    }
                }
                Output::Carry { order } => {
                    let (instance, token) = (order.instance, order.token);
                    if self.jobs.try_send(Job::Execute { order }).is_err() {
                        self.handle(Input::Hypervisor { instance, token, outcome: Outcome::Unknown(Doubt::Busy) });
                    }
                }
                Output::Answer { to, answer } if self.needs_journaling(&answer) => {
                    let waits = self.unsaved.try_send(PendingAnswer { to, answer }).is_ok();
                    tracing::debug!(host = %self.host, %to, waits, "an answer waits for the disk");
                }
                Output::Answer { to, answer } => self.answer(to, answer),
                Output::Admitted(admitted) => {
                    tracing::info!(host = %self.host, boot = %self.boot, admitted, "admission changed");
                    self.guests.admitted.notify_one();
                }
            }
        }
    }

    /// Returns whether an answer must be journaled before it is sent.
    fn needs_journaling(&self, answer: &Answer) -> bool {
        let refusal = match answer.outcome {
            Outcome::Refused(refusal) => Some(refusal),
            Outcome::Observed(_) => None,
            Outcome::Unknown(_) => return false,
        };
        let refused = Refused { instance: answer.instance, token: answer.token, refusal };
        self.machine().refusals().contains(&refused) && !self.saved().contains(&refused)
    }

    fn answer(&self, to: ControllerId, mut answer: Answer) {
        if answer.outcome == Outcome::Refused(Refusal::Hypervisor) {
            *answer.reason = self.starts().get(&answer.instance).map(|note| note.reason.clone()).unwrap_or_default();
        }

        tracing::info!(host = %self.host, %to, instance = %answer.instance, token = %answer.token, outcome = ?answer.outcome, "order answered");
        let handle = self.outbound().get(&to).map(|handle| handle.messages.clone());
        let sent = handle.is_some_and(|handle| handle.try_send(AgentMessage::Answer(answer)).is_ok());
        // The leader resends the order until it has an answer.
        tracing::debug!(host = %self.host, %to, sent, "answer handed over");
    }

    /// Adopts a controller's member list, unless a newer one is known.
    fn update_controllers(&self, controllers: &Arc<Controllers>) {
        let has_changed = {
            let known = self.controllers.borrow();
            !controllers.peers.is_empty() && controllers.at >= known.at && **known != **controllers
        };
        if !has_changed {
            return;
        }
        let ids = controllers.peers.iter().map(|peer| peer.id).collect();
        self.handle(Input::Controllers(ids));
        self.controllers.send_replace(Arc::clone(controllers));
    }
}
