//! The monitor drivers of a simulated host, and the faults that they find.

use std::collections::BTreeMap;
use std::time::Duration;

use async_trait::async_trait;
use quorumfence_machine::{HostId, InstanceId, Pulse, Stamp, StateFileId};
use tokio::time::sleep;

use super::{GuestMode, Laboratory, ServiceMode};
use crate::order::{GuestProbe, HeartbeatDirectory, StateReader, StateReading, UnitControl, UnitStatus};

/// The one unit of a simulated host.
pub const SERVICE: &str = "compute.service";

/// How often a hung mount retries.
pub(super) const MOUNT_RETRY: Duration = Duration::from_millis(500);

/// The guest agents, the service manager and the shared directory of one simulated host.
#[derive(Debug)]
pub struct LaboratoryMonitors {
    laboratory: Laboratory,
    host: HostId,
}

impl Laboratory {
    /// Returns the monitor drivers of a host.
    pub fn monitors(&self, host: &HostId) -> LaboratoryMonitors {
        LaboratoryMonitors { laboratory: self.clone(), host: host.clone() }
    }

    /// Kills the process of an instance wherever it runs.
    pub fn crash_instance(&self, instance: InstanceId) {
        self.world().crash(instance);
    }

    /// Sets how a running instance behaves.
    pub fn set_guest(&self, instance: InstanceId, mode: GuestMode) {
        self.world().set_guest(instance, mode);
    }

    /// Sets how a host's service behaves in this boot.
    pub fn set_service(&self, host: &HostId, mode: ServiceMode) {
        self.world().set_service(host, mode);
    }

    /// Sets whether a host's mount of the shared directory hangs in this boot.
    pub fn set_mount(&self, host: &HostId, hangs: bool) {
        self.world().set_mount(host, hangs);
    }
}

#[async_trait]
impl GuestProbe for LaboratoryMonitors {
    async fn pulse(&self, instance: InstanceId) -> Pulse {
        self.laboratory.world().pulse(&self.host, instance)
    }

    async fn has_written(&self, instance: InstanceId) -> bool {
        self.laboratory.world().pulse(&self.host, instance) == Pulse::Answers
    }

    /// A working guest writes all the time.
    async fn completed_writes(&self, instance: InstanceId) -> Option<u64> {
        let is_stalled = self.laboratory.world().is_stalled(&self.host, instance);
        Some(if is_stalled { 0 } else { self.laboratory.now().0 })
    }
}

#[async_trait]
impl StateReader for LaboratoryMonitors {
    async fn stamps(&self, files: Vec<StateFileId>) -> Result<Vec<Option<u64>>, String> {
        let world = self.laboratory.world();
        Ok(files.into_iter().map(|(instance, _)| world.state_stamp(&self.host, instance)).collect())
    }

    async fn read(&self, (instance, _): StateFileId) -> Result<Option<StateReading>, String> {
        Ok(self.laboratory.world().read_state(&self.host, instance))
    }
}

#[async_trait]
impl UnitControl for LaboratoryMonitors {
    async fn status(&self, unit: &str) -> Result<UnitStatus, String> {
        Ok(if unit == SERVICE { self.laboratory.world().service(&self.host) } else { UnitStatus::Missing })
    }

    async fn restart(&self, _unit: &str) -> Result<(), String> {
        self.laboratory.world().restart_service(&self.host);
        Ok(())
    }
}

#[async_trait]
impl HeartbeatDirectory for LaboratoryMonitors {
    fn path(&self) -> &str {
        "/shared"
    }

    async fn exchange(&self, own: Stamp, peers: Vec<HostId>) -> Result<BTreeMap<HostId, Stamp>, String> {
        loop {
            let stamps = self.laboratory.world().exchange(&self.host, own, &peers);
            match stamps {
                Some(stamps) => return Ok(stamps),
                None => sleep(MOUNT_RETRY).await,
            }
        }
    }
}
