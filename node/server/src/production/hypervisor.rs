//! The hypervisor of an agent's host: libvirt, or the laboratory's where the configuration says so.

use std::sync::Arc;
use std::time::Duration;

use quorumfence_drivers::hypervisor::libvirt::Libvirt;
use quorumfence_drivers::lab::remote::RemoteHypervisor;
use quorumfence_drivers::order::{Domain, GuestControl, Hypervisor, Operation, StartOrder};
use quorumfence_machine::definitions::DefinitionReport;
use quorumfence_machine::{BootId, DiskList, GuardTable, HostDetails, InstanceId, InstanceState, Outcome};

/// The hypervisor that a configuration names.
#[derive(Debug)]
pub enum HostHypervisor {
    /// A real one.
    Libvirt(Libvirt),
    /// The laboratory's, behind a socket. It cannot be made without a laboratory.
    Laboratory(RemoteHypervisor),
}

impl Hypervisor for HostHypervisor {
    async fn inventory(&self, deadline: Duration) -> Outcome<Vec<Domain>> {
        match self {
            Self::Libvirt(libvirt) => libvirt.inventory(deadline).await,
            Self::Laboratory(laboratory) => laboratory.inventory(deadline).await,
        }
    }

    async fn start(&self, order: StartOrder, deadline: Duration) -> Outcome<InstanceState> {
        match self {
            Self::Libvirt(libvirt) => libvirt.start(order, deadline).await,
            Self::Laboratory(laboratory) => laboratory.start(order, deadline).await,
        }
    }

    async fn stop(&self, instance: InstanceId, deadline: Duration) -> Outcome<InstanceState> {
        match self {
            Self::Libvirt(libvirt) => libvirt.stop(instance, deadline).await,
            Self::Laboratory(laboratory) => laboratory.stop(instance, deadline).await,
        }
    }

    async fn changed(&self) {
        match self {
            Self::Libvirt(libvirt) => libvirt.changed().await,
            Self::Laboratory(laboratory) => laboratory.changed().await,
        }
    }

    fn autostarts(&self) -> u32 {
        match self {
            Self::Libvirt(libvirt) => libvirt.autostarts(),
            Self::Laboratory(laboratory) => laboratory.autostarts(),
        }
    }
}

impl GuestControl for HostHypervisor {
    fn host_details(&self) -> HostDetails {
        match self {
            Self::Libvirt(libvirt) => {
                let mut details = libvirt.host_details();
                *details.watchdog = quorumfence_drivers::feeder::free_watchdog().unwrap_or_default();
                details
            }
            Self::Laboratory(laboratory) => laboratory.host_details(),
        }
    }

    async fn operate(&self, instance: InstanceId, operation: Operation, deadline: Duration) -> Outcome<()> {
        match self {
            Self::Libvirt(libvirt) => libvirt.operate(instance, operation, deadline).await,
            Self::Laboratory(laboratory) => laboratory.operate(instance, operation, deadline).await,
        }
    }

    fn failure(&self, instance: InstanceId) -> Option<String> {
        match self {
            Self::Libvirt(libvirt) => libvirt.failure(instance),
            Self::Laboratory(laboratory) => laboratory.failure(instance),
        }
    }

    fn guard_table(&self) -> GuardTable {
        match self {
            Self::Libvirt(libvirt) => libvirt.guard_table(),
            Self::Laboratory(laboratory) => laboratory.guard_table(),
        }
    }

    async fn store_admission(&self, boot: BootId) -> bool {
        match self {
            Self::Libvirt(libvirt) => libvirt.store_admission(boot).await,
            Self::Laboratory(laboratory) => laboratory.store_admission(boot).await,
        }
    }

    fn disk_list_digest(&self) -> Option<u64> {
        match self {
            Self::Libvirt(libvirt) => libvirt.disk_list_digest(),
            Self::Laboratory(laboratory) => laboratory.disk_list_digest(),
        }
    }

    async fn store_disk_list(&self, list: Arc<DiskList>) {
        match self {
            Self::Libvirt(libvirt) => libvirt.store_disk_list(list).await,
            Self::Laboratory(laboratory) => laboratory.store_disk_list(list).await,
        }
    }

    fn definitions(&self) -> Option<DefinitionReport> {
        match self {
            Self::Libvirt(libvirt) => libvirt.definitions(),
            Self::Laboratory(laboratory) => laboratory.definitions(),
        }
    }

    fn hung_processes(&self) -> std::collections::BTreeSet<InstanceId> {
        match self {
            Self::Libvirt(libvirt) => libvirt.hung_processes(),
            Self::Laboratory(laboratory) => laboratory.hung_processes(),
        }
    }

    async fn store_guard_table(&self, table: GuardTable) -> bool {
        match self {
            Self::Libvirt(libvirt) => libvirt.store_guard_table(table).await,
            Self::Laboratory(laboratory) => laboratory.store_guard_table(table).await,
        }
    }
}
