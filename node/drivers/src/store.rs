//! Store driver: finds out what a folder, a block device, a Ceph pool or a server is, and whether it answers.
//!
//! A check writes nothing and needs no privilege, so it also runs before the first `arm` (S11), on read-only and
//! root-squashed exports, and in the agent's sandbox.

pub mod ceph;
mod device;
mod file_clients;
mod folder;
mod server;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use futures_util::future::try_join_all;
use quorumfence_machine::file_locks::FileClient;
use quorumfence_machine::{BootId, HeartbeatStore, HostId, NetworkDisk, Store, StoreNeed, StoreReading, StoreStatus};

use self::ceph::addresses::{self, AddressKind};
use self::ceph::{Connection, Keys, PoolCheck, RadosHeartbeats};
use self::file_clients::FileServers;
use crate::hypervisor::mounts::Mounts;
use crate::monitor::heartbeat_files::HeartbeatFiles;
use crate::order::{ClientCheck, HeartbeatDirectory, ImageClient, StartPlan, StorageAccess};
use crate::single_flight::{SingleFlight, lock};

/// A store that takes longer for one request does not answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

/// A start waits this long for the removal of locks. Ceph breaks them by itself after 30 s.
const UNLOCK_TIMEOUT: Duration = Duration::from_secs(5);

/// One check of a data pool serves all images that are asked about within this time.
const DATA_POOL_READING_LIFE: Duration = Duration::from_secs(15);
/// Most Ceph pools that are checked in the background. Each has one or two processes.
const POOLS_MAX: usize = 32;

/// The stores that this host can see.
#[derive(Debug)]
pub struct Stores {
    keys: Arc<dyn Keys>,
    calls: SingleFlight<Store, StoreReading>,
    stamps: SingleFlight<String, Result<u64, String>>,
    pools: Mutex<BTreeMap<Store, Arc<PoolCheck>>>,
    file_servers: FileServers,
}

impl Stores {
    pub(crate) fn new(keys: Arc<dyn Keys>) -> Self {
        Self {
            keys,
            calls: SingleFlight::default(),
            stamps: SingleFlight::default(),
            pools: Mutex::default(),
            file_servers: FileServers::default(),
        }
    }

    /// Checks each store anew. Returns the connections to those that are Ceph pools, or why the guest must not run here.
    pub(crate) async fn verify<'a>(&self, needs: &'a [StoreNeed]) -> Result<Vec<(&'a Store, Connection)>, String> {
        let checks = needs.iter().map(|need| async move {
            let (reading, connection) = if let Store::Ceph(pool) = &need.store {
                // Only the monitors are asked: the dead host may have had OSDs, which take a while to be replaced.
                match Connection::open(pool, &*self.keys).await {
                    Ok(connection) => (connection.reading(), Some((&need.store, connection))),
                    Err(reading) => (reading, None),
                }
            } else {
                (self.check(&need.store).await, None)
            };
            need.objection(&reading).map_or(Ok(connection), Err)
        });
        Ok(try_join_all(checks).await?.into_iter().flatten().collect())
    }

    /// Verifies the stores of a guest, and then removes dead hosts' locks from its RBD images.
    pub(crate) async fn prepare(&self, plan: &StartPlan) -> Result<(), String> {
        let mut connections = self.verify(&plan.conditions.stores).await?;
        if plan.conditions.refuses_other_locks {
            check_locks(&mut connections, plan).await?;
        }
        unlock(connections, &plan.network_disks, &plan.conditions.dead_clients).await;
        Ok(())
    }

    /// Returns why this host could not write to an RBD image whose data is in another pool than its header, as the rest of
    /// a sentence about the host. The pool that a definition names has a background check of its own.
    pub(crate) async fn objection_to_data_pool(&self, disk: &NetworkDisk) -> Option<String> {
        let Store::Ceph(pool) = &disk.store else { return None };
        // That check also says why a pool cannot be read.
        let check = self.pool_check(&disk.store).filter(|check| check.last_failure().is_none())?;
        let store = Store::Ceph(check.data_pool(pool, &*self.keys, &disk.image).await.ok()??);
        let reading = match self.pool_check(&store)?.recent_reading(DATA_POOL_READING_LIFE) {
            Some(reading) => reading,
            None => self.check(&store).await,
        };
        StoreNeed { store, identity: String::new(), is_written: true }.objection(&reading)
    }

    /// Returns the objection to a Ceph pool whose last background check failed, without waiting for it again.
    pub(crate) fn known_failure(&self, needs: &[StoreNeed]) -> Option<String> {
        let pools = lock(&self.pools);
        needs.iter().find_map(|need| need.objection(&pools.get(&need.store)?.last_failure()?))
    }

    fn pool_check(&self, store: &Store) -> Option<Arc<PoolCheck>> {
        let mut pools = lock(&self.pools);
        let has_room = pools.len() < POOLS_MAX || pools.contains_key(store);
        has_room.then(|| Arc::clone(pools.entry(store.clone()).or_default()))
    }

    async fn call(&self, store: &Store, check: impl FnOnce() -> StoreReading + Send + 'static) -> StoreReading {
        let reading = self.calls.run(store, ANSWER_TIMEOUT, check).await;
        reading.unwrap_or_else(|| failed("it does not answer; check its server and the network"))
    }
}

#[async_trait]
impl StorageAccess for Stores {
    async fn check(&self, store: &Store) -> StoreReading {
        match store.clone() {
            Store::Folder { path, mount } => self.call(store, move || folder::check(Path::new(&path), &mount)).await,
            Store::Device(path) => self.call(store, move || device::check(Path::new(&path))).await,
            Store::Server { protocol, addresses } => {
                self.call(store, move || server::check(&protocol, &addresses)).await
            }
            Store::Ceph(pool) => match self.pool_check(store) {
                Some(check) => check.run(&pool, &*self.keys).await,
                None => unchecked(format!("an agent checks at most {POOLS_MAX} Ceph pools and logins")),
            },
        }
    }

    async fn image_clients(&self, disk: &NetworkDisk) -> Result<Vec<ImageClient>, String> {
        let Store::Ceph(pool) = &disk.store else { return Err("it is no RBD image".into()) };
        let check = self.pool_check(&disk.store).ok_or("its host uses too many Ceph pools and logins")?;
        check.clients(pool, &*self.keys, &disk.image).await
    }

    async fn file_stamp(&self, path: &str) -> Result<u64, String> {
        let file = path.to_owned();
        let stamp =
            self.stamps.run(&path.to_owned(), ANSWER_TIMEOUT, move || folder::file_stamp(Path::new(&file))).await;
        stamp.unwrap_or_else(|| Err("its storage does not answer".into()))
    }

    fn is_movable(&self, address: &str) -> Option<bool> {
        Some(addresses::kind_of(address).ok()? == AddressKind::Movable)
    }

    fn ceph_mounts(&self) -> Option<BTreeSet<String>> {
        Some(Mounts::read().ok()?.points_in_ceph().collect())
    }

    async fn remove_locks(&self, disks: &[NetworkDisk], dead_clients: &BTreeSet<String>) {
        let stores = BTreeSet::from_iter(disks.iter().map(|disk| disk.store.clone()));
        let needs = Vec::from_iter(stores.into_iter().map(|store| StoreNeed {
            store,
            identity: String::new(),
            is_written: true,
        }));
        match self.verify(&needs).await {
            Ok(connections) => unlock(connections, disks, dead_clients).await,
            Err(why) => tracing::warn!("cannot remove a dead host's locks, because this host {why}"),
        }
    }

    fn file_mounts(&self) -> BTreeSet<String> {
        let mounts = Mounts::read().unwrap_or_default();
        mounts.of_file_servers().map(|mount| format!("{} {}", mount.device(), mount.name())).collect()
    }

    async fn file_clients(&self, boot: BootId) -> Option<BTreeMap<String, ClientCheck>> {
        self.file_servers.check(boot).await
    }

    async fn release_client(&self, boot: BootId, client: &FileClient) -> Result<(), String> {
        self.file_servers.release(boot, client).await
    }

    fn retain(&self, stores: &BTreeSet<Store>) {
        let mut pools = lock(&self.pools);
        let kept = pools.iter().filter(|(store, _)| stores.contains(store));
        let data_pools = BTreeSet::from_iter(kept.flat_map(|(_, check)| check.data_pools()).map(Store::Ceph));
        pools.retain(|store, _| stores.contains(store) || data_pools.contains(store));
    }

    fn heartbeats(&self, place: &HeartbeatStore, host: &HostId) -> Result<Arc<dyn HeartbeatDirectory>, String> {
        match place.clone() {
            HeartbeatStore::Directory(path) => Ok(Arc::new(HeartbeatFiles::new(path, host.clone()))),
            HeartbeatStore::Rados(pool) => {
                Ok(Arc::new(RadosHeartbeats::new(pool, host.clone(), Arc::clone(&self.keys))))
            }
            HeartbeatStore::Unusable(why) => Err(why),
        }
    }
}

/// Refuses a guest whose image is locked by a client that is not blocklisted. A dark host may have opened that client
/// after its last report (rule 56 in deploy/docs/safety.md).
async fn check_locks(connections: &mut [(&Store, Connection)], plan: &StartPlan) -> Result<(), String> {
    for disk in plan.network_disks.iter().filter(|disk| disk.is_written) {
        let image = &disk.image;
        let Some((_, connection)) = connections.iter_mut().find(|(store, _)| **store == disk.store) else {
            return Err(format!("cannot log in to the {} to read the locks of {image}", disk.store));
        };
        let clients =
            connection.clients(image).await.map_err(|why| format!("cannot read the locks of {image}: {why}"))?;
        // A lock of this host is that of an earlier attempt here.
        for ImageClient { address, .. } in clients.iter().filter(|client| client.holds_lock && !client.is_local) {
            if !plan.conditions.dead_clients.contains(address) {
                return Err(format!(
                    "finds the image {image} locked by a client at {address}, which is not blocklisted"
                ));
            }
        }
    }
    Ok(())
}

/// A lock that stays only delays the guest's first write, so that is no error.
async fn unlock(connections: Vec<(&Store, Connection)>, disks: &[NetworkDisk], dead: &BTreeSet<String>) {
    let each = async {
        for (store, mut connection) in connections {
            for disk in disks.iter().filter(|disk| disk.store == *store && disk.is_written) {
                match connection.unlock(&disk.image, dead).await {
                    Ok(locks) => tracing::info!(%store, image = disk.image, locks, "removed the locks of dead clients"),
                    Err(why) => {
                        tracing::warn!(%store, image = disk.image, why, "cannot remove the locks of dead clients")
                    }
                }
            }
        }
    };
    if !dead.is_empty() && tokio::time::timeout(UNLOCK_TIMEOUT, each).await.is_err() {
        tracing::warn!("Ceph did not remove a dead host's locks in time; the guest starts anyway");
    }
}

fn failed(problem: impl Into<String>) -> StoreReading {
    StoreReading::with_problem(StoreStatus::Failed, problem)
}

pub(crate) fn unchecked(problem: impl Into<String>) -> StoreReading {
    StoreReading::with_problem(StoreStatus::Unchecked, problem)
}

fn hidden() -> StoreReading {
    unchecked("the agent's sandbox hides it; see PrivateDevices, PrivateTmp and ProtectHome in the agent's unit")
}

/// Returns what an error means for a path. QEMU runs as another user, so a denial says nothing about the guest.
fn of_error(error: &io::Error) -> StoreReading {
    if error.kind() == io::ErrorKind::PermissionDenied {
        unchecked("permission denied; let the agent's user search the folders that lead to it")
    } else if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) {
        StoreReading::with_problem(StoreStatus::Missing, "it does not exist")
    } else {
        failed(error.to_string())
    }
}
