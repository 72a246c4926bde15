//! Carries out the agent's operations on guests, and keeps the files of the start guard.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use quorumfence_machine::definitions::DefinitionReport;
use quorumfence_machine::{
    BootId, DiskList, Doubt, GuardTable, HostDetails, InstanceId, InstanceState, Location, Outcome, Refusal,
};

use super::session::Session;
use super::{Failure, Libvirt, aside, incoming, lock, operations, snapshots, state};
use crate::hypervisor::guard::GuardFiles;
use crate::hypervisor::record::Record;
use crate::order::{GuestControl, MigrationPlan, Operation};

/// How long the log read that authorizes a requested start stays valid.
const REQUEST_LIFE: Duration = Duration::from_secs(5);

/// What a thread does with libvirt.
type Order = Box<dyn FnOnce(&Session, InstanceId) -> Result<(), Failure> + Send>;

impl Libvirt {
    /// Returns the target's check before a live migration; `None` if its storage has failed that already.
    async fn prepare_migration(&self, instance: InstanceId, plan: Box<MigrationPlan>) -> Option<Order> {
        if let Err(objection) = self.stores.verify(&plan.stores).await {
            self.failure_recorder(instance)(&Failure::Refused(format!("{} {objection}", plan.migration.to)));
            return None;
        }
        match Record::read(&plan.definition).persistent {
            Some(persistent) => lock(&self.seen).arriving.insert(instance, persistent),
            None => lock(&self.seen).arriving.remove(&instance),
        };
        let files = self.files.clone();
        Some(Box::new(move |session, instance| incoming::prepare(session.connect(), instance, &plan, files.as_ref())))
    }

    fn release(&self, with_snapshots: bool) -> Order {
        let files = self.files.clone().filter(|_| with_snapshots);
        Box::new(move |session, instance| {
            operations::release(session, instance)?;
            match files.zip(state::find(session.connect(), instance)?) {
                Some((files, guest)) => snapshots::pack(&guest, instance, &files),
                None => Ok(()),
            }
        })
    }

    /// Returns the order to stop a guest. One that has crashed is listed as stopped from then on.
    fn stop_with(&self, stop: fn(&Session, InstanceId) -> Result<(), Failure>) -> Order {
        let seen = Arc::clone(&self.seen);
        Box::new(move |session, instance| {
            // A guest that has panicked may still have a process, and then it is not stopped.
            if operations::running(session.connect(), instance)?.is_none() {
                lock(&seen).dismissed_crashes.insert(instance);
            }
            stop(session, instance)
        })
    }

    /// Writes one of the start guard's files off the agent's threads, and returns whether it did.
    async fn store(&self, what: &str, write: impl Fn(&GuardFiles) -> std::io::Result<()> + Send + 'static) -> bool {
        let files = self.files.clone();
        let written = tokio::task::spawn_blocking(move || files.iter().try_for_each(write));
        let Err(error) = written.await.unwrap_or_else(|error| Err(error.into())) else { return true };
        tracing::error!(%error, "the start guard's {what} cannot be written; check the disk of the agent's directory");
        false
    }
}

impl GuestControl for Libvirt {
    fn host_details(&self) -> HostDetails {
        lock(&self.seen).host.clone()
    }

    async fn operate(&self, instance: InstanceId, operation: Operation, deadline: Duration) -> Outcome<()> {
        let with_snapshots = matches!(operation, Operation::WithSnapshots(_));
        let operation = if let Operation::WithSnapshots(inner) = operation { *inner } else { operation };
        let takes_autostart = operation == Operation::TakeAutostart;
        if matches!(operation, Operation::Shutdown | Operation::Destroy) {
            self.event_state.forget_crash(instance);
        }
        let order: Order = match operation {
            Operation::Start { definition, plan } => {
                let started =
                    self.start_guest(self.start_of(instance, &definition, plan), None, deadline, REQUEST_LIFE).await;
                let has_crashed = started == Outcome::Observed(InstanceState::Crashed);
                return if has_crashed { Outcome::Refused(Refusal::Hypervisor) } else { started.map(drop) };
            }
            Operation::Migrate(plan) => return self.migrate(instance, *plan, with_snapshots, deadline).await,
            Operation::PrepareMigration(plan) => match self.prepare_migration(instance, plan).await {
                Some(order) => order,
                None => return Outcome::Refused(Refusal::Hypervisor),
            },
            Operation::Define { definition, plan } => {
                if let Err(objection) = self.stores.verify(&plan.conditions.stores).await {
                    self.failure_recorder(instance)(&Failure::Refused(format!("the target {objection}")));
                    return Outcome::Refused(Refusal::Hypervisor);
                }
                let start = self.start_of(instance, &definition, plan);
                Box::new(move |session, _| start.define_only(session))
            }
            Operation::DestroyIncomplete => Box::new(operations::destroy_incomplete),
            // A start that libvirt has not answered has passed the start guard, and may still take effect.
            Operation::Release if self.starting.resumes(instance).is_some() => return Outcome::Unknown(Doubt::Busy),
            Operation::Release => self.release(with_snapshots),
            Operation::SetAside => {
                let (files, again) = (self.files.clone(), Arc::clone(&self.defined_again));
                Box::new(move |session, instance| {
                    files.iter().try_for_each(|files| aside::set_aside(session, instance, files, &again))
                })
            }
            Operation::WithSnapshots(_) => return Outcome::Refused(Refusal::Unsupported),
            Operation::Ping => Box::new(|session, instance| state::find(session.connect(), instance).map(drop)),
            Operation::Shutdown => self.stop_with(operations::shutdown),
            Operation::Destroy => self.stop_with(|session, instance| operations::destroy(session, instance).map(drop)),
            Operation::Tag(change) => {
                let tags = self.tags.clone();
                Box::new(move |session, instance| operations::tag(session, instance, &change, tags.as_deref()))
            }
            Operation::TakeAutostart => Box::new(operations::take_autostart),
            Operation::ReturnAutostart => {
                Box::new(|session, instance| operations::give_autostart(session, instance, true))
            }
        };
        let outcome = self.change(instance, deadline, deadline, move |session| order(session, instance)).await;
        if takes_autostart && outcome != Outcome::Observed(()) {
            lock(&self.seen).autostarts.insert(instance);
        }
        outcome
    }

    fn failure(&self, instance: InstanceId) -> Option<String> {
        lock(&self.seen).failures.get(&instance).cloned()
    }

    fn guard_table(&self) -> GuardTable {
        lock(&self.seen).table.clone()
    }

    async fn store_guard_table(&self, table: GuardTable) -> bool {
        let stored = table.clone();
        if !self.store("table", move |files| files.store_table(&stored)).await {
            return false;
        }
        let mut seen = lock(&self.seen);
        // Once a guest has arrived, its definition here may become a leftover like any other.
        seen.arriving.retain(|id, _| !table.guests.get(id).is_some_and(|known| known.location == Location::Here));
        seen.table = table;
        true
    }

    async fn store_admission(&self, boot: BootId) -> bool {
        self.store("note of this boot's admission", move |files| files.store_admission(boot)).await
    }

    fn disk_list_digest(&self) -> Option<u64> {
        self.files.as_ref().map(|_| lock(&self.seen).disk_list_digest)
    }

    async fn store_disk_list(&self, list: Arc<DiskList>) {
        let digest = list.digest;
        if self.store("list of disks", move |files| files.store_disk_list(&list)).await {
            lock(&self.seen).disk_list_digest = digest;
        }
    }

    fn definitions(&self) -> Option<DefinitionReport> {
        lock(&self.seen).definitions.clone()
    }

    fn hung_processes(&self) -> BTreeSet<InstanceId> {
        self.stalls.hung()
    }
}
