//! Monitors: watch this host's guests, services and storage, and put what they find into the agent's report.
//!
//! They only report. Every restart comes back from the log, as a request or in the custody.

pub(super) mod guests;
mod services;
pub(super) mod storage;

use std::collections::BTreeMap;
use std::sync::{Arc, MutexGuard};

use futures_util::FutureExt;
use futures_util::future::join_all;
use quorumfence_drivers::order::{GuestProbe, HeartbeatDirectory, UnitControl, UnitGroup};
use quorumfence_machine::{AgentReport, Millis, MonitorReport, UnitFault};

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
    guests: guests::Findings,
    storage: storage::Findings,
    units: BTreeMap<String, UnitFault>,
    unit_errors: Vec<String>,
}

impl Monitors {
    pub(super) fn has_work(&self) -> bool {
        self.guests.is_some() || self.services.is_some() || !self.directories.is_empty()
    }
}

/// Runs the monitors until the agent stops.
pub(super) async fn run<E: AgentEnvironment>(shared: Arc<Shared<E>>) {
    let (stop, Monitors { guests, services, directories, .. }) = (shared.stop.clone(), &shared.monitors);
    let mut loops = Vec::from_iter(directories.iter().map(|directory| storage::run(&shared, &**directory).boxed()));
    loops.extend(guests.iter().map(|checks| guests::run(&shared, checks).boxed()));
    loops.extend(services.iter().map(|(control, groups)| services::run(&shared, &**control, groups).boxed()));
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

    pub(super) fn monitor_report(&self) -> MonitorReport {
        let found = self.findings();
        let errors = self.monitors.errors.iter().chain(&found.unit_errors).chain(found.storage.errors.values());
        MonitorReport {
            guests: found.guests.faults.clone(),
            units: found.units.clone(),
            directories: found.storage.directories.clone(),
            errors: errors.cloned().collect(),
        }
    }

    /// Updates services and storage in the last report. A new inventory would wait for libvirt, which may be what has
    /// failed.
    fn amend_report(&self) {
        self.report.send_if_modified(|last| {
            let Some(report) = last else { return false };
            let Some(details) = report.details.as_ref() else { return false };
            let monitors = MonitorReport { guests: details.monitors.guests.clone(), ..self.monitor_report() };
            if monitors == details.monitors {
                return false;
            }
            // The later time keeps a delayed copy of the earlier report from replacing this one in the log.
            let mut amended = AgentReport { listed: report.listed + Millis(1), ..AgentReport::clone(report) };
            amended.details.iter_mut().for_each(|details| Arc::make_mut(details).monitors = monitors.clone());
            *report = Arc::new(amended);
            true
        });
    }
}
