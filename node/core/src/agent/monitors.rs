//! Monitors: watch this host's guests, services and storage, and put what they find into the agent's report.
//!
//! They only report. Every restart comes back from the log, as a request or in the custody.

mod ceph_clients;
mod disk_watch;
mod feeder;
mod file_locks;
pub(super) mod guests;
mod locks;
mod services;
mod start_checks;
pub(super) mod state_copies;
pub(super) mod storage;
pub(super) mod stores;
mod writes;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, MutexGuard};

use futures_util::FutureExt;
use futures_util::future::join_all;
use quorumfence_drivers::order::{
    Domain, FeederLink, GuestProbe, HeartbeatDirectory, StartChecker, StateReader, StorageAccess, UnitControl,
    UnitGroup,
};
use quorumfence_machine::{
    Added, AgentReport, FailureSigns, HostDetails, InstanceId, Millis, MonitorReport, StartAnswer, StartChecks,
    StorageReport, UnitFault,
};

use super::Shared;
use crate::environment::AgentEnvironment;

/// What an agent monitors, beside the crashes that its inventory shows. The default is nothing.
#[derive(Debug, Default)]
pub struct Monitors {
    /// Checks of guests through their guest agents.
    pub guests: Option<GuestChecks>,
    /// The service manager, and the services to watch.
    pub services: Option<(Arc<dyn UnitControl>, Vec<UnitGroup>)>,
    /// The directories for storage heartbeats.
    pub directories: Vec<Arc<dyn HeartbeatDirectory>>,
    /// The stores of guests, and the storage heartbeats of the host's segment.
    pub storage: Option<Arc<dyn StorageAccess>>,
    /// The TPM state and UEFI variables of guests.
    pub state: Option<Arc<dyn StateReader>>,
    /// The feeder of the host's watchdog.
    pub feeder: Option<Arc<dyn FeederLink>>,
    /// Whether this host could start other hosts' guests.
    pub starts: Option<Arc<dyn StartChecker>>,
    /// The agent has died several times in a row, and says so until this time.
    pub crash_looping_until: Option<Millis>,
    /// What is wrong with the configuration of these.
    pub errors: Vec<String>,
}

/// How guests are checked.
#[derive(Debug)]
pub struct GuestChecks {
    /// The driver.
    pub probe: Arc<dyn GuestProbe>,
    /// Time between two checks of a guest.
    pub interval: Millis,
    /// Intervals without an answer and without I/O after which a guest hangs.
    pub threshold: u32,
    /// Also checks guests whose tag does not ask for it, such as Nova's.
    pub checks_all: bool,
}

/// What the monitors have found.
#[derive(Debug, Default)]
pub(super) struct Findings {
    ceph_clients: ceph_clients::Findings,
    disk_watch: disk_watch::Findings,
    /// Its own guests that write although the check of their storage fails.
    own_writers: BTreeSet<InstanceId>,
    feeder: feeder::Findings,
    guests: guests::Findings,
    start_answers: BTreeMap<InstanceId, StartAnswer>,
    state_copies: state_copies::Findings,
    storage: storage::Findings,
    stores: stores::Findings,
    units: BTreeMap<String, UnitFault>,
    unit_errors: Vec<String>,
    /// The test guests of recovery drills that have written.
    writing: BTreeSet<InstanceId>,
}

impl Monitors {
    pub(super) fn has_work(&self) -> bool {
        let watches_storage = !self.directories.is_empty() || self.storage.is_some();
        self.guests.is_some()
            || self.services.is_some()
            || self.state.is_some()
            || self.feeder.is_some()
            || self.starts.is_some()
            || watches_storage
    }
}

/// Gives an inventory to the monitors of stores and of Ceph's clients.
pub(super) async fn listed_storage<E: AgentEnvironment>(shared: &Shared<E>, domains: &[Domain]) {
    stores::listed(shared, domains).await;
    ceph_clients::listed(shared, domains).await;
}

/// Runs the monitors until the agent stops.
pub(super) async fn run<E: AgentEnvironment>(shared: Arc<Shared<E>>) {
    let (stop, Monitors { guests, services, directories, .. }) = (shared.stop.clone(), &shared.monitors);
    let mut loops = Vec::from_iter(directories.iter().map(|directory| storage::run(&shared, &**directory).boxed()));
    loops.extend(guests.iter().map(|checks| guests::run(&shared, checks).boxed()));
    loops.extend(guests.iter().map(|checks| guests::ask_awaited(&shared, checks).boxed()));
    loops.extend(guests.iter().map(|checks| writes::run(&shared, &*checks.probe).boxed()));
    loops.extend(guests.iter().map(|checks| disk_watch::watch_own_guests(&shared, &*checks.probe).boxed()));
    loops.extend(services.iter().map(|(control, groups)| services::run(&shared, &**control, groups).boxed()));
    loops.extend(shared.monitors.state.iter().map(|reader| state_copies::run(&shared, &**reader).boxed()));
    loops.extend(shared.monitors.feeder.iter().map(|link| feeder::run(&shared, &**link).boxed()));
    loops.extend(shared.monitors.starts.iter().map(|checker| start_checks::run(&shared, &**checker).boxed()));
    if let Some(access) = &shared.monitors.storage {
        loops.push(stores::run(&shared, &**access).boxed());
        loops.push(stores::stop_cut_off_guests(&shared).boxed());
        loops.push(ceph_clients::run(&shared, &**access).boxed());
        loops.push(locks::run(&shared, &**access).boxed());
        loops.push(file_locks::check_clients(&shared, &**access).boxed());
        loops.push(file_locks::release(&shared, &**access).boxed());
        loops.push(disk_watch::run(&shared, &**access).boxed());
        loops.push(storage::follow_segment(&shared, &**access).boxed());
        loops.extend(directories.iter().map(|directory| storage::watch_link(&shared, &**directory).boxed()));
        if shared.monitors.feeder.is_some() {
            loops.push(storage::watch_mailbox_link(&shared, &**access).boxed());
        }
    }
    tokio::select! {
        biased;
        () = stop.stopped() => {}
        _ = join_all(loops) => {}
    }
}

impl<E: AgentEnvironment> Shared<E> {
    /// Callers that also change the report MUST lock that first.
    fn findings(&self) -> MutexGuard<'_, Findings> {
        self.findings.lock().expect("nothing panics while it holds the findings")
    }

    /// Completes what the hypervisor has said about the host.
    pub(super) fn add_findings(&self, details: &mut HostDetails) {
        details.monitors = self.monitor_report();
        *details.feeder = self.feeder_report();
        *details.writing = self.findings().writing.clone();
        *details.start_checks = self.start_checks(details.start_checks.take());
        *details.storage = self.storage_report(details.storage.take());
        *details.failure_signs = self.failure_signs(&details.failure_signs);
    }

    fn monitor_report(&self) -> MonitorReport {
        let found = self.findings();
        let errors = self.monitors.errors.iter().chain(&found.unit_errors).chain(found.storage.errors.values());
        MonitorReport {
            guests: found.guests.faults.clone(),
            units: found.units.clone(),
            directories: found.storage.directories.clone(),
            errors: errors.chain(&found.stores.error).chain(&found.guests.errors).cloned().collect(),
        }
    }

    /// Completes what the hypervisor has said about storage; `None` if this agent checks none.
    fn storage_report(&self, of_hypervisor: Option<StorageReport>) -> Option<StorageReport> {
        self.monitors.storage.as_ref()?;
        let found = self.findings();
        Some(StorageReport {
            stores: found.stores.readings.clone(),
            ceph: Added(found.ceph_clients.report()),
            shared_links: found.storage.shared_links(),
            ..of_hypervisor.unwrap_or_default()
        })
    }

    /// Adds the watched guests to what the hypervisor has said about this one's uplinks.
    fn failure_signs(&self, of_hypervisor: &FailureSigns) -> FailureSigns {
        let found = self.findings();
        FailureSigns {
            lost_uplinks: of_hypervisor.lost_uplinks.clone(),
            active_guests: &found.disk_watch.active | &found.own_writers,
            still_guests: found.disk_watch.still.clone(),
        }
    }

    /// Adds the answers to what the hypervisor has said about starts; `None` if this agent gives none.
    fn start_checks(&self, of_hypervisor: Option<StartChecks>) -> Option<StartChecks> {
        self.monitors.starts.as_ref()?;
        Some(StartChecks { answers: self.findings().start_answers.clone(), ..of_hypervisor.unwrap_or_default() })
    }

    /// Updates what the monitors have found in the last report. A new inventory would wait for libvirt, which may
    /// be what has failed.
    fn amend_report(&self) {
        self.report.send_if_modified(|last| {
            let Some(report) = last else { return false };
            let Some(details) = report.details.as_ref() else { return false };
            let monitors = MonitorReport { guests: details.monitors.guests.clone(), ..self.monitor_report() };
            let storage = self.storage_report(details.storage.0.clone());
            let feeder = self.feeder_report();
            let starts = self.start_checks(details.start_checks.0.clone());
            let signs = self.failure_signs(&details.failure_signs);
            if monitors == details.monitors
                && storage == *details.storage
                && feeder == *details.feeder
                && starts == *details.start_checks
                && signs == *details.failure_signs
            {
                return false;
            }
            // The later time keeps a delayed copy of the earlier report from replacing this one in the log.
            let mut amended = AgentReport { listed: report.listed + Millis(1), ..AgentReport::clone(report) };
            if let Some(details) = amended.details.as_mut().map(Arc::make_mut) {
                details.monitors = monitors;
                *details.storage = storage;
                *details.feeder = feeder;
                *details.start_checks = starts;
                *details.failure_signs = signs;
            }
            *report = Arc::new(amended);
            true
        });
    }
}
