//! Hypervisor driver for the local libvirt.
//!
//! ```text
//!  agent ──order──▶ Libvirt::call ──▶ a thread of its own ──▶ Session (one connection) ──▶ libvirtd
//!             ▲                │ deadline: Unknown(Timeout), the session is discarded
//!             └── changed() ◀──┴── events (lifecycle, metadata, devices, block jobs, connection closed)
//! ```
//!
//! Every libvirt call blocks and none can be cancelled, so each order runs on its own thread, at most [`CALLS_MAX`] at
//! a time. A hung thread is abandoned with its connection and holds its slot until libvirt returns. A thread never
//! sends an order that was abandoned or has expired: see [`Session::before_deadline`].
//!
//! Definitions come out of libvirt with their passwords (`VIR_DOMAIN_XML_SECURE`); nothing here logs one.

use std::collections::{BTreeMap, BTreeSet};

use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use quorumfence_machine::definitions::DefinitionReport;
use quorumfence_machine::{
    BootId, Doubt, GuardTable, HostDetails, InstanceId, InstanceState, Outcome, StartChecks, StorageReport,
};
use tokio::sync::{Semaphore, oneshot};
use tokio::time::{Instant, timeout_at};

use super::describe::one_line;
use super::guard::GuardFiles;
use super::record::Record;
use crate::monitor::systemd::Systemd;
use crate::order::{Domain, Hypervisor, StartOrder, StartPlan};
use crate::single_flight::lock;
use crate::store::Stores;

mod arrival;
mod aside;
mod attempts;
mod chains;
mod checkpoints;
mod control;
mod events;
mod guest_agents;
mod host;
mod in_flight;
mod incoming;
mod inventory;
mod last_known;
mod leftovers;
mod libvirt_guests;
mod memory;
mod migration;
mod networks;
mod operations;
mod outgoing;
mod pools;
mod reader;
mod records;
mod remembered;
mod saved;
mod secrets;
mod session;
mod snapshots;
mod stalls;
mod stamp;
mod start;
mod start_check;
mod state;
mod tags;
mod transient;
mod upkeep;

use aside::DefinedAgain;
pub use aside::put_definition_back;
use attempts::Attempts;
use events::EventState;
pub use guest_agents::GuestAgents;
use host::HostReader;
use in_flight::StartInFlight;
pub use in_flight::Starts;
use memory::InventoryCache;
use pools::PoolLister;
use reader::GuestReader;
use records::RecordReader;
use saved::SavedGuests;
use secrets::Secrets;
use session::{Call, ConnectionManager, Session};
use stalls::StallDetector;
use stamp::DirectoryTimes;
use start::Start;
pub use start_check::TargetChecker;
use tags::TagMemory;
use transient::TransientGuests;
use upkeep::Upkeep;

/// Most libvirt calls at a time, hung ones included. Four hung calls mean that libvirt is gone: the fifth is `Busy`.
pub const CALLS_MAX: usize = 4;

/// Most reasons of failures that are remembered. The agent reads each as soon as its call has returned.
const FAILURES_MAX: usize = 1024;

/// The hypervisor of a libvirt connection URI.
#[derive(Debug)]
pub struct Libvirt {
    link: Arc<ConnectionManager>,
    slots: Arc<Semaphore>,
    /// Held by the one outgoing migration, which has a thread and a connection of its own.
    migrating: Arc<Semaphore>,
    starting: Starts,
    event_state: Arc<EventState>,
    memory: InventoryCache,
    host: Arc<HostReader>,
    /// `None` unless libvirt's driver is QEMU.
    records: Option<Arc<RecordReader>>,
    reader: Option<Arc<GuestReader>>,
    tags: Option<Arc<TagMemory>>,
    saved: Option<Arc<SavedGuests>>,
    transient: Option<Arc<TransientGuests>>,
    /// Held by a migration while libvirt lacks its guest's snapshot records.
    moving_records: Arc<Mutex<()>>,
    defined_again: Arc<DefinedAgain>,
    systemd: Box<Systemd>,
    pools: Box<PoolLister>,
    stalls: StallDetector,
    stores: Arc<Stores>,
    /// `None` where libvirt is not this machine's QEMU driver, or no agent owns the connection.
    files: Option<GuardFiles>,
    seen: Arc<Mutex<DriverState>>,
}

/// What the driver remembers between calls.
#[derive(Debug, Default)]
struct DriverState {
    host: HostDetails,
    /// From before the last inventory.
    stamp: DirectoryTimes,
    table: GuardTable,
    disk_list_digest: u64,
    definitions: Option<DefinitionReport>,
    attempts: Attempts,
    failures: BTreeMap<InstanceId, String>,
    /// The guests whose autostart could not be switched off.
    autostarts: BTreeSet<InstanceId>,
    /// The guests that an operator has stopped since they crashed. libvirt lists them as crashed until their next start.
    dismissed_crashes: BTreeSet<InstanceId>,
    /// The guests whose last live migration failed because its target could not start them.
    refused_migrations: BTreeSet<InstanceId>,
    /// The persistent definitions that the cluster's live migrations bring here, where they have pending edits.
    arriving: BTreeMap<InstanceId, String>,
}

impl Libvirt {
    /// Returns the hypervisor behind `uri`, such as `qemu:///system`. Connects with the first order.
    pub fn new(uri: &str) -> Self {
        Self::with_files(uri, None)
    }

    /// Returns the QEMU driver of this machine, together with its start guard.
    pub fn guarded(uri: &str, files: GuardFiles) -> Self {
        Self::with_files(uri, Some(files))
    }

    fn with_files(uri: &str, files: Option<GuardFiles>) -> Self {
        let event_state = Arc::<EventState>::default();
        let records = uri.starts_with("qemu").then(|| Arc::new(RecordReader::new(uri)));
        let tags = files.clone().map(|files| Arc::new(TagMemory::open(files)));
        let reader =
            records.clone().map(|records| GuestReader::new(uri, records, tags.clone(), Arc::clone(&event_state)));
        let seen = DriverState {
            table: files.as_ref().map(GuardFiles::table).unwrap_or_default(),
            disk_list_digest: files.as_ref().map_or(0, GuardFiles::disk_list_digest),
            ..DriverState::default()
        };
        // Calls about storage may hang, so they have a connection of their own.
        let storage_link = Arc::new(ConnectionManager::new(uri, Arc::default()));
        Self {
            link: Arc::new(ConnectionManager::new(uri, Arc::clone(&event_state))),
            slots: Arc::new(Semaphore::new(CALLS_MAX)),
            migrating: Arc::new(Semaphore::new(1)),
            starting: Starts::default(),
            stalls: StallDetector::new(uri, Arc::clone(&event_state)),
            event_state,
            memory: InventoryCache::default(),
            host: Arc::new(HostReader::new(uri)),
            records,
            reader: reader.map(Arc::new),
            tags,
            saved: files.clone().map(|files| Arc::new(SavedGuests::open(files))),
            transient: None,
            moving_records: Arc::default(),
            defined_again: Arc::default(),
            systemd: Box::default(),
            pools: Box::new(PoolLister::new(Arc::clone(&storage_link))),
            stores: Arc::new(Stores::new(Arc::new(Secrets::new(storage_link)))),
            files,
            seen: Arc::new(Mutex::new(seen)),
        }
    }

    /// Tells a guarded driver the host's boot, so that it can report the transient guests of the boot before.
    #[must_use]
    pub fn in_boot(self, boot: BootId) -> Self {
        Self { transient: self.files.clone().map(|files| Arc::new(TransientGuests::open(files, boot))), ..self }
    }

    /// Returns the starts that this driver has under way, which the start guard lets through.
    pub fn starts(&self) -> Starts {
        self.starting.clone()
    }

    /// Returns the driver of the stores that this libvirt's guests use.
    pub fn stores(&self) -> Arc<Stores> {
        Arc::clone(&self.stores)
    }

    /// Makes a call that changes a guest, and remembers why it failed.
    async fn change<T: Send + 'static>(
        &self,
        instance: InstanceId,
        deadline: Duration,
        send_within: Duration,
        order: impl FnOnce(&Session) -> Result<T, Failure> + Send + 'static,
    ) -> Outcome<T> {
        let remember = self.failure_recorder(instance);
        self.call(Call::Change, deadline, send_within, move |session| order(session).inspect_err(remember)).await
    }

    /// Forgets a guest's last failure, and returns a function that records the next.
    fn failure_recorder(&self, instance: InstanceId) -> impl FnOnce(&Failure) + Send + use<> {
        lock(&self.seen).failures.remove(&instance);
        lock(&self.seen).refused_migrations.remove(&instance);
        let seen = Arc::clone(&self.seen);
        move |failure: &Failure| {
            if matches!(failure, Failure::RefusedByTarget(_)) {
                lock(&seen).refused_migrations.insert(instance);
            }
            let failures = &mut lock(&seen).failures;
            if failures.len() >= FAILURES_MAX {
                failures.pop_first();
            }
            failures.insert(instance, one_line(&failure.to_string()));
        }
    }

    /// Returns the guests that have stopped because the host is shutting down. They count as running, so that they are
    /// started again after the boot. With its `auto_shutdown` settings, libvirt stops them before systemd stops the agent.
    async fn ending_with_host(&self, listed: &[Domain]) -> BTreeSet<InstanceId> {
        let stopped = &self.memory.no_longer_running(listed) - &self.event_state.migrated();
        if self.files.is_some() && !stopped.is_empty() && self.systemd.is_preparing_for_shutdown().await {
            stopped
        } else {
            BTreeSet::new()
        }
    }

    /// Returns what the driver itself knows about starts. The agent adds its answers.
    fn start_checks(&self, listed: &[Domain], subscription: u32) -> StartChecks {
        let refused = &mut lock(&self.seen).refused_migrations;
        refused.retain(|id| listed.iter().any(|domain| domain.instance == *id && domain.state.is_here()));
        let libvirt_run = StartChecks::run_number(stamp::libvirt_run(), subscription);
        StartChecks { libvirt_run, refused_migrations: refused.clone(), answers: BTreeMap::new() }
    }

    /// Adds to an inventory what libvirt has told earlier, and no longer lists.
    fn with_memory(&self, domains: Vec<Domain>, ending_with_host: &BTreeSet<InstanceId>) -> Vec<Domain> {
        let domains = self.memory.with_mounts_in_use(domains);
        // A domain passes from these to the crashed ones, so they are read first.
        let signalled = &self.event_state.signalled() | ending_with_host;
        let domains = self.memory.with_signalled(domains, &signalled);
        let domains = self.memory.with_crashed(domains, &self.event_state.crashed());
        self.memory.with_migrated(domains, &self.event_state.migrated())
    }

    fn start_of(&self, instance: InstanceId, definition: &str, plan: StartPlan) -> Start {
        lock(&self.seen).dismissed_crashes.remove(&instance);
        Start {
            instance,
            record: Record::read(definition),
            plan,
            files: self.files.clone(),
            obstacle: None,
            refreshes_pools: true,
            order: None,
        }
    }

    /// Runs `order` on its own thread and waits until the deadline. A change is sent within `send_within` or not at
    /// all.
    async fn call<T: Send + 'static>(
        &self,
        call: Call,
        deadline: Duration,
        send_within: Duration,
        order: impl FnOnce(&Session) -> Result<T, Failure> + Send + 'static,
    ) -> Outcome<T> {
        let now = Instant::now();
        let (until, send_until) = (now + deadline, now + deadline.min(send_within));
        let Ok(slot) = timeout_at(until, Arc::clone(&self.slots).acquire_owned()).await else {
            return Outcome::Unknown(Doubt::Busy);
        };
        let slot = slot.expect("the semaphore is never closed");
        let (tell, told) = oneshot::channel();
        let link = Arc::clone(&self.link);
        let started = thread::Builder::new().name("libvirt-call".into()).spawn(move || {
            let outcome = link.execute(call, send_until, order);
            drop(slot);
            if tell.send(outcome).is_err() {
                tracing::warn!(uri = link.uri(), "a libvirt call returned after its timeout");
            }
        });
        if let Err(error) = started {
            tracing::error!(uri = self.link.uri(), %error, "cannot start a thread for a libvirt call");
            return Outcome::Unknown(Doubt::Internal);
        }
        match timeout_at(until, told).await {
            Ok(Ok(outcome)) => outcome,
            Ok(Err(_)) => Outcome::Unknown(Doubt::Internal),
            Err(_) => {
                tracing::warn!(
                    uri = self.link.uri(),
                    "a libvirt call did not answer in time; its connection is dropped"
                );
                self.link.discard();
                Outcome::Unknown(Doubt::Timeout)
            }
        }
    }
}

/// Lists the guests whose crash was dismissed as stopped, and forgets those that are no longer crashed.
fn list_as_stopped(dismissed_crashes: &mut BTreeSet<InstanceId>, domains: &mut [Domain]) {
    let dismissed = std::mem::take(dismissed_crashes);
    for domain in domains.iter_mut().filter(|domain| domain.state == InstanceState::Crashed) {
        if dismissed.contains(&domain.instance) {
            domain.state = InstanceState::Stopped;
            dismissed_crashes.insert(domain.instance);
        }
    }
}

impl Hypervisor for Libvirt {
    async fn inventory(&self, deadline: Duration) -> Outcome<Vec<Domain>> {
        lock(&self.seen).stamp = DirectoryTimes::read();
        let began = Instant::now();
        let (pools, pools_error) = self.pools.list(deadline / 3).await;
        let deadline = deadline.saturating_sub(began.elapsed());
        let files = self.files.clone();
        let table = lock(&self.seen).table.clone();
        let host_reader = Arc::clone(&self.host);
        let (reader, moving_records) = (self.reader.clone(), Arc::clone(&self.moving_records));
        let arriving = lock(&self.seen).arriving.clone();
        let (saved, transient) = (self.saved.clone(), self.transient.clone());
        let list = move |session: &Session| {
            let mut host = host_reader.view(session, &pools, files.as_ref())?;
            host.details.monitors.errors.extend(pools_error);
            let (domains, definitions) = if let Some((files, saved)) = files.as_ref().zip(saved.as_deref()) {
                *host.details.restores_state = files.state_client().is_available();
                let upkeep = Upkeep {
                    session,
                    files,
                    table: &table,
                    saved,
                    transient: transient.as_deref(),
                    arriving: &arriving,
                    moving_records: &moving_records,
                };
                let (domains, definitions) = upkeep.list(&host, reader.as_deref())?;
                host.details.monitors.errors.extend(upkeep.save_notes());
                (domains, Some(definitions))
            } else {
                let readings = inventory::list(session.connect(), &host, reader.as_deref())?;
                (readings.into_iter().map(|reading| reading.domain).collect(), None)
            };
            host.details.monitors.guests = inventory::paused_by_faults(session.connect())?;
            let steady = stalls::steady(session.connect(), &domains)?;
            Ok((domains, host, session.subscription(), steady, definitions))
        };
        let mut listed = self.call(Call::Read, deadline, deadline, list).await;
        if let (Outcome::Observed((domains, host, subscription, ..)), Some(records)) = (&mut listed, &self.records) {
            host.details.failure_signs.lost_uplinks = records.complete(domains, host).await;
            *host.details.start_checks = Some(self.start_checks(domains, *subscription));
        }
        let ending_with_host = match &listed {
            Outcome::Observed((domains, ..)) => {
                self.event_state.catch_up(domains).await;
                self.ending_with_host(domains).await
            }
            Outcome::Refused(_) | Outcome::Unknown(_) => BTreeSet::new(),
        };
        listed.map(|(mut domains, view, _, steady, definitions)| {
            let mut host = view.details;
            self.stalls.mark(&mut domains, &steady, &mut host.monitors.guests);
            let mut seen = lock(&self.seen);
            seen.host = host;
            let stalled_servers = stalls::stalled_servers(&domains);
            *seen.host.storage = Some(StorageReport {
                io_errors: self.event_state.io_errors(),
                lock_waits: seen.attempts.lock_waits(),
                ..StorageReport::default()
            });
            seen.autostarts.retain(|id| {
                domains.iter().any(|domain| domain.instance == *id && domain.autostart && domain.ha_enabled)
            });
            list_as_stopped(&mut seen.dismissed_crashes, &mut domains);
            let domains = self.with_memory(domains, &ending_with_host);
            seen.definitions = definitions.map(|report| DefinitionReport { stalled_servers, ..report });
            domains
        })
    }

    async fn start(&self, order: StartOrder, deadline: Duration) -> Outcome<InstanceState> {
        let start = self.start_of(order.instance, &order.definition, order.plan);
        self.start_guest(start, Some(order.token), deadline, order.send_within).await
    }

    async fn stop(&self, instance: InstanceId, deadline: Duration) -> Outcome<InstanceState> {
        self.change(instance, deadline, deadline, move |session| operations::destroy(session, instance)).await
    }

    async fn changed(&self) {
        let files_changed = async {
            while DirectoryTimes::read() == lock(&self.seen).stamp {
                tokio::time::sleep(stamp::POLL).await;
            }
        };
        tokio::select! {
            biased;
            () = self.event_state.change.notified() => {}
            () = files_changed, if self.files.is_some() => {}
        }
    }

    fn autostarts(&self) -> u32 {
        u32::try_from(lock(&self.seen).autostarts.len()).unwrap_or(u32::MAX)
    }
}

/// Why an order was not carried out.
#[derive(Debug, thiserror::Error)]
enum Failure {
    /// An error from libvirt or its transport.
    #[error("{}", session::reason(.0.message()))]
    Libvirt(#[from] virt::error::Error),
    /// The order cannot be carried out, and libvirt was asked: the instance does not run.
    #[error("{0}")]
    Refused(String),
    /// A live migration has failed because its target cannot start the guest, which runs on.
    #[error("{0}")]
    RefusedByTarget(String),
    /// The instance is not in the state that the order asked for.
    #[error("the instance is in another state than ordered")]
    Ambiguous,
    /// The deadline passed before the order was sent.
    #[error("the deadline passed before the order was sent")]
    Late,
}

impl From<super::definition::Error> for Failure {
    fn from(error: super::definition::Error) -> Self {
        Self::Refused(error.to_string())
    }
}
