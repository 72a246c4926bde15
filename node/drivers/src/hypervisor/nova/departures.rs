//! Batched evacuation polling: concurrent polls for one host's instances share one list request.
//!
//! A caller never gets a list that was requested before its own call, because the decision to evacuate depends on it.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use quorumfence_machine::{EvacuateWork, HostId, Token};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::Nova;
use super::messages::{Migration, Migrations};
use super::session::Error;

/// Poll interval for an evacuation in progress, which takes seconds to minutes.
const POLL: Duration = Duration::from_secs(2);

/// How long a caller waits for the others whose intents were committed with its own.
const BATCH_WINDOW: Duration = Duration::from_millis(2);

/// After this wait a caller polls its own instance, and batching is suspended for a while. The oldest caller requests
/// the list and drops it at its own deadline, so with a slow Nova none would ever arrive.
const LIST_TIMEOUT: Duration = Duration::from_secs(2);
const BATCHING_BACKOFF: Duration = Duration::from_secs(60);

/// Entries that are unused for this long are dropped.
const RETENTION: Duration = Duration::from_secs(600);

/// The last list for each fence.
#[derive(Default)]
pub(super) struct EvacuationLists(Mutex<BTreeMap<(HostId, Token), CacheEntry>>);

/// A shared list and when it was last used.
type CacheEntry = (Instant, Arc<SharedList>);

#[derive(Default)]
struct SharedList {
    /// Number of lists requested.
    asked: AtomicU64,
    /// Held during the request.
    last: tokio::sync::Mutex<Option<List>>,
    slow_until: Mutex<Option<Instant>>,
}

impl SharedList {
    fn slow_until(&self) -> MutexGuard<'_, Option<Instant>> {
        self.slow_until.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

struct List {
    /// The host, as Nova writes it.
    host: String,
    number: u64,
    at: Instant,
    rows: Vec<Migration>,
}

impl List {
    fn of<'a>(&'a self, instance: &'a str) -> impl Iterator<Item = &'a Migration> {
        self.rows.iter().filter(move |row| row.instance_uuid == instance)
    }
}

impl EvacuationLists {
    fn shared_list(&self, work: &EvacuateWork) -> Arc<SharedList> {
        let mut shared_lists = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        shared_lists.retain(|_, (used, _)| used.elapsed() < RETENTION);
        let (used, shared_list) =
            shared_lists.entry((work.host.clone(), work.token)).or_insert_with(|| (Instant::now(), Arc::default()));
        *used = Instant::now();
        Arc::clone(shared_list)
    }
}

impl Nova {
    /// Returns the evacuations of an instance, as Nova had them at some moment during this call: at least those away from its
    /// fenced host.
    pub(super) async fn evacuations_of(&self, work: &EvacuateWork) -> Result<Vec<Migration>, Error> {
        let (shared_list, instance) = (self.departures.shared_list(work), work.instance.to_string());
        if shared_list.slow_until().is_none_or(|until| until <= Instant::now()) {
            let is_under_way = |list: &&List| list.of(&instance).any(|row| !row.has_ended());
            // While the lock is held a list is being fetched, which is no reason to wait longer.
            let due =
                shared_list.last.try_lock().ok().and_then(|last| Some(last.as_ref().filter(is_under_way)?.at + POLL));
            if let Some(due) = due {
                sleep_until(due).await;
            }
            let why = match timeout(LIST_TIMEOUT, self.shared(&shared_list, &work.host, &instance)).await {
                Ok(Ok(rows)) => return Ok(rows),
                // The error may concern only the host, such as a deleted service. If not, the next request fails too.
                Ok(Err(error)) => error.with_causes(),
                Err(_) => format!("none came within {} s", LIST_TIMEOUT.as_secs()),
            };
            tracing::warn!(host = %work.host, why, "no list of the host's evacuations; polling each instance separately");
            *shared_list.slow_until() = Some(Instant::now() + BATCHING_BACKOFF);
        }
        self.list::<Migrations>(&format!("/os-migrations?migration_type=evacuation&instance_uuid={instance}")).await
    }

    async fn shared(&self, shared_list: &SharedList, host: &HostId, instance: &str) -> Result<Vec<Migration>, Error> {
        let too_early = shared_list.asked.load(Ordering::SeqCst);
        let mut last = shared_list.last.lock().await;
        let host = match &*last {
            Some(list) if list.number > too_early => return Ok(list.of(instance).cloned().collect()),
            Some(list) => list.host.clone(),
            None => self.compute_host(host).await?.host,
        };
        sleep(BATCH_WINDOW).await;
        let (number, at) = (shared_list.asked.fetch_add(1, Ordering::SeqCst) + 1, Instant::now());
        let rows = self.evacuations_from(&host).await?;
        Ok(last.insert(List { host, number, at, rows }).of(instance).cloned().collect())
    }
}
