//! Disk watch: finds out whether the guests of a frozen or cut-off host still use their disks (rule 70 in
//! deploy/docs/safety.md).
//!
//! | disk | sign of life |
//! | --- | --- |
//! | an RBD image | A client of that host, or the holder of the lock, still watches it. |
//! | a file on shared storage | Its size or the time of its last write changes. |
//! | any other | None can be seen from another host. |
//! | any disk of the agent's own guest | QEMU's count of its completed writes changes. |

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::future::join_all;
use quorumfence_drivers::order::{GuestProbe, StorageAccess};
use quorumfence_machine::{Custody, GuestDetails, InstanceId, Millis, StateKind, Store};
use quorumfence_raft::{Clock, Runtime};

use super::Shared;
use crate::agent::orders;
use crate::environment::AgentEnvironment;

/// Time between two readings of a guest's disks.
const INTERVAL: Millis = Millis(3000);

/// A write counts for this long, so that a guest which writes now and then does not fill the log.
const WRITE_COUNTS_FOR: Millis = Millis(60_000);

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Findings {
    pub(super) active: BTreeSet<InstanceId>,
    pub(super) still: BTreeSet<InstanceId>,
}

#[derive(Debug, Default)]
struct Watch {
    details: Option<Arc<GuestDetails>>,
    /// The last stamp of each file.
    stamps: BTreeMap<String, u64>,
    last_write: Option<Millis>,
}

/// Watches the guests of other hosts. Never returns.
pub(super) async fn run<E: AgentEnvironment>(shared: &Shared<E>, access: &dyn StorageAccess) {
    let mut updates = shared.guests.custody.subscribe();
    let mut watches: BTreeMap<InstanceId, Watch> = BTreeMap::new();
    loop {
        let custody = Arc::clone(&updates.borrow_and_update().1);
        let watched = &custody.reactions.watched_guests;
        watches.retain(|id, _| watched.contains(id));
        let mut found = Findings::default();
        for id in watched.iter().filter(|id| !shared.guests.has_process(**id)) {
            let watch = watches.entry(*id).or_default();
            if watch.details.is_none() {
                watch.details = orders::guest_record(shared, *id).await.and_then(|record| record.details);
            }
            match watch.is_active(access, &custody, shared.clock.now()).await {
                Some(true) => found.active.insert(*id),
                Some(false) => found.still.insert(*id),
                None => continue,
            };
        }
        if shared.findings().disk_watch != found {
            shared.findings().disk_watch = found;
            shared.amend_report();
        }
        if watched.is_empty() {
            assert!(updates.changed().await.is_ok(), "the agent holds the sender");
        } else {
            E::Runtime::sleep(INTERVAL.into()).await;
        }
    }
}

/// Watches this host's own guests, which may work although its check of their storage fails. Never returns.
pub(super) async fn watch_own_guests<E: AgentEnvironment>(shared: &Shared<E>, probe: &dyn GuestProbe) {
    let mut updates = shared.guests.custody.subscribe();
    let mut counts: BTreeMap<InstanceId, u64> = BTreeMap::new();
    let mut last_writes: BTreeMap<InstanceId, Millis> = BTreeMap::new();
    loop {
        let mut watched = updates.borrow_and_update().1.reactions.watched_guests.clone();
        let is_idle = watched.is_empty();
        watched.retain(|id| shared.guests.has_process(*id));
        let readings = join_all(watched.iter().map(|id| probe.completed_writes(*id))).await;
        let now = shared.clock.now();
        for (id, count) in watched.iter().zip(readings) {
            let Some(count) = count else { continue };
            if counts.insert(*id, count).is_some_and(|before| before < count) {
                last_writes.insert(*id, now);
            }
        }
        counts.retain(|id, _| watched.contains(id));
        last_writes.retain(|id, at| watched.contains(id) && now - *at < WRITE_COUNTS_FOR);
        let writing = BTreeSet::from_iter(last_writes.keys().copied());
        if shared.findings().own_writers != writing {
            shared.findings().own_writers = writing;
            shared.amend_report();
        }
        if is_idle {
            assert!(updates.changed().await.is_ok(), "the agent holds the sender");
        } else {
            E::Runtime::sleep(INTERVAL.into()).await;
        }
    }
}

impl Watch {
    /// Reads the guest's disks. Returns `None` if none shows life, and one could not be judged.
    async fn is_active(&mut self, access: &dyn StorageAccess, custody: &Custody, now: Millis) -> Option<bool> {
        let details = self.details.clone()?;
        let mut is_complete = true;
        for disk in details.network_disks.iter().filter(|disk| disk.is_written && matches!(disk.store, Store::Ceph(_)))
        {
            let Ok(clients) = access.image_clients(disk).await else {
                is_complete = false;
                continue;
            };
            // A mirror or a backup on another machine also watches an image.
            let addresses = &custody.reactions.watched_addresses;
            if clients.iter().any(|client| client.watches && (client.holds_lock || addresses.contains(&client.address)))
            {
                return Some(true);
            }
        }
        for path in shared_disk_files(&details, custody) {
            let Ok(stamp) = access.file_stamp(path).await else {
                is_complete = false;
                continue;
            };
            match self.stamps.insert(path.clone(), stamp) {
                Some(before) if before != stamp => self.last_write = Some(now),
                Some(_) => {}
                // It takes two readings to see a change.
                None => is_complete = false,
            }
        }
        if self.last_write.is_some_and(|at| now - at < WRITE_COUNTS_FOR) {
            return Some(true);
        }
        if is_complete { Some(false) } else { None }
    }
}

/// Returns the paths of a guest's disks that lead to the same file on this host.
fn shared_disk_files<'a>(details: &'a GuestDetails, custody: &Custody) -> Vec<&'a String> {
    let mut paths = Vec::new();
    for file in details.files.iter().filter(|file| file.kind == StateKind::Disk) {
        let Some(store @ Store::Folder { .. }) = file.store() else { continue };
        if file.is_remote || custody.storage.as_ref().is_some_and(|segment| segment.stores.contains(&store)) {
            paths.push(&file.path);
        }
    }
    paths
}
