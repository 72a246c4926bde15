//! The recorder: writes down what the simulation's hardware, controllers and clients do, in order.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use quorumfence_drivers::lab::{self, FactKind, GuestChange, Laboratory, Versions};
use quorumfence_machine::BootId;
use quorumfence_machine::{
    ClusterTime, ControllerId, HostId, InstanceId, InstanceState, InvariantViolation, LogIndex, Millis, State,
    StateKind,
};
use quorumfence_proto::pb;
use quorumfence_raft::{AppliedEntry, ApplyObserver};

use super::disk::SimDisk;
use super::durable_stores::DurableStores;
use crate::journal::Journal;
use crate::observation::{Cause, Observation, Seen};
use crate::rng::mix;
use crate::verdict::{Broken, Checker};

/// The state is fingerprinted after every so many entries.
const DIGEST_EVERY: u64 = 16;

/// The record of one run. Clones write into the same record.
#[derive(Debug, Clone)]
pub(super) struct Record {
    laboratory: Laboratory,
    inner: Arc<Mutex<Inner>>,
}

#[derive(Debug, Default)]
struct Inner {
    history: Vec<Observation>,
    /// Facts of the laboratory that are in the history.
    facts: usize,
    checker: Checker,
    broken: Option<Broken>,
    /// The first state that contradicted itself.
    flawed: Option<Broken>,
    /// The newest entry that anybody applied, and the cluster's clock behind it.
    clock: (LogIndex, ClusterTime),
    /// The versions that the log has of each guest, as of that entry.
    versions: BTreeMap<InstanceId, Versions>,
    /// The stale records that the log has found, each with its order.
    stale_records: BTreeSet<(InstanceId, quorumfence_machine::Token)>,
    /// The guests that the log has as stopped, as of that entry.
    stopped: BTreeSet<InstanceId>,
    /// Those of them that have been started, each with its host.
    unreported: BTreeMap<InstanceId, HostId>,
    /// The guests that were shut down by hand and that the log does not have as stopped yet, each with its host's boot.
    shut_down: BTreeMap<InstanceId, (HostId, BootId)>,
    journal: Journal,
    durable_stores: DurableStores,
}

impl Record {
    pub(super) fn new(laboratory: Laboratory) -> Self {
        Self { laboratory, inner: Arc::default() }
    }

    /// Writes down what was just seen, after everything that the hardware did before.
    pub(super) fn see(&self, seen: Seen) {
        let now = self.laboratory.now();
        self.catch_up().take(Observation { at: now, seen });
    }

    /// Tells the checkers what the hardware has done since they last heard of it.
    fn catch_up(&self) -> MutexGuard<'_, Inner> {
        let facts = self.laboratory.facts_from(self.lock().facts);
        let mut inner = self.lock();
        inner.facts += facts.len();
        for fact in facts {
            let seen = told(fact.what);
            inner.follow_unreported_runs(fact.at, &seen);
            inner.take(Observation { at: fact.at, seen });
        }
        inner
    }

    /// Remembers the first state that contradicts itself. It breaks the run in the end, unless a promise did so before: the
    /// judges must see by public facts what comes of it.
    fn accept(&self, controller: ControllerId, at: LogIndex, flaws: &[InvariantViolation]) {
        if flaws.is_empty() {
            return;
        }
        self.doubt("state", format!("the state of {controller} contradicts itself behind {at}: {flaws:?}"));
    }

    /// Hears what the cluster's clock says behind an entry. Permits and windows end by it, so it must not go back.
    fn read_clock(&self, at: LogIndex, clock: ClusterTime) {
        let (last, before) = self.lock().clock;
        if at <= last {
            return;
        }
        self.lock().clock = (at, clock);
        if clock < before {
            self.doubt("state", format!("the cluster's clock goes back at {at}, by {} ms", before.0 - clock.0));
        }
    }

    /// Tells the checkers which versions of guests' disks and state an entry has recorded, the first time that it is
    /// applied.
    fn read_versions(&self, at: LogIndex, state: &State) {
        if at <= self.lock().clock.0 {
            return;
        }
        for former in state.hosts().filter_map(|host| state.definitions_on(&host.id)) {
            for (instance, departure) in former.departures.iter().filter(|(_, row)| row.other_disks().is_some()) {
                if self.lock().stale_records.insert((*instance, departure.order)) {
                    let (host, change) = (former.host.clone(), GuestChange::StaleRecordFound);
                    self.see(Seen::Changed { instance: *instance, host, change });
                }
            }
        }
        for guest in state.instances() {
            let versions = Versions::of(&guest.definition, state.state_copy(&(guest.id, StateKind::Tpm)));
            let Some(versions) = versions else { continue };
            if self.lock().versions.insert(guest.id, versions) != Some(versions) {
                let change = GuestChange::Recorded(versions);
                self.see(Seen::Changed { instance: guest.id, host: guest.owner.clone(), change });
            }
        }
    }

    /// Notes which guests the log has as stopped, the first time that an entry is applied.
    fn read_stopped(&self, at: LogIndex, state: &State) {
        let now = self.laboratory.now();
        // The checkers must hear of a guest's end before they hear that it was reported.
        let awaits_report = !self.lock().shut_down.is_empty();
        let inner = &mut *if awaits_report { self.catch_up() } else { self.lock() };
        if at > inner.clock.0 {
            inner.follow_shutdowns(now, state);
            let stopped = state.instances().filter(|guest| guest.state == InstanceState::Stopped);
            inner.stopped = stopped.map(|guest| guest.id).collect();
            inner.unreported.retain(|id, _| inner.stopped.contains(id));
        }
    }

    /// Remembers what must not be, and is no fact that the judges know, in the same way.
    pub(super) fn doubt(&self, promise: &'static str, why: String) {
        let at = self.laboratory.now();
        self.lock().flawed.get_or_insert(Broken { promise, at, why });
    }

    /// Hears that a controller grants a vote.
    pub(super) fn granted(&self, voter: ControllerId, vote: &pb::RaftVote) {
        let why = self.lock().durable_stores.lacks_vote(voter, vote);
        if let Some(why) = why {
            self.doubt("S6", why);
        }
    }

    /// Hears that a follower acknowledges a snapshot that ends with this entry.
    pub(super) fn acknowledged_snapshot(&self, follower: ControllerId, last: LogIndex) {
        let why = self.lock().durable_stores.lacks_snapshots_end(follower, last);
        if let Some(why) = why {
            self.doubt("S6", why);
        }
    }

    /// Asks nothing more of a controller's durable storage: what it lacks is the world's doing.
    pub(super) fn excuse(&self, controller: ControllerId) {
        self.lock().durable_stores.excused.insert(controller);
    }

    /// Returns the first broken promise.
    pub(super) fn broken(&self) -> Option<Broken> {
        self.lock().broken.clone()
    }

    /// Returns everything that was seen, and how often each promise was judged.
    pub(super) fn close(&self) -> (Vec<Observation>, BTreeMap<&'static str, u64>) {
        self.see(Seen::Closed);
        let mut inner = self.lock();
        inner.broken = inner.broken.take().or(inner.flawed.take());
        let judged = inner.checker.judged();
        (std::mem::take(&mut inner.history), judged)
    }

    /// Returns what the log said.
    pub(super) fn journal(&self) -> Journal {
        self.lock().journal.clone()
    }

    /// Notes that a guest is about to be shut down by hand.
    pub(super) fn expect_stop_report(&self, instance: InstanceId) {
        for host in self.laboratory.runs_on(instance) {
            if let Some(boot) = self.laboratory.boot(&host) {
                self.lock().shut_down.insert(instance, (host, boot));
            }
        }
    }

    /// Returns the witness of one controller, which has this disk.
    pub(super) fn clerk(&self, controller: ControllerId, disk: SimDisk) -> Arc<dyn ApplyObserver> {
        self.lock().durable_stores.disks.insert(controller, disk);
        Arc::new(Clerk { record: self.clone(), controller })
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Inner {
    fn follow_unreported_runs(&mut self, at: Millis, seen: &Seen) {
        if let Seen::Started { instance, host, token: None } = seen
            // The report of its shutdown may still be on its way into the log.
            && (self.stopped.contains(instance) || self.shut_down.contains_key(instance))
        {
            self.unreported.insert(*instance, host.clone());
        } else if let Seen::PowerOff { host, .. } = seen {
            let lost: Vec<_> = self.unreported.extract_if(.., |_, runs_on| runs_on == host).collect();
            for (instance, _) in lost {
                self.take(Observation { at, seen: Seen::RunNotReported { instance } });
            }
        }
    }

    /// A shutdown binds the cluster once the guest's owner has reported it. That goes by the reported state alone, and
    /// not by what the log concludes from it.
    fn follow_shutdowns(&mut self, at: Millis, state: &State) {
        for (instance, (host, boot)) in std::mem::take(&mut self.shut_down) {
            let Some((guest, row)) = state.instance(&instance).zip(state.host(&host)) else { continue };
            if row.up_boot() != Some(boot) || row.announced_stop().is_some() || guest.owner != host {
                continue;
            }
            if guest.state != InstanceState::Stopped {
                self.shut_down.insert(instance, (host, boot));
            } else if !self.stopped.contains(&instance) {
                self.take(Observation { at, seen: Seen::StopReported { instance } });
            }
        }
    }

    fn take(&mut self, observation: Observation) {
        if let Seen::Started { instance, .. } = &observation.seen {
            self.shut_down.remove(instance);
        }
        if self.broken.is_none() {
            self.broken = self.checker.see(&observation);
        }
        self.history.push(observation);
    }
}

pub fn told(fact: FactKind) -> Seen {
    match fact {
        FactKind::PowerOff { host, cause: lab::Cause::Bmc } => Seen::PowerOff { host, cause: Cause::Bmc },
        FactKind::PowerOff { host, cause: lab::Cause::Outside } => Seen::PowerOff { host, cause: Cause::Outside },
        FactKind::PowerOff { host, cause: lab::Cause::Watchdog } => Seen::PowerOff { host, cause: Cause::Watchdog },
        FactKind::PowerOn { host, boot } => Seen::PowerOn { host, boot },
        FactKind::Blocklist { host, is_listed } => {
            Seen::Host { host, fact: crate::observation::HostFact::Blocklist { is_listed } }
        }
        FactKind::LocksReleased { by, living } => {
            Seen::Host { host: by, fact: crate::observation::HostFact::ReleasedLocks { living } }
        }
        FactKind::OffOrdered { host } => Seen::OffTaken { host },
        FactKind::Started { instance, host, token } => Seen::Started { instance, host, token },
        FactKind::Ended { instance, host } => Seen::Ended { instance, host },
        FactKind::Changed { instance, host, change } => Seen::Changed { instance, host, change },
        FactKind::Corrupted { instance, writers } => Seen::Corrupted { instance, writers },
    }
}

/// Sees what one controller applies.
struct Clerk {
    record: Record,
    controller: ControllerId,
}

impl ApplyObserver for Clerk {
    fn applied(&self, passage: &AppliedEntry<'_>) {
        let AppliedEntry { at, term, entry, events, state } = passage;
        self.record.lock().journal.note(*at, *entry);
        let why = self.record.lock().durable_stores.lacks_entry(*at, *term);
        if let Some(why) = why {
            self.record.doubt("S6", why);
        }
        self.record.accept(self.controller, *at, &state.check());
        self.record.read_versions(*at, state);
        self.record.read_stopped(*at, state);
        self.record.read_clock(*at, state.cluster().map(|cluster| cluster.clock).unwrap_or_default());
        self.record.see(Seen::Applied {
            controller: self.controller,
            index: *at,
            content: hash(&format!("{term} {entry:?}")),
            events: events.to_vec(),
            digest: (at.0 % DIGEST_EVERY == 0).then(|| state.digest().to_string()),
        });
    }

    fn installed(&self, at: LogIndex, _state: &State) {
        self.record.see(Seen::Installed { controller: self.controller, index: at });
    }
}

fn hash(text: &str) -> u64 {
    text.bytes().fold(0, |state, byte| mix(state ^ u64::from(byte)))
}

#[cfg(test)]
mod tests {
    use quorumfence_drivers::lab::Latencies;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_state_that_contradicts_itself_breaks_the_run_in_the_end() {
        let record = Record::new(Laboratory::open(Latencies::default()));
        let controller = ControllerId(2);
        record.accept(controller, LogIndex(16), &[]);
        record.accept(
            controller,
            LogIndex(32),
            &[InvariantViolation::ControllerUnallocated { controller: ControllerId(9) }],
        );
        assert_eq!(record.broken(), None);
        record.close();
        let broken = record.broken().expect("it was told");
        assert_eq!(broken.promise, "state");
        assert!(broken.why.starts_with("the state of controller-2 contradicts itself behind #32: "), "{broken}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_clock_that_goes_back_in_the_log_breaks_the_run_and_a_replica_that_lags_does_not() {
        let verdict = |readings: [(u64, u64); 3]| {
            let record = Record::new(Laboratory::open(Latencies::default()));
            readings.into_iter().for_each(|(at, clock)| record.read_clock(LogIndex(at), ClusterTime(clock)));
            record.close();
            record.broken().map(|broken| broken.why)
        };
        assert_eq!(verdict([(5, 900), (4, 800), (6, 900)]), None);
        assert_eq!(verdict([(4, 800), (5, 900), (6, 899)]).unwrap(), "the cluster's clock goes back at #6, by 1 ms");
    }
}
