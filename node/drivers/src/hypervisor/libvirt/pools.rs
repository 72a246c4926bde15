//! libvirt's storage pools.
//!
//! libvirt locks a pool while it refreshes it, and the list of all pools waits for each lock. So one dead server blocks
//! that list, while every other pool can still be found by its name.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use virt::connect::Connect;
use virt::error::{Error, ErrorNumber};
use virt::storage_pool::StoragePool;

use super::last_known::LastKnown;
use super::session::{self, ConnectionManager, none_if_unsupported};
use crate::hypervisor::needs::{self, Pool};
use crate::single_flight::{SingleFlight, lock};

/// libvirt keeps a file `NAME.xml` here for each active pool.
const STATE_DIRECTORY: &str = "/run/libvirt/storage";

/// The pools of a host, by name.
pub(super) type Pools = BTreeMap<String, ListedPool>;

#[derive(Debug, Clone)]
pub(super) struct ListedPool {
    pub(super) pool: Pool,
    /// It is active and answers.
    pub(super) is_usable: bool,
}

/// Lists pools without waiting for one that hangs.
#[derive(Debug)]
pub(super) struct PoolLister {
    link: Arc<ConnectionManager>,
    lists: SingleFlight<(), Result<Pools, String>>,
    lookups: SingleFlight<String, Option<ListedPool>>,
    last: Mutex<LastKnown<Pools>>,
}

impl PoolLister {
    pub(super) fn new(link: Arc<ConnectionManager>) -> Self {
        Self { link, lists: SingleFlight::default(), lookups: SingleFlight::default(), last: Mutex::default() }
    }

    /// Returns the pools, and the error that has made them unusable, if it has lasted.
    pub(super) async fn list(&self, limit: Duration) -> (Pools, Option<String>) {
        let link = Arc::clone(&self.link);
        let list = move || link.ask(all).map_err(|error| error.message().to_string());
        let reading = match self.lists.run(&(), limit / 2, list).await {
            Some(reading) => reading,
            None => Ok(self.one_by_one(limit / 2).await),
        };
        let now = Instant::now();
        let mut known = lock(&self.last);
        known.update(reading, now);
        // Even an unusable pool says where the volumes of this host's own guests are.
        let mut pools = known.last().clone();
        match known.why_unknown(now) {
            Some(why) if !pools.is_empty() => {
                pools.values_mut().for_each(|listed| listed.is_usable = false);
                (pools, Some(format!("libvirt's storage pools cannot be listed: {why}")))
            }
            Some(_) | None => (pools, None),
        }
    }

    async fn one_by_one(&self, limit: Duration) -> Pools {
        let last = &lock(&self.last).last().clone();
        let files = std::fs::read_dir(STATE_DIRECTORY).into_iter().flatten().flatten();
        let active = files.filter_map(|file| Some(file.file_name().to_str()?.strip_suffix(".xml")?.to_string()));
        let names: BTreeSet<String> = active.chain(last.keys().cloned()).collect();
        let lookups = names.into_iter().map(|name| async move {
            let uri = self.link.uri().to_string();
            let wanted = name.clone();
            // Each has its own connection, because libvirt serves only five calls of one at a time.
            let found =
                self.lookups.run(&name, limit, move || find(&session::connect(&uri).ok()?, &wanted).ok()?).await;
            let pool = found.flatten().or_else(|| Some(ListedPool { is_usable: false, ..last.get(&name)?.clone() }))?;
            Some((name, pool))
        });
        join_all(lookups).await.into_iter().flatten().collect()
    }
}

/// Returns the pools that a definition names, and touches no other.
pub(super) fn named_in(connect: &Connect, definition: &str) -> Result<Pools, Error> {
    let mut pools = Pools::new();
    for name in BTreeSet::from_iter(needs::volumes(definition).into_iter().map(|(pool, _)| pool)) {
        if let Some(pool) = find(&session::reconnect(connect)?, &name)? {
            pools.insert(name, pool);
        }
    }
    Ok(pools)
}

/// Refreshes the pools in which libvirt does not know a volume of this definition: another host may have created it.
pub(super) fn discover_volumes(connect: &Connect, definition: &str) {
    for (name, volume) in needs::volumes(definition) {
        // The start itself fails with the cause.
        let Ok(connect) = session::reconnect(connect) else { return };
        let Ok(pool) = connect.lookup_storage_pool_by_name(&name) else { continue };
        if pool.lookup_storage_vol_by_name(&volume).is_err()
            && let Err(error) = pool.refresh(0)
        {
            tracing::warn!(pool = name, volume, %error, "cannot refresh a pool that lacks a guest's volume");
        }
    }
}

/// Returns libvirt's description of a file, if it exists.
///
/// It looks through the directory's storage pool, or through a transient one. Stopping a pool leaves its files alone.
pub(super) fn volume_at(connect: &Connect, path: &str) -> Result<Option<String>, Error> {
    let (directory, name) = path.rsplit_once('/').unwrap_or_default();
    let describe = |pool: &StoragePool| match pool.lookup_storage_vol_by_name(name) {
        Err(error) if error.code() == ErrorNumber::NoStorageVolume.into() => Ok(None),
        found => found?.xml_desc(0).map(Some),
    };
    if let Ok(pool) = connect.lookup_storage_pool_by_target_path(directory) {
        pool.refresh(0)?;
        return describe(&pool);
    }
    let id = crate::hypervisor::describe::fingerprint(directory);
    let path = directory.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
    let xml = format!("<pool type='dir'><name>quorumfence-{id:x}</name><target><path>{path}</path></target></pool>");
    let pool = connect.create_storage_pool_xml(&xml, 0)?;
    let found = describe(&pool);
    pool.destroy()?;
    found
}

fn all(connect: &Connect) -> Result<Pools, Error> {
    let handles = none_if_unsupported(connect.list_all_storage_pools(0))?;
    handles.iter().filter_map(|handle| read(handle).transpose()).collect()
}

fn find(connect: &Connect, name: &str) -> Result<Option<ListedPool>, Error> {
    match connect.lookup_storage_pool_by_name(name) {
        Ok(handle) => Ok(read(&handle)?.map(|(_, pool)| pool)),
        Err(error) if error.code() == ErrorNumber::NoStoragePool.into() => Ok(None),
        Err(error) => Err(error),
    }
}

/// Returns `None` for a pool with neither a directory nor a server. Its volumes count as local.
fn read(handle: &StoragePool) -> Result<Option<(String, ListedPool)>, Error> {
    let Some((name, pool)) = Pool::parse(&handle.xml_desc(0)?) else { return Ok(None) };
    Ok(Some((name, ListedPool { pool, is_usable: handle.is_active()? })))
}
