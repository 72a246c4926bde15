//! A simulated hypervisor.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use quorumfence_machine::definitions::DefinitionReport;
use quorumfence_machine::{
    Added, BootId, DiskList, Doubt, FailureSigns, GuardTable, HostDetails, HostId, InstanceId, InstanceState, Millis,
    MonitorReport, Outcome, Refusal, StartChecks,
};
use tokio::time::{sleep, timeout};

use super::partial::{BRIDGE, add_record_facts};
use super::{Defect, HypervisorMode, Laboratory, millis};
use crate::hypervisor::describe::describe;
use crate::hypervisor::needs::HostView;
use crate::order::{Domain, GuestControl, Hypervisor, MigrationPlan, Operation, StartOrder};

/// How long the copy of a guest's memory takes.
const MIGRATION_TIME: Duration = Duration::from_secs(2);

/// The hypervisor of one simulated host.
#[derive(Debug, Clone)]
pub struct LaboratoryHypervisor {
    laboratory: Laboratory,
    host: HostId,
    /// The last reported change, so that none between two calls of `changed` is missed.
    last_reported: Arc<AtomicU64>,
}

impl LaboratoryHypervisor {
    pub(super) fn new(laboratory: Laboratory, host: HostId) -> Self {
        Self { laboratory, host, last_reported: Arc::default() }
    }
}

impl Hypervisor for LaboratoryHypervisor {
    async fn inventory(&self, deadline: Duration) -> Outcome<Vec<Domain>> {
        let mut domains = match self.mode() {
            None | Some(HypervisorMode::Hangs) => return self.silence(deadline).await,
            Some(
                HypervisorMode::Works
                | HypervisorMode::Fails
                | HypervisorMode::LosesAnswer
                | HypervisorMode::Late(_)
                | HypervisorMode::RefusesLate(_),
            ) => self.laboratory.world().listed(&self.host),
            Some(HypervisorMode::Stale) => self.laboratory.world().listed_then(&self.host),
        };
        if self.laboratory.world().hardware(&self.host).checks_starts {
            domains.iter_mut().for_each(add_record_facts);
        }
        Outcome::Observed(domains)
    }

    async fn start(&self, order: StartOrder, deadline: Duration) -> Outcome<InstanceState> {
        let (instance, token) = (order.instance, order.token);
        let Some(domain) = domain(instance, &order.definition) else { return Outcome::Refused(Refusal::Hypervisor) };
        if self.laboratory.world().is_coming(instance, &self.host) {
            return Outcome::Unknown(Doubt::Ambiguous);
        }
        let latency = self.laboratory.latency.start;
        // An earlier attempt that is still under way cannot be called back.
        let is_vetoed = order.plan.veto().is_some() && !self.laboratory.world().is_being_started(instance, &self.host);
        let (after, is_answered) = match self.mode() {
            None | Some(HypervisorMode::Hangs) => return self.silence(deadline).await,
            Some(HypervisorMode::Fails) if self.runs(instance) => return Outcome::Observed(InstanceState::Running),
            Some(_) if (is_vetoed || self.defect().is_some()) && !self.runs(instance) => {
                return Outcome::Refused(Refusal::Hypervisor);
            }
            // As libvirt says that a domain is being started already.
            Some(HypervisorMode::Fails) if self.laboratory.world().is_being_started(instance, &self.host) => {
                return Outcome::Unknown(Doubt::Ambiguous);
            }
            Some(HypervisorMode::Fails) => return Outcome::Refused(Refusal::Hypervisor),
            Some(HypervisorMode::RefusesLate(after)) => return self.refuse_late(domain, after, deadline).await,
            Some(HypervisorMode::Works | HypervisorMode::Stale) => (latency, true),
            Some(HypervisorMode::LosesAnswer) => (latency, false),
            Some(HypervisorMode::Late(after)) => (after, true),
        };
        if deadline.is_zero()
            || !self.laboratory.world().order_start(&self.host, domain, order.plan, token, millis(after))
        {
            return self.silence(deadline).await;
        }
        let is_in_time = timeout(deadline, sleep(after)).await.is_ok();
        match (is_in_time, self.runs(instance) && is_answered) {
            (true, true) => Outcome::Observed(InstanceState::Running),
            (true, false) => self.silence(deadline.saturating_sub(after)).await,
            (false, _) => Outcome::Unknown(Doubt::Timeout),
        }
    }

    async fn stop(&self, instance: InstanceId, deadline: Duration) -> Outcome<InstanceState> {
        let after = match self.mode() {
            None | Some(HypervisorMode::Hangs) => return self.silence(deadline).await,
            Some(HypervisorMode::Fails) if self.runs(instance) => return Outcome::Unknown(Doubt::Internal),
            Some(HypervisorMode::Fails) => return Outcome::Observed(InstanceState::Stopped),
            Some(HypervisorMode::LosesAnswer) => {
                self.laboratory.world().stop_copy(&self.host, instance);
                return self.silence(deadline).await;
            }
            Some(HypervisorMode::Works | HypervisorMode::RefusesLate(_) | HypervisorMode::Stale) => Duration::ZERO,
            Some(HypervisorMode::Late(after)) => after,
        };
        if after.is_zero() {
            self.laboratory.world().stop_copy(&self.host, instance);
            return Outcome::Observed(InstanceState::Stopped);
        }
        self.laboratory.world().order_stop(&self.host, instance, millis(after));
        if timeout(deadline, sleep(after)).await.is_err() {
            return Outcome::Unknown(Doubt::Timeout);
        }
        if self.runs(instance) {
            self.silence(deadline.saturating_sub(after)).await
        } else {
            Outcome::Observed(InstanceState::Stopped)
        }
    }

    async fn changed(&self) {
        let changes = self.laboratory.world().changes(&self.host);
        let last_reported = self.last_reported.load(Ordering::SeqCst);
        let newest = match changes {
            Some(mut changes) => changes.wait_for(|newest| *newest != last_reported).await.map(|newest| *newest).ok(),
            None => None,
        };
        match newest {
            Some(newest) => self.last_reported.store(newest, Ordering::SeqCst),
            None => std::future::pending::<()>().await,
        }
    }
}

impl LaboratoryHypervisor {
    /// Returns how it behaves; `None` on a host without power.
    fn mode(&self) -> Option<HypervisorMode> {
        let world = self.laboratory.world();
        world.is_on(&self.host).then(|| world.hypervisor_mode(&self.host))
    }

    /// Tries to start an instance, and fails after so long.
    async fn refuse_late(&self, domain: Domain, after: Duration, deadline: Duration) -> Outcome<InstanceState> {
        let instance = domain.instance;
        if self.runs(instance) {
            return Outcome::Observed(InstanceState::Running);
        }
        // As libvirt says that a domain is being started already.
        if self.laboratory.world().is_being_started(instance, &self.host) {
            return Outcome::Unknown(Doubt::Ambiguous);
        }
        if !self.laboratory.world().order_failing_start(&self.host, domain, millis(after)) {
            return self.silence(deadline).await;
        }
        match timeout(deadline, sleep(after)).await {
            Ok(()) => Outcome::Refused(Refusal::Hypervisor),
            Err(_) => Outcome::Unknown(Doubt::Timeout),
        }
    }

    /// Migrates a guest live. A copy that an earlier, abandoned try has left is given up first.
    async fn migrate(&self, instance: InstanceId, to: &HostId) -> Outcome<()> {
        let is_watched = self.runs(instance);
        if is_watched {
            self.laboratory.abandon_move(instance);
            self.laboratory.begin_move(instance, to);
            sleep(MIGRATION_TIME).await;
            self.laboratory.finish_move(instance);
        } else {
            // Like libvirt's driver, it cannot tell where a guest has gone, and waits for the target's report.
            sleep(MigrationPlan::REPORT_TIME).await;
        }
        if !self.laboratory.runs_on(instance).contains(to) {
            self.laboratory.abandon_move(instance);
        } else if is_watched {
            return Outcome::Observed(());
        }
        Outcome::Refused(Refusal::Hypervisor)
    }

    fn defect(&self) -> Option<Defect> {
        self.laboratory.defect(&self.host)
    }

    fn runs(&self, instance: InstanceId) -> bool {
        self.laboratory.runs_on(instance).contains(&self.host)
    }

    async fn silence<T>(&self, deadline: Duration) -> Outcome<T> {
        sleep(deadline).await;
        Outcome::Unknown(Doubt::Timeout)
    }
}

/// Returns the domain that an order means; `None` when its definition is none, or that of another instance.
fn domain(instance: InstanceId, definition: &str) -> Option<Domain> {
    let mut domain = describe(definition, None, &HostView::default()).ok()?;
    (domain.state, domain.details.transient) = (InstanceState::Running, true);
    (domain.instance == instance).then_some(domain)
}

impl GuestControl for LaboratoryHypervisor {
    fn host_details(&self) -> HostDetails {
        let mut world = self.laboratory.world();
        let monitors = MonitorReport { guests: world.paused(&self.host), ..MonitorReport::default() };
        let mut signs = FailureSigns::default();
        if world.hardware(&self.host).has_lost_uplink {
            signs.lost_uplinks.insert(BRIDGE.into());
        }
        // Run 0 would mean that the agent cannot tell.
        let libvirt_run = 1 + world.hardware(&self.host).libvirt_restarts;
        HostDetails {
            failure_signs: Added(signs),
            start_checks: Added(Some(StartChecks { libvirt_run, ..StartChecks::default() })),
            guard_missing: world.lacks_guard(&self.host),
            monitors,
            restores_state: Added(true),
            ..HostDetails::default()
        }
    }

    fn definitions(&self) -> Option<DefinitionReport> {
        let leaving = self.laboratory.world().leaving(&self.host).into_iter().map(|id| (id, Millis::ZERO));
        let leaving = Added(BTreeMap::from_iter(leaving));
        (!leaving.is_empty()).then(|| DefinitionReport { leaving, ..DefinitionReport::default() })
    }

    async fn operate(&self, instance: InstanceId, operation: Operation, deadline: Duration) -> Outcome<()> {
        let Some(mode) = self.mode().filter(|mode| *mode != HypervisorMode::Hangs) else {
            return self.silence(deadline).await;
        };
        // Simulated guests have no snapshot records.
        let operation = if let Operation::WithSnapshots(operation) = operation { *operation } else { operation };
        if let Operation::Migrate(plan) = &operation {
            return self.migrate(instance, &plan.migration.to).await;
        }
        if let Some(defect) = self.defect()
            && !self.runs(instance)
            && matches!(operation, Operation::Start { .. } | Operation::Define { .. })
        {
            // The agent checks a guest's storage before libvirt hears of the start.
            if defect != Defect::NoMount && matches!(operation, Operation::Start { .. }) {
                self.laboratory.world().fail_start(&self.host, instance);
            }
            return Outcome::Refused(Refusal::Hypervisor);
        }
        let (mut world, host) = (self.laboratory.world(), &self.host);
        let is_stuck = world.is_stuck(host, instance);
        match operation {
            // Simulated migrations have no post-copy phase.
            Operation::Ping | Operation::DestroyIncomplete => {}
            Operation::Start { plan, .. } if plan.veto().is_some() && !world.runs_on(instance).contains(host) => {
                return Outcome::Refused(Refusal::Hypervisor);
            }
            Operation::Start { definition, plan } => {
                let fails = matches!(mode, HypervisorMode::Fails | HypervisorMode::RefusesLate(_));
                let Some(domain) = domain(instance, &definition).filter(|_| !fails) else {
                    return Outcome::Refused(Refusal::Hypervisor);
                };
                world.start_planned(host, domain, &plan, None);
            }
            Operation::Release if world.can_release(host, instance) => {}
            Operation::Release => return Outcome::Refused(Refusal::Hypervisor),
            Operation::Define { definition, plan } => {
                let domain = domain(instance, &definition);
                if domain.and_then(|domain| world.define_planned(host, domain, &plan)).is_none() {
                    return Outcome::Refused(Refusal::Hypervisor);
                }
            }
            Operation::Shutdown => world.stop(host, instance),
            Operation::Destroy if is_stuck => return Outcome::Unknown(Doubt::Timeout),
            Operation::Destroy => world.destroy(host, instance),
            Operation::Tag(change) => world.tag(host, instance, &change),
            Operation::TakeAutostart => world.move_autostart(host, instance, true),
            Operation::ReturnAutostart => world.move_autostart(host, instance, false),
            // Simulated guests have no files that a migration could overwrite.
            Operation::PrepareMigration(_) | Operation::Migrate(_) => {}
            Operation::SetAside | Operation::WithSnapshots(_) => return Outcome::Refused(Refusal::Unsupported),
        }
        Outcome::Observed(())
    }

    fn failure(&self, _instance: InstanceId) -> Option<String> {
        if let Some(defect) = self.defect() {
            return Some(defect.reason().into());
        }
        (self.mode() == Some(HypervisorMode::Fails)).then(|| "the simulated hypervisor is set to fail".into())
    }

    fn guard_table(&self) -> GuardTable {
        self.laboratory.world().guard_table(&self.host)
    }

    fn disk_list_digest(&self) -> Option<u64> {
        self.laboratory.world().disk_list_digest(&self.host)
    }

    async fn store_disk_list(&self, list: Arc<DiskList>) {
        if self.defect() != Some(Defect::FullDisk) {
            self.laboratory.world().store_disk_list(&self.host, list);
        }
    }

    async fn store_admission(&self, boot: BootId) -> bool {
        if self.defect() == Some(Defect::FullDisk) {
            return false;
        }
        self.laboratory.world().store_admission(&self.host, boot);
        true
    }

    async fn store_guard_table(&self, table: GuardTable) -> bool {
        if self.defect() == Some(Defect::FullDisk) {
            return false;
        }
        self.laboratory.world().store_guard_table(&self.host, table);
        true
    }
}
