//! Controller: a replica, the loops around it, and the queries that the service layer makes.
//!
//! ```text
//! agent_session ──▶ LocalState ──▶ failure_detector ──votes──▶ replica ◀──changes── leader: decide
//!                       ▲                 │                       │                     │
//!                       └──── probes (BMC, ping, health)          └─── state.work() ──▶ executor
//! ```
//!
//! Every controller runs `failure_detector` and `follower_tasks`; `leader` is active only while the replica leads. All
//! are level-triggered: their actions follow from the replicated and the local state, so a missed step loses nothing.

mod agent_session;
mod backlog;
mod blocked;
mod ceph_checks;
mod counters;
mod disk_guard;
mod dry_run;
mod executor;
mod failure_detector;
mod follower_tasks;
mod health;
mod host_health;
mod identity;
mod kdump;
mod leader;
pub mod listed_servers;
mod local_state;
mod observation;
mod phases;
mod probes;
mod quorum_tests;
mod renewals;
mod segment_storage;
mod servers;
mod state_copies;
mod timeline;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use futures_util::FutureExt;

use quorumfence_machine::{
    Added, BootId, Event, EventRecord, Holder, Holding, HostId, InstanceId, Millis, Order, Report, Token,
};
use quorumfence_raft::{Clock, ReadError, Replica, Runtime};
use tokio::sync::{Notify, mpsc, watch};

pub use self::agent_session::AgentSession;
pub use self::backlog::Backlog;
pub use self::blocked::newly_blocked;
pub use self::counters::{DURATION_BUCKETS, DurationHistogram, EventCounters, LocalCounters};
pub use self::dry_run::DryRunResult;
pub use self::health::{SelfReport, add_device_facts};
pub use self::host_health::{DeviceCheck, HostHealth, Readiness};
pub use self::identity::KnownMachines;
pub use self::local_state::LocalState;
pub(crate) use self::local_state::{Disconnect, OrderKey, OutboundMessage};
pub use self::phases::Phases;
pub(crate) use self::timeline::NewTimelineEvent;
use self::timeline::Timeline;

pub use self::timeline::{TimelineEvent, TimelineKind};
use crate::environment::{Environment, Stop};

/// The log target of event lines. Operators filter on it, so it does not follow the module path.
const EVENT_TARGET: &str = "quorumfence_node::controller";

/// Dependencies of a controller.
#[derive(Debug)]
pub struct Setup<E: Environment> {
    /// The open replica.
    pub replica: Replica<E>,
    /// Creates drivers for enrolled devices.
    pub devices: E::Devices,
    /// Ping and health probes.
    pub probes: E::Probes,
    /// The clock that its replica has.
    pub clock: E::Clock,
    /// The boot id of its own machine, if known. That machine may be a monitored host.
    pub boot: Option<BootId>,
    /// The Nova client, if one is configured.
    pub nova: Option<Arc<E::Evacuator>>,
}

/// A running controller.
pub struct Controller<E: Environment> {
    pub shared: Arc<Shared<E>>,
    tasks: Arc<Mutex<Vec<Task<E>>>>,
}

type Task<E> = <<E as quorumfence_raft::Environment>::Runtime as Runtime>::JoinHandle<()>;

impl<E: Environment> Controller<E> {
    /// Starts the loops of a controller on the environment's runtime.
    pub fn start(setup: Setup<E>) -> Self {
        let Setup { replica, devices, probes, clock, boot, nova } = setup;
        let (uploads, waiting_uploads) = mpsc::channel(state_copies::QUEUE_MAX);
        let (renewals, waiting_renewals) = mpsc::channel(renewals::QUEUE_MAX);
        let (guard_jobs, waiting_guard_jobs) = mpsc::channel(disk_guard::QUEUE_MAX);
        let shared = Arc::new(Shared {
            uploads,
            renewals,
            guard_jobs,
            replica,
            devices,
            probes,
            clock,
            boot,
            nova,
            local: Mutex::default(),
            timeline: Timeline::new(),
            evidence_changed: Notify::new(),
            reports: Notify::new(),
            report: watch::Sender::new(Arc::default()),
            stop: Stop::new(),
            followed: Mutex::default(),
            event_counters: Mutex::default(),
        });
        *shared.followed() = *shared.replica.events().borrow();
        let now = shared.clock.now();
        shared.local().view.since = now;
        shared.local().listening_since = now;
        shared.local().view.boot = boot;
        shared.local().judged = now;
        let tasks = vec![
            E::Runtime::spawn(
                shared.stop.clone().guard("failure_detector", failure_detector::run(Arc::clone(&shared))),
            ),
            E::Runtime::spawn(shared.stop.clone().guard("leader", leader::run(Arc::clone(&shared)))),
            E::Runtime::spawn(shared.stop.clone().guard("follower_tasks", follower_tasks::run(Arc::clone(&shared)))),
            E::Runtime::spawn(
                shared.stop.clone().guard("state_copies", state_copies::run(Arc::clone(&shared), waiting_uploads)),
            ),
            E::Runtime::spawn(
                shared.stop.clone().guard("renewals", renewals::run(Arc::clone(&shared), waiting_renewals)),
            ),
            E::Runtime::spawn(shared.stop.clone().guard("ceph_checks", ceph_checks::run(Arc::clone(&shared)))),
            E::Runtime::spawn(shared.stop.clone().guard("quorum_tests", quorum_tests::run(Arc::clone(&shared)))),
            E::Runtime::spawn(
                shared.stop.clone().guard("disk_guard", disk_guard::run(Arc::clone(&shared), waiting_guard_jobs)),
            ),
        ];
        Self { shared, tasks: Arc::new(Mutex::new(tasks)) }
    }

    /// Stops the loops, closes all agent sessions, and waits for the loops. The caller shuts the replica down.
    pub async fn shutdown(&self) {
        self.shared.stop.stop();
        self.shared.local_for_cleanup().close();
        let tasks = std::mem::take(&mut *self.tasks.lock().expect("nothing panics while it holds the tasks"));
        for task in tasks {
            if let Err(error) = task.await {
                tracing::error!(%error, "a loop of this controller failed");
            }
        }
    }

    /// Waits until a loop has panicked, and says which. The others end by themselves; the owner MUST end the replica.
    pub async fn wait_for_fatal(&self) -> String {
        self.shared.stop.panicked().await
    }

    /// Returns whether it knows the boot of its machine. Without that it cannot tell that it runs on a host which it
    /// fences.
    pub fn knows_boot(&self) -> bool {
        self.shared.boot.is_some()
    }

    /// Returns the boot of its machine.
    pub fn boot(&self) -> Option<BootId> {
        self.shared.boot
    }

    /// Returns the replica.
    pub fn replica(&self) -> &Replica<E> {
        &self.shared.replica
    }

    /// Opens an agent session. It replaces the host's previous one once its heartbeats count. `host` MUST come from the
    /// agent's certificate.
    pub fn open_session(&self, host: HostId, backlog: Backlog) -> AgentSession<E> {
        AgentSession::begin(Arc::clone(&self.shared), host, backlog)
    }

    /// Returns who may run an instance and which of its copies are to be stopped, confirmed by a quorum.
    pub async fn holder(&self, instance: InstanceId) -> Result<Holding, ReadError> {
        self.holding(instance, None).await
    }

    /// Like [`Self::holder`], with what the agent of the asking host needs to know about the guest.
    pub async fn holding(&self, instance: InstanceId, asker: Option<HostId>) -> Result<Holding, ReadError> {
        // Boxed, because the compiler cannot show for a concrete runtime that its timeout is Send in a trait's method.
        self.shared.replica.linearizable().boxed().await?;
        let mut holding = self.shared.replica.read(|state| {
            let holder = state.holder(&instance);
            let holder = holder.map(|(host, token, boot)| Holder { host: host.clone(), token, boot });
            let guest = asker.as_ref().and_then(|host| state.guest_record(host, instance));
            Holding { holder, strays: state.strays(&instance), guest: Added(guest.map(Box::new)) }
        });
        if let Some((host, record)) = asker.zip(holding.guest.as_deref_mut()) {
            servers::confirm(&self.shared, &host, instance, &mut record.ownership).boxed().await;
        }
        Ok(holding)
    }

    /// Returns why the leader holds back; empty while this controller does not lead.
    pub fn report(&self) -> watch::Receiver<Arc<Report>> {
        self.shared.report.subscribe()
    }

    /// Returns the time since the failure detector last ran.
    pub fn idle(&self) -> Millis {
        let now = self.shared.clock.now();
        now - self.shared.local().judged
    }

    /// Records that the acceptor thread ran. Such a thread MUST call this several times a second.
    pub fn note_acceptor_ran(&self) {
        let now = self.shared.clock.now();
        self.shared.local().acceptor_ran_at = Some(now);
    }

    /// Returns the time since the acceptor thread last ran.
    pub fn acceptor_lag(&self) -> Millis {
        let now = self.shared.clock.now();
        self.shared.local().acceptor_ran_at.map_or(Millis::ZERO, |at| now - at)
    }

    /// Returns the counters of the events applied since startup.
    pub fn event_counters(&self) -> EventCounters {
        self.shared.event_counters().clone()
    }

    /// Returns this controller's local counters.
    pub fn local_counters(&self) -> LocalCounters {
        self.shared.local().local_counters.clone()
    }

    /// Returns the hosts whose watchdog has a pretimeout and has passed a drill. Before cluster version 6 the log does
    /// not know of pretimeouts, so this asks the agents' own reports.
    pub fn hosts_drilled_with_pretimeout(&self) -> Vec<HostId> {
        self.shared.replica.read(|state| {
            let local = self.shared.local();
            let feeder = |host: &HostId| local.whole_report(host)?.details.as_ref()?.feeder.as_deref();
            let hosts = state.hosts().filter(|host| host.was_drilled_with_pretimeout(feeder(&host.id)));
            hosts.map(|host| host.id.clone()).collect()
        })
    }

    /// Returns whether another host has just seen the storage heartbeat of a silent host advance.
    pub fn sees_writes_of(&self, host: &HostId) -> bool {
        self.shared.local().view.sees_writes_of(host, self.shared.clock.now())
    }

    /// Returns the hosts that are up, and whose hypervisor does not answer.
    pub fn hypervisors_down(&self) -> BTreeSet<HostId> {
        let mut hosts = self.shared.local().view.hypervisors_down.clone();
        self.shared
            .replica
            .read(|state| hosts.retain(|id| state.host(id).is_some_and(|host| host.up_boot().is_some())));
        hosts
    }

    /// Returns what this controller sees of a host.
    pub fn host_health(&self, host: &HostId) -> HostHealth {
        self.shared.local().host_health(host, self.shared.clock.now())
    }

    /// Returns the boot and the age of each host's last heartbeat.
    pub fn last_heartbeats(&self) -> Vec<(HostId, BootId, Millis)> {
        let (local, now) = (self.shared.local(), self.shared.clock.now());
        let heard = local.view.hosts.iter().filter_map(|(host, seen)| Some((host, seen.heartbeat?)));
        heard.map(|(host, beat)| (host.clone(), beat.boot, now - beat.at)).collect()
    }

    /// Has a host's fencing devices checked at once, also those that refused their password.
    pub fn recheck_devices(&self, host: &HostId) {
        self.shared.local().rechecks.insert(host.clone());
    }

    /// Changes the agents' reports that this controller has yet to get into the log.
    pub fn rewrite_reports(&self, rewrite: impl Fn(&mut quorumfence_machine::AgentReport)) {
        self.shared.local().reports.values_mut().map(Arc::make_mut).for_each(rewrite);
    }

    /// Returns the health of every host that this controller has observed.
    pub fn health_by_host(&self) -> BTreeMap<HostId, HostHealth> {
        let now = self.shared.clock.now();
        self.shared.local().health_by_host(now)
    }

    /// Returns the retained timeline events from sequence number `first` on.
    pub fn timeline_from(&self, first: u64) -> Vec<TimelineEvent> {
        self.shared.timeline.from(first)
    }

    /// Watches the sequence number of the newest timeline event.
    pub fn watch_timeline(&self) -> watch::Receiver<u64> {
        self.shared.timeline.newest()
    }
}

impl<E: Environment> Clone for Controller<E> {
    fn clone(&self) -> Self {
        Self { shared: Arc::clone(&self.shared), tasks: Arc::clone(&self.tasks) }
    }
}

impl<E: Environment> fmt::Debug for Controller<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Controller").field("id", &self.shared.replica.id()).finish_non_exhaustive()
    }
}

/// What the loops of one controller share.
pub struct Shared<E: Environment> {
    pub(crate) replica: Replica<E>,
    pub(crate) devices: E::Devices,
    pub(crate) probes: E::Probes,
    pub(crate) clock: E::Clock,
    pub(crate) boot: Option<BootId>,
    pub(crate) nova: Option<Arc<E::Evacuator>>,
    pub(crate) timeline: Timeline,
    /// Evidence arrived that may change a verdict.
    pub(crate) evidence_changed: Notify,
    /// A report arrived that the state does not hold.
    pub(crate) reports: Notify,
    pub(crate) report: watch::Sender<Arc<Report>>,
    pub(crate) stop: Stop,
    /// The state copies that agents have sent.
    uploads: mpsc::Sender<state_copies::Upload>,
    renewals: mpsc::Sender<renewals::Renewal>,
    guard_jobs: mpsc::Sender<(HostId, disk_guard::Job)>,
    local: Mutex<LocalState>,
    /// The sequence number of the last logged event.
    followed: Mutex<u64>,
    event_counters: Mutex<EventCounters>,
}

impl<E: Environment> fmt::Debug for Shared<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Shared").field("id", &self.replica.id()).finish_non_exhaustive()
    }
}

impl<E: Environment> Shared<E> {
    /// Locks the local state. Callers that also read the replicated state MUST lock that first.
    pub fn local(&self) -> MutexGuard<'_, LocalState> {
        self.local.lock().expect("nothing panics while it holds the local state")
    }

    /// Locks the local state for cleanup, even if a panic poisoned it. No decision may be based on the result.
    pub(crate) fn local_for_cleanup(&self) -> MutexGuard<'_, LocalState> {
        self.local.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records a timeline event, after all events committed before it.
    ///
    /// Callers MUST NOT hold the lock of the replicated or the local state.
    pub(crate) fn note(&self, host: &HostId, token: Option<Token>, kind: TimelineKind) {
        self.follow_events();
        self.mark(host, token, kind);
    }

    /// Logs and counts each newly applied event once, and adds it to the timeline.
    pub(crate) fn follow_events(&self) {
        let mut followed = self.followed();
        let records = self.replica.read(|state| {
            let records: Vec<EventRecord> = state.events_from(*followed + 1).cloned().collect();
            records.iter().for_each(|record| self.event_counters().count(record, state));
            records
        });
        for record in records {
            *followed = record.sequence;
            let message = record.message();
            let EventRecord { at, event, .. } = record;
            self.replica.read(|state| {
                let mut local = self.local();
                local.forget(state, &event);
                local.hasten(state, &event);
            });
            // Only the leader measures detection time: a follower may apply the entry much later.
            if let Event::HostLost { host, .. } = &event
                && self.local().view.leading.is_some()
            {
                let silence = self.local().host_health(host, self.clock.now()).heartbeat_age;
                silence.into_iter().for_each(|silence| self.event_counters().phases.detect.add(silence));
            }
            match event.subject() {
                Some((host, Some(token))) => {
                    tracing::info!(target: EVENT_TARGET, at = at.0, %host, %token, "{message}")
                }
                Some((host, None)) => tracing::info!(target: EVENT_TARGET, at = at.0, %host, "{message}"),
                None => tracing::info!(target: EVENT_TARGET, at = at.0, "{message}"),
            }
            if let Some((host, token)) = event.subject() {
                self.mark(host, token, TimelineKind::Committed { at, event: event.clone() });
            }
        }
    }

    fn event_counters(&self) -> MutexGuard<'_, EventCounters> {
        self.event_counters.lock().expect("nothing panics while it holds the counters")
    }

    fn followed(&self) -> MutexGuard<'_, u64> {
        self.followed.lock().expect("nothing panics while it follows events")
    }

    fn mark(&self, host: &HostId, token: Option<Token>, kind: TimelineKind) {
        let (at, wall) = (self.clock.now(), self.clock.wall());
        self.timeline.note(NewTimelineEvent { at, wall, host: host.clone(), token, kind });
    }

    /// Queues an order for an agent. Returns false if the agent is not connected or its queue is full.
    pub(crate) fn order(&self, host: &HostId, order: Order) -> bool {
        let outbound = self.local().sessions.get(host).map(|session| session.outbound.clone());
        outbound.is_some_and(|outbound| outbound.try_send(OutboundMessage::Order(Box::new(order))).is_ok())
    }
}
