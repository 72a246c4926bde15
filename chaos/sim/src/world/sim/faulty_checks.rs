//! A wrapper of an agent's monitor drivers, which makes their checks fail, time out or answer nonsense.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use async_trait::async_trait;
use quorumfence_drivers::order::{
    ClientCheck, GuestProbe, HeartbeatDirectory, ImageClient, StateReader, StateReading, StorageAccess, UnitControl,
    UnitStatus,
};
use quorumfence_machine::file_locks::FileClient;
use quorumfence_machine::{
    BootId, HeartbeatStore, HostId, InstanceId, NetworkDisk, Pulse, Stamp, StateFileId, Store, StoreReading,
    StoreStatus,
};

/// The real drivers give up after about this long.
const TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, Clone, Copy)]
pub(super) enum CheckFault {
    Fail,
    TimeOut,
    Babble,
}

/// The fault of each host's checks. Clones are the same.
#[derive(Debug, Clone, Default)]
pub(super) struct CheckFaults(Arc<Mutex<BTreeMap<HostId, CheckFault>>>);

impl CheckFaults {
    pub(super) fn set(&self, host: &HostId, fault: CheckFault) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).insert(host.clone(), fault);
    }

    pub(super) fn heal(&self) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clear();
    }

    pub(super) fn around<D>(&self, host: &HostId, driver: D) -> Faulty<D> {
        Faulty { faults: self.clone(), host: host.clone(), driver }
    }
}

#[derive(Debug)]
pub(super) struct Faulty<D> {
    faults: CheckFaults,
    host: HostId,
    driver: D,
}

impl<D> Faulty<D> {
    async fn answer<T>(&self, truth: impl Future<Output = T>, nonsense: T) -> Result<T, String> {
        let fault = self.faults.0.lock().unwrap_or_else(PoisonError::into_inner).get(&self.host).copied();
        match fault {
            None => Ok(truth.await),
            Some(CheckFault::Babble) => Ok(nonsense),
            Some(CheckFault::Fail) => Err("permission denied".into()),
            Some(CheckFault::TimeOut) => {
                tokio::time::sleep(TIMEOUT).await;
                Err("no answer in time".into())
            }
        }
    }
}

#[async_trait]
impl<D: GuestProbe> GuestProbe for Faulty<D> {
    async fn pulse(&self, instance: InstanceId) -> Pulse {
        self.answer(self.driver.pulse(instance), Pulse::Disconnected).await.unwrap_or(Pulse::Skipped)
    }

    async fn has_written(&self, instance: InstanceId) -> bool {
        self.answer(self.driver.has_written(instance), false).await == Ok(true)
    }

    /// The hypervisor counts these, whatever becomes of the agent's own checks.
    async fn completed_writes(&self, instance: InstanceId) -> Option<u64> {
        self.driver.completed_writes(instance).await
    }
}

#[async_trait]
impl<D: StateReader> StateReader for Faulty<D> {
    async fn stamps(&self, files: Vec<StateFileId>) -> Result<Vec<Option<u64>>, String> {
        self.answer(self.driver.stamps(files), Ok(Vec::new())).await?
    }

    async fn read(&self, file: StateFileId) -> Result<Option<StateReading>, String> {
        self.answer(self.driver.read(file), Ok(None)).await?
    }
}

#[async_trait]
impl<D: UnitControl> UnitControl for Faulty<D> {
    async fn status(&self, unit: &str) -> Result<UnitStatus, String> {
        self.answer(self.driver.status(unit), Ok(UnitStatus::Missing)).await?
    }

    async fn restart(&self, unit: &str) -> Result<(), String> {
        self.driver.restart(unit).await
    }
}

#[async_trait]
impl<D: HeartbeatDirectory> HeartbeatDirectory for Faulty<D> {
    fn path(&self) -> &str {
        self.driver.path()
    }

    async fn exchange(&self, own: Stamp, peers: Vec<HostId>) -> Result<BTreeMap<HostId, Stamp>, String> {
        let echo = peers.iter().map(|peer| (peer.clone(), own)).collect();
        self.answer(self.driver.exchange(own, peers), Ok(echo)).await?
    }
}

#[async_trait]
impl<D: StorageAccess> StorageAccess for Faulty<D> {
    async fn check(&self, store: &Store) -> StoreReading {
        let answer = self.answer(self.driver.check(store), StoreReading::identified("nonsense".into())).await;
        answer.unwrap_or_else(|why| StoreReading::with_problem(StoreStatus::Failed, why))
    }

    async fn image_clients(&self, disk: &NetworkDisk) -> Result<Vec<ImageClient>, String> {
        let nonsense = ImageClient { address: "nonsense".into(), holds_lock: true, ..ImageClient::default() };
        self.answer(self.driver.image_clients(disk), Ok(vec![nonsense])).await?
    }

    fn is_movable(&self, address: &str) -> Option<bool> {
        self.driver.is_movable(address)
    }

    async fn remove_locks(&self, disks: &[NetworkDisk], dead_clients: &BTreeSet<String>) {
        self.driver.remove_locks(disks, dead_clients).await;
    }

    async fn file_clients(&self, boot: BootId) -> Option<BTreeMap<String, ClientCheck>> {
        self.answer(self.driver.file_clients(boot), None).await.ok()?
    }

    async fn release_client(&self, boot: BootId, client: &FileClient) -> Result<(), String> {
        self.driver.release_client(boot, client).await
    }

    fn retain(&self, stores: &BTreeSet<Store>) {
        self.driver.retain(stores);
    }

    fn heartbeats(&self, place: &HeartbeatStore, host: &HostId) -> Result<Arc<dyn HeartbeatDirectory>, String> {
        self.driver.heartbeats(place, host)
    }
}
