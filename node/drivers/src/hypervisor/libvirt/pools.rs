//! libvirt's storage pools.
//!
//! libvirt locks a pool while it refreshes it, and the list of all pools waits for each lock. So one dead server blocks
//! that list, while every other pool can still be found by its name.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::join_all;
use virt::connect::Connect;
use virt::storage_pool::StoragePool;

use super::session::{self, ConnectionManager};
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
    lists: SingleFlight<(), Option<Pools>>,
    lookups: SingleFlight<String, Option<ListedPool>>,
    last: Mutex<Pools>,
}

impl PoolLister {
    pub(super) fn new(link: Arc<ConnectionManager>) -> Self {
        Self { link, lists: SingleFlight::default(), lookups: SingleFlight::default(), last: Mutex::default() }
    }

    pub(super) async fn list(&self, limit: Duration) -> Pools {
        let link = Arc::clone(&self.link);
        let pools = match self.lists.run(&(), limit / 2, move || link.read(all)).await.flatten() {
            Some(pools) => pools,
            None => self.one_by_one(limit / 2).await,
        };
        lock(&self.last).clone_from(&pools);
        pools
    }

    async fn one_by_one(&self, limit: Duration) -> Pools {
        let last = &lock(&self.last).clone();
        let files = std::fs::read_dir(STATE_DIRECTORY).into_iter().flatten().flatten();
        let active = files.filter_map(|file| Some(file.file_name().to_str()?.strip_suffix(".xml")?.to_string()));
        let names: BTreeSet<String> = active.chain(last.keys().cloned()).collect();
        let lookups = names.into_iter().map(|name| async move {
            let uri = self.link.uri().to_string();
            let wanted = name.clone();
            // Each has its own connection, because libvirt serves only five calls of one at a time.
            let found = self.lookups.run(&name, limit, move || find(&session::connect(&uri).ok()?, &wanted)).await;
            let pool = found.flatten().or_else(|| Some(ListedPool { is_usable: false, ..last.get(&name)?.clone() }))?;
            Some((name, pool))
        });
        join_all(lookups).await.into_iter().flatten().collect()
    }
}

/// Returns the pools that a definition names, and touches no other.
pub(super) fn named_in(connect: &Connect, definition: &str) -> Pools {
    let names = needs::volumes(definition).into_iter().map(|(pool, _)| pool);
    names.filter_map(|name| find(connect, &name).map(|pool| (name, pool))).collect()
}

/// Refreshes the pools in which libvirt does not know a volume of this definition: another host may have created it.
pub(super) fn discover_volumes(connect: &Connect, definition: &str) {
    for (name, volume) in needs::volumes(definition) {
        let Ok(pool) = connect.lookup_storage_pool_by_name(&name) else { continue };
        if pool.lookup_storage_vol_by_name(&volume).is_err()
            && let Err(error) = pool.refresh(0)
        {
            tracing::warn!(pool = name, volume, %error, "cannot refresh a pool that lacks a guest's volume");
        }
    }
}

fn all(connect: &Connect) -> Pools {
    connect.list_all_storage_pools(0).unwrap_or_default().iter().filter_map(read).collect()
}

fn find(connect: &Connect, name: &str) -> Option<ListedPool> {
    Some(read(&connect.lookup_storage_pool_by_name(name).ok()?)?.1)
}

fn read(handle: &StoragePool) -> Option<(String, ListedPool)> {
    let (name, pool) = Pool::parse(&handle.xml_desc(0).ok()?)?;
    Some((name, ListedPool { pool, is_usable: handle.is_active().ok()? }))
}
