//! Ceph driver: checks of pools, removal of locks, heartbeats on RADOS, and the blocklist.
//!
//! ```text
//! agent ──▶ Connection ──lines of JSON──▶ quorumfence agent ceph-client ──▶ librbd, loaded at run time ──▶ Ceph
//! ```
//!
//! The library runs in a child process, so it can be killed when it hangs and takes nothing along when it crashes. Keys
//! reach it through its standard input.

pub(super) mod addresses;
mod blocklist;
mod client;
mod connection;
mod library;

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use quorumfence_machine::{CephPool, HostId, Stamp, StoreReading, StoreStatus};
use tokio::time::Instant;

pub use self::blocklist::CephBlocklists;
pub use self::client::{BLOCKLISTED, serve};
pub(crate) use self::connection::Connection;
use crate::order::{HeartbeatDirectory, ImageClient};
use crate::route::LinkFinder;
use crate::secret::Secret;
use crate::single_flight::lock;

/// A session keeps the capabilities of its login, so a check logs in again this often. Ceph's audit log notes each time.
const LOGIN_LIFE: Duration = Duration::from_secs(300);

/// The same while there is only a warning, which an operator may be resolving or may live with.
const LOGIN_REVIEW: Duration = Duration::from_secs(60);

/// An image's data pool is looked up this often. It changes only when the image is migrated.
const DATA_POOL_LIFE: Duration = Duration::from_secs(300);

/// The source of Ceph keys.
#[async_trait]
pub(crate) trait Keys: Debug + Send + Sync {
    /// Returns the value of a libvirt secret, or what its lack means for a pool. MUST return in bounded time.
    async fn key(&self, secret: &str) -> Result<Secret, StoreReading>;
}

/// The periodic check of one pool.
#[derive(Debug, Default)]
pub(super) struct PoolCheck {
    last: Mutex<Option<LastCheck>>,
    /// Images have a session of their own, so that one which hangs does not fail the check of its pool.
    images: Mutex<Option<Connection>>,
    /// The data pool of each image that was asked about, where that is another pool.
    data_pools: Mutex<BTreeMap<String, (Instant, Option<CephPool>)>>,
}

#[derive(Debug, Clone)]
struct LastCheck {
    logged_in: Instant,
    checked: Instant,
    reading: StoreReading,
    connection: Option<Arc<tokio::sync::Mutex<Connection>>>,
}

impl PoolCheck {
    pub(super) async fn run(&self, pool: &CephPool, keys: &dyn Keys) -> StoreReading {
        let last = lock(&self.last).clone();
        let repeated = match last {
            Some(last) => last.repeat(pool, keys).await,
            None => None,
        };
        let check = match repeated {
            Some(check) => check,
            None => LastCheck::log_in(pool, keys).await,
        };
        lock(&self.last).insert(LastCheck { checked: Instant::now(), ..check }).reading.clone()
    }

    /// Returns the last reading, unless it is older than this.
    pub(super) fn recent_reading(&self, age_max: Duration) -> Option<StoreReading> {
        lock(&self.last).as_ref().filter(|last| last.checked.elapsed() < age_max).map(|last| last.reading.clone())
    }

    /// Returns the pool to which an image of this pool writes its data, if that is another one.
    pub(super) async fn data_pool(
        &self,
        pool: &CephPool,
        keys: &dyn Keys,
        image: &str,
    ) -> Result<Option<CephPool>, String> {
        lock(&self.data_pools).retain(|_, (read, _)| read.elapsed() < DATA_POOL_LIFE);
        if let Some((_, known)) = lock(&self.data_pools).get(image) {
            return Ok(known.clone());
        }
        let mut connection = take_or_open(&self.images, pool, keys).await?;
        let data_pool = connection.data_pool(image).await?.map(|name| CephPool { pool: name, ..pool.clone() });
        *lock(&self.images) = Some(connection);
        lock(&self.data_pools).insert(image.into(), (Instant::now(), data_pool.clone()));
        Ok(data_pool)
    }

    pub(super) fn data_pools(&self) -> Vec<CephPool> {
        lock(&self.data_pools).values().filter_map(|(_, pool)| pool.clone()).collect()
    }

    pub(super) async fn clients(
        &self,
        pool: &CephPool,
        keys: &dyn Keys,
        image: &str,
    ) -> Result<Vec<ImageClient>, String> {
        let mut connection = take_or_open(&self.images, pool, keys).await?;
        let clients = connection.clients(image).await?;
        *lock(&self.images) = Some(connection);
        Ok(clients)
    }

    pub(super) fn last_failure(&self) -> Option<StoreReading> {
        lock(&self.last)
            .as_ref()
            .map(|last| last.reading.clone())
            .filter(|reading| reading.status == StoreStatus::Failed)
    }
}

impl LastCheck {
    async fn log_in(pool: &CephPool, keys: &dyn Keys) -> Self {
        let logged_in = Instant::now();
        let examined = async {
            // The agent might get in with a keyring, but libvirt starts no guest without its secret.
            if !pool.secret.is_empty()
                && let Err(reading) = keys.key(&pool.secret).await
                && reading.status == StoreStatus::Missing
            {
                return Err(reading);
            }
            let mut connection = Connection::open(pool, keys).await?;
            Ok((connection.examine().await?, connection))
        };
        match examined.await {
            Ok((reading, connection)) => {
                Self { logged_in, checked: logged_in, reading, connection: Some(Arc::new(connection.into())) }
            }
            Err(reading) => Self { logged_in, checked: logged_in, reading, connection: None },
        }
    }

    /// Checks again within the same session; `None` if a new login is due.
    async fn repeat(self, pool: &CephPool, keys: &dyn Keys) -> Option<Self> {
        let life = match self.reading.status {
            StoreStatus::Reached if self.reading.problem.is_empty() => LOGIN_LIFE,
            StoreStatus::Reached | StoreStatus::ReadOnly | StoreStatus::Unchecked => LOGIN_REVIEW,
            // Two failures in a row raise an alert, so each must be a check of its own.
            StoreStatus::Missing | StoreStatus::Failed => return None,
        };
        if self.logged_in.elapsed() >= life {
            return None;
        }
        if let Some(connection) = &self.connection {
            let mut connection = connection.lock().await;
            let may_write = self.reading.status == StoreStatus::Reached;
            let answer = if may_write { connection.try_write().await } else { connection.ping().await };
            if answer.is_err() || connection.has_other_key(pool, keys).await {
                return None;
            }
        }
        Some(self)
    }
}

/// Returns a kept connection, or a new one. The caller puts it back only after a success.
async fn take_or_open(
    kept: &Mutex<Option<Connection>>,
    pool: &CephPool,
    keys: &dyn Keys,
) -> Result<Connection, String> {
    let kept = lock(kept).take();
    match kept {
        Some(connection) => Ok(connection),
        None => Connection::open(pool, keys).await.map_err(|reading| reading.problem),
    }
}

/// The heartbeat objects in one pool.
#[derive(Debug)]
pub(super) struct RadosHeartbeats {
    name: String,
    pool: CephPool,
    host: HostId,
    keys: Arc<dyn Keys>,
    connection: Mutex<Option<Connection>>,
    address: Mutex<Option<IpAddr>>,
    links: LinkFinder,
}

impl RadosHeartbeats {
    pub(super) fn new(pool: CephPool, host: HostId, keys: Arc<dyn Keys>) -> Self {
        // Hosts witness for each other only if this name is the same.
        let name = format!("rados:{}/{}", pool.pool, pool.namespace).trim_end_matches('/').to_string();
        Self {
            name,
            pool,
            host,
            keys,
            connection: Mutex::default(),
            address: Mutex::default(),
            links: LinkFinder::default(),
        }
    }
}

#[async_trait]
impl HeartbeatDirectory for RadosHeartbeats {
    fn path(&self) -> &str {
        &self.name
    }

    async fn exchange(&self, own: Stamp, peers: Vec<HostId>) -> Result<BTreeMap<HostId, Stamp>, String> {
        // There is no pause before the next login: a silent host that comes back to Ceph later than its witnesses would
        // be fenced.
        let mut connection = take_or_open(&self.connection, &self.pool, &*self.keys).await?;
        let stamps = connection.exchange(&self.host, own, peers).await.map_err(|reading| reading.problem)?;
        *lock(&self.address) = connection.reading().client_address.parse().ok();
        *lock(&self.connection) = Some(connection);
        Ok(stamps)
    }

    async fn shared_link(&self, controllers: Vec<String>) -> Option<String> {
        let own = (*lock(&self.address))?;
        self.links.shared(own, controllers).await
    }
}
