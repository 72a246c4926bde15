//! Store monitor: checks the stores of the guests that this host runs or might get.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use quorumfence_drivers::order::{Domain, GuestControl, Operation, StorageAccess};
use quorumfence_drivers::store::ceph::BLOCKLISTED;
use quorumfence_machine::{
    GuestFile, HeartbeatStore, InstanceId, InstanceState, Millis, STORES_MAX, SegmentStorage, Store, StoreReading,
    StoreStatus,
};
use quorumfence_raft::{Clock, Runtime};

use super::Shared;
use crate::environment::AgentEnvironment;

/// Time between two checks of a store.
const INTERVAL: Millis = Millis(5000);

/// How often new stores of the segment are picked up, and changed readings are reported together.
const TICK: Millis = Millis(500);

/// How often the readings are searched for a blocklisting.
const CUT_OFF_INTERVAL: Duration = Duration::from_secs(2);

/// Longest time for which an inventory waits for the first readings of its new stores.
const FIRST_READING_WAIT: Millis = Millis(1000);
const FIRST_READING_POLL: Duration = Duration::from_millis(10);

#[derive(Debug, Default)]
pub(super) struct Findings {
    /// The stores of the guests that are defined here.
    own: BTreeSet<Store>,
    /// The stores of each guest that runs here.
    in_use: BTreeMap<InstanceId, BTreeSet<Store>>,
    pub(super) readings: BTreeMap<Store, StoreReading>,
    /// The stores whose last check failed.
    failing: BTreeSet<Store>,
    /// Says that there are too many stores.
    pub(super) error: Option<String>,
}

impl Findings {
    /// Returns whether a guest may be waiting for its storage.
    pub(super) fn is_failing_for(&self, guest: InstanceId) -> bool {
        self.in_use.get(&guest).is_some_and(|stores| !stores.is_disjoint(&self.failing))
    }

    /// Returns whether each store of a running guest was reached at its last check.
    pub(super) fn work_for(&self, guest: InstanceId) -> bool {
        let works = |store: &Store| {
            let is_reached = self.readings.get(store).is_some_and(|reading| reading.status == StoreStatus::Reached);
            is_reached && !self.failing.contains(store)
        };
        self.in_use.get(&guest).is_some_and(|stores| stores.iter().all(works))
    }

    /// Returns whether a running guest has a disk in a Ceph cluster that refuses this host.
    fn is_blocklisted_for(&self, guest: InstanceId) -> bool {
        let mut readings = self.in_use.get(&guest).into_iter().flatten().filter_map(|store| self.readings.get(store));
        readings.any(|reading| reading.problem == BLOCKLISTED)
    }

    /// Notes which guests run, and returns the folders and devices of those that did not before.
    fn newly_opened(&mut self, domains: &[Domain]) -> BTreeSet<Store> {
        let before = std::mem::take(&mut self.in_use);
        let mut opened = BTreeSet::new();
        for domain in domains.iter().filter(|domain| domain.state == InstanceState::Running) {
            self.in_use.insert(domain.instance, domain.details.stores().collect());
            if !before.contains_key(&domain.instance) {
                opened.extend(domain.details.files.iter().filter_map(GuestFile::store));
            }
        }
        opened
    }

    /// Takes the result of a check, and returns whether the report changes.
    fn record(&mut self, store: Store, mut reading: StoreReading) -> bool {
        let last = self.readings.get(&store);
        if reading.status != StoreStatus::Failed {
            self.failing.remove(&store);
        } else if self.failing.insert(store.clone()) && last.is_some() {
            // One failure may be a server's failover, and is not worth an alert.
            return false;
        }
        // A host that has lost Ceph may still hold locks there, and its guests' clients are still in that cluster.
        if let Some(last) = last
            && reading.client_address.is_empty()
            && !last.client_address.is_empty()
        {
            reading.client_address.clone_from(&last.client_address);
            if reading.identity.is_empty() {
                reading.identity.clone_from(&last.identity);
            }
        }
        let has_changed = last != Some(&reading);
        self.readings.insert(store, reading);
        has_changed
    }

    /// Returns the stores to check, and forgets all others.
    fn choose(&mut self, of_segment: &BTreeSet<Store>) -> BTreeSet<Store> {
        let mut all = self.own.iter().chain(of_segment.difference(&self.own));
        let chosen: BTreeSet<Store> = all.by_ref().take(STORES_MAX).cloned().collect();
        self.error = all.next().map(|_| {
            format!(
                "guests use more than {STORES_MAX} stores, and the rest are checked only at a start; split the segment"
            )
        });
        self.readings.retain(|store, _| chosen.contains(store));
        self.failing.retain(|store| chosen.contains(store));
        chosen
    }
}

/// Takes an inventory. It waits briefly for new stores, so that the log learns of a guest and of the identity of its
/// storage in one entry: the host may die before the next.
pub(in crate::agent) async fn listed<E: AgentEnvironment>(shared: &Shared<E>, domains: &[Domain]) {
    let Some(access) = &shared.monitors.storage else { return };
    let own: BTreeSet<Store> = domains.iter().flat_map(|domain| domain.details.stores()).collect();
    let before = std::mem::replace(&mut shared.findings().stores.own, own.clone());
    if own != before {
        shared.guests.stores_changed.notify_one();
    }
    let until = shared.clock.now() + FIRST_READING_WAIT;
    let opened = shared.findings().stores.newly_opened(domains);
    let checks = opened.intersection(&before).map(|store| check_again(shared, &**access, store));
    // A store that does not answer keeps its last reading.
    drop(E::Runtime::timeout(FIRST_READING_WAIT.into(), join_all(checks)).await);
    for store in own.difference(&before) {
        while !shared.findings().stores.readings.contains_key(store) && shared.clock.now() < until {
            E::Runtime::sleep(FIRST_READING_POLL).await;
        }
    }
}

/// A guest is bound to the identities that are reported with its start, and a path may have changed just before.
async fn check_again<E: AgentEnvironment>(shared: &Shared<E>, access: &dyn StorageAccess, store: &Store) {
    let reading = access.check(store).await;
    if reading.status != StoreStatus::Failed {
        shared.findings().stores.record(store.clone(), reading);
    }
}

/// The directory for heartbeats is checked too: hosts that each have their own would never see each other's.
fn stores_of(segment: &SegmentStorage) -> BTreeSet<Store> {
    let mut stores = segment.stores.clone();
    if let Some(HeartbeatStore::Directory(path)) = &segment.heartbeat {
        stores.insert(Store::Folder { path: path.clone(), mount: String::new() });
    }
    stores
}

/// Records a reading together with the kind of its address. Returns whether the report changes.
fn take_reading<E: AgentEnvironment>(
    shared: &Shared<E>,
    access: &dyn StorageAccess,
    store: Store,
    mut reading: StoreReading,
) -> bool {
    let mut has_changed = false;
    if !reading.client_address.is_empty() {
        let is_movable = access.is_movable(&reading.client_address);
        has_changed = shared.findings().ceph_clients.note_own_address(&mut reading, is_movable);
    }
    has_changed |= shared.findings().stores.record(store, reading);
    has_changed
}

/// Checks each store once in every interval. Never returns.
pub(super) async fn run<E: AgentEnvironment>(shared: &Shared<E>, access: &dyn StorageAccess) {
    // When each store is checked next; `None` while its check is under way.
    let mut schedule: BTreeMap<Store, Option<Millis>> = BTreeMap::new();
    let mut checks = FuturesUnordered::new();
    let mut segment = None;
    let mut has_other_stores = false;
    let mut has_news = false;
    loop {
        let newest = shared.guests.custody().storage.clone();
        if std::mem::take(&mut has_other_stores) || newest != segment {
            segment = newest;
            let chosen = shared.findings().stores.choose(&segment.as_deref().map(stores_of).unwrap_or_default());
            access.retain(&chosen);
            schedule.retain(|store, _| chosen.contains(store));
            for store in chosen {
                schedule.entry(store).or_insert(Some(Millis::ZERO));
            }
            has_news = true;
        }
        let now = shared.clock.now();
        for (store, next) in &mut schedule {
            if next.take_if(|due| *due <= now).is_some() {
                let store = store.clone();
                checks.push(async move { (access.check(&store).await, store) });
            }
        }
        let mut tick = std::pin::pin!(E::Runtime::sleep(TICK.into()));
        loop {
            tokio::select! {
                biased;
                Some((reading, store)) = checks.next(), if !checks.is_empty() => {
                    if let Some(next) = schedule.get_mut(&store) {
                        *next = Some(shared.clock.now() + INTERVAL);
                        has_news |= take_reading(shared, access, store, reading);
                    }
                }
                () = shared.guests.stores_changed.notified() => {
                    has_other_stores = true;
                    break;
                }
                () = &mut tick => break,
            }
        }
        if std::mem::take(&mut has_news) {
            shared.amend_report();
        }
    }
}

/// Stops the guests that are being recovered elsewhere, when only Ceph's refusal can tell this host of its fence. They
/// cannot write any more, but would keep answering on their addresses. Never returns.
pub(super) async fn stop_cut_off_guests<E: AgentEnvironment>(shared: &Shared<E>) {
    loop {
        E::Runtime::sleep(CUT_OFF_INTERVAL).await;
        // Controllers that it hears say themselves what is to be stopped.
        if shared.machine().lease_left(shared.clock.now()) > Millis::ZERO {
            continue;
        }
        for &instance in &shared.guests.custody().behind_blocklist {
            if shared.findings().stores.is_blocklisted_for(instance) {
                let outcome = shared.hypervisor.operate(instance, Operation::Destroy, INTERVAL.into()).await;
                tracing::warn!(host = %shared.host, %instance, ?outcome, "stopping a guest: Ceph has blocklisted this host");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn device(number: usize) -> Store {
        Store::Device(format!("/dev/vg/{number}"))
    }

    #[test]
    fn only_a_change_or_a_second_failure_in_a_row_is_reported() {
        let works = StoreReading::identified("a".into());
        let fails = StoreReading::with_problem(StoreStatus::Failed, "why");
        let mut findings = Findings::default();
        let readings = [&works, &works, &fails, &works, &fails, &fails, &fails, &works];
        let reported = readings.map(|reading| findings.record(device(1), reading.clone()));
        assert_eq!(reported, [true, false, false, false, false, true, false, true]);
    }

    #[test]
    fn a_failing_store_excuses_only_the_guests_that_use_it() {
        let guests = [InstanceId([1; 16]), InstanceId([2; 16])];
        let in_use = [(guests[0], [device(1)].into()), (guests[1], [device(2)].into())].into();
        let mut findings = Findings { in_use, ..Findings::default() };
        findings.record(device(1), StoreReading::with_problem(StoreStatus::Failed, "why"));
        assert_eq!(guests.map(|guest| findings.is_failing_for(guest)), [true, false]);
        assert_eq!(guests.map(|guest| findings.work_for(guest)), [false, false], "the second was not checked");
        findings.record(device(2), StoreReading::identified("a".into()));
        assert_eq!(guests.map(|guest| findings.work_for(guest)), [false, true]);
    }

    #[test]
    fn past_the_limit_a_host_checks_its_own_stores_first_and_says_so() {
        let mut findings = Findings { own: [device(99_999)].into(), ..Findings::default() };
        let chosen = findings.choose(&(0..STORES_MAX).map(device).collect());
        assert_eq!(chosen.len(), STORES_MAX);
        assert!(chosen.contains(&device(99_999)) && findings.error.is_some());
    }

    #[test]
    fn a_failed_check_of_ceph_keeps_the_identity_that_belongs_to_the_address() {
        let pool = Store::Ceph(Default::default());
        let works = StoreReading { client_address: "192.0.2.1".into(), ..StoreReading::identified("cluster a".into()) };
        let fails = StoreReading::with_problem(StoreStatus::Failed, "why");
        let mut findings = Findings::default();
        for reading in [&works, &fails, &fails] {
            findings.record(pool.clone(), reading.clone());
        }
        assert_eq!(
            findings.readings[&pool],
            StoreReading { status: StoreStatus::Failed, problem: "why".into(), ..works }
        );
    }
}
