//! The recorder: keeps what was seen with its time, and has it judged in the order of that.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use anyhow::ensure;
use quorumfence_drivers::lab::{FactKind, Laboratory};
use quorumfence_machine::{BootId, ControllerId, Destination, Event, HostId, InstanceId, LogIndex, Millis};
use quorumfence_node_server::telemetry::apply_observer;
use quorumfence_node_server::telemetry::apply_observer::{ObserverEvent, ObserverRecord};

use super::clock::Bend;
use crate::observation::{Observation, Seen};
use crate::verdict::{Broken, Checker};
use crate::world::ear::{self, Ears, NANOS_PER_MILLI, end_of_milli};
use crate::world::sim::told;

/// The record of one run. Clones write into the same record.
#[derive(Debug, Clone)]
pub(super) struct Record {
    /// When the run began, on the clock that all processes share.
    origin: u64,
    inner: Arc<Mutex<Inner>>,
}

#[derive(Debug, Default)]
struct Inner {
    /// With the time of each, in the order of arrival.
    seen: Vec<(u64, Seen)>,
    board: Board,
    /// How the clocks of controllers go that are not this machine's.
    bends: BTreeMap<ControllerId, Bend>,
    /// What should be here and is not. A history with holes proves nothing.
    lost: Vec<String>,
}

/// What the log says, as far as the nemesis and the end of a run look at it.
#[derive(Debug, Default)]
struct Board {
    last: Option<LogIndex>,
    fenced: BTreeSet<HostId>,
    permitted: BTreeSet<HostId>,
    targets: BTreeMap<InstanceId, HostId>,
    boots: BTreeMap<HostId, BootId>,
    parked: BTreeSet<InstanceId>,
    /// When something was committed last that is no slow retry.
    noise: u64,
}

/// Hosts about which something is under way.
pub(super) struct Troubled {
    /// Those that a quorum lost or that are being fenced.
    pub(super) fenced: Vec<HostId>,
    /// Those that an executor may be switching off.
    pub(super) permitted: Vec<HostId>,
    /// Those on which instances are being started.
    pub(super) targets: Vec<HostId>,
}

/// What came of a run.
pub(super) struct Judged {
    pub(super) history: Vec<Observation>,
    pub(super) broken: Option<Broken>,
    pub(super) judged: BTreeMap<&'static str, u64>,
}

impl Record {
    pub(super) fn begin() -> Self {
        Self { origin: apply_observer::now(), inner: Arc::default() }
    }

    /// Returns the time of the run.
    pub(super) fn now(&self) -> Millis {
        self.millis(apply_observer::now())
    }

    /// Writes down what happens at this moment.
    pub(super) fn see(&self, seen: Seen) {
        let at = apply_observer::now();
        self.lock().seen.push((at, seen));
    }

    /// Writes down that somebody ends an instance, and has it done.
    ///
    /// Whether an instance ended by hand or by itself is told by the moment, so the hand's is that of its effect.
    pub(super) fn see_end(&self, laboratory: &Laboratory, instance: InstanceId, word: Seen, end: impl FnOnce()) {
        let known = *laboratory.fact_count().borrow();
        end();
        let ended = |what: &FactKind| matches!(what, FactKind::Ended { instance: gone, .. } if *gone == instance);
        let effect = laboratory.facts_from(known).into_iter().find(|fact| ended(&fact.what));
        let at = effect.map_or_else(apply_observer::now, |fact| self.nanos(fact.at));
        self.lock().seen.push((at, word));
    }

    /// Writes down what controllers say at a socket, for as long as the ears live.
    pub(super) fn listen(&self, socket: &Path) -> io::Result<Ears> {
        let record = self.clone();
        ear::listen(socket, move |line| match line {
            Ok(line) => record.hear(line),
            Err(what) => record.lose(what),
        })
    }

    /// Writes down what a controller said.
    pub(super) fn hear(&self, line: ObserverRecord) {
        let mut inner = self.lock();
        let at_ns = inner.bends.get(&line.controller).map_or(line.at_ns, |bend| bend.straight(line.at_ns));
        if let ObserverEvent::Applied { index, events, .. } = &line.said {
            inner.board.take(*index, events, at_ns);
        }
        inner.seen.push(ear::seen(ObserverRecord { at_ns, ..line }));
    }

    /// Notes by which clocks a controller speaks.
    pub(super) fn bend(&self, id: ControllerId, bend: Bend) {
        self.lock().bends.insert(id, bend);
    }

    /// Notes that something was seen and cannot be told.
    pub(super) fn lose(&self, what: String) {
        self.lock().lost.push(what);
    }

    /// Returns the hosts about which something is under way.
    pub(super) fn troubled(&self) -> Troubled {
        let Board { fenced, permitted, targets, .. } = &self.lock().board;
        Troubled {
            fenced: fenced.iter().cloned().collect(),
            permitted: permitted.iter().cloned().collect(),
            targets: targets.values().cloned().collect(),
        }
    }

    /// Returns the hosts that are in the boot that the log admitted.
    pub(super) fn admitted(&self, laboratory: &Laboratory) -> Vec<HostId> {
        let inner = self.lock();
        let stands = |(host, boot): &(&HostId, &BootId)| laboratory.boot(host).as_ref() == Some(*boot);
        inner.board.boots.iter().filter(stands).map(|(host, _)| host.clone()).collect()
    }

    /// Returns whether the log has every host in the boot that it is in, and nothing under way.
    pub(super) fn is_settled(&self, laboratory: &Laboratory, hosts: &[&HostId]) -> bool {
        let inner = self.lock();
        let Board { fenced, targets, boots, parked, .. } = &inner.board;
        let stands = |host: &&HostId| laboratory.boot(host).is_some_and(|boot| boots.get(*host) == Some(&boot));
        fenced.is_empty() && targets.is_empty() && parked.is_empty() && hosts.iter().all(stands)
    }

    /// Returns for how long neither the log nor the hardware has changed.
    pub(super) fn quiet_for(&self, laboratory: &Laboratory) -> Millis {
        let facts = *laboratory.fact_count().borrow();
        let last = laboratory.facts_from(facts.saturating_sub(1)).pop().map_or(Millis::ZERO, |fact| fact.at);
        (self.now() - last).min(self.now() - self.millis(self.lock().board.noise))
    }

    /// Judges everything so far, or up to `Closed`.
    ///
    /// # Errors
    ///
    /// Something that was seen is missing.
    pub(super) fn judge(&self, laboratory: &Laboratory) -> anyhow::Result<Judged> {
        let mut seen = {
            let inner = self.lock();
            ensure!(
                inner.lost.is_empty(),
                "the history has gaps, so the run is inconclusive: {}",
                inner.lost.join("; ")
            );
            inner.seen.clone()
        };
        for fact in laboratory.facts() {
            // Facts carry whole milliseconds; their causes are never in the same one as they.
            let at = end_of_milli(self.nanos(fact.at));
            seen.push((at, told(fact.what)));
        }
        seen.sort_by_key(|(at, seen)| (!matches!(seen, Seen::Opened { .. }), *at));
        let end = seen.iter().rposition(|(_, seen)| *seen == Seen::Closed).map_or(seen.len(), |end| end + 1);
        seen.truncate(end);
        let mut checker = Checker::on_a_real_machine();
        let mut history = Vec::with_capacity(seen.len());
        for (at, seen) in seen {
            let observation = Observation { at: self.millis(at), seen };
            checker.see(&observation);
            history.push(observation);
        }
        Ok(Judged { history, broken: checker.broken().cloned(), judged: checker.judged() })
    }

    fn millis(&self, at: u64) -> Millis {
        Millis(at.saturating_sub(self.origin) / NANOS_PER_MILLI)
    }

    fn nanos(&self, at: Millis) -> u64 {
        self.origin + at.0 * NANOS_PER_MILLI
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Board {
    fn take(&mut self, index: LogIndex, events: &[Event], at: u64) {
        if self.last.is_some_and(|last| index <= last) {
            return;
        }
        self.last = Some(index);
        if !events.is_empty() {
            self.noise = self.noise.max(at);
        }
        for event in events {
            self.turn(event);
        }
    }

    fn turn(&mut self, event: &Event) {
        if let Event::FenceAttemptFailed { host, .. } | Event::HostFenced { host, .. } = event {
            self.permitted.remove(host);
        } else if let Event::PermitGranted { host, .. } = event {
            self.permitted.insert(host.clone());
        } else if let Event::HostLost { host, .. } | Event::FenceDecided { host, .. } = event {
            self.fenced.insert(host.clone());
        } else if let Event::HostRegained { host } = event {
            self.fenced.remove(host);
        } else if let Event::HostAdmitted { host, boot } = event {
            self.fenced.remove(host);
            self.boots.insert(host.clone(), *boot);
        } else if let Event::RecoveryPlanned { instance, to, .. } = event {
            match to {
                Destination::Host { host, .. } => {
                    self.targets.insert(*instance, host.clone());
                    self.parked.remove(instance);
                }
                Destination::Parked(_) => {
                    self.targets.remove(instance);
                    self.parked.insert(*instance);
                }
            }
        } else if let Event::InstanceStarted { instance, .. } | Event::StartRefused { instance, .. } = event {
            self.targets.remove(instance);
        } else if let Event::InstanceMoved { instance, .. } = event {
            self.targets.remove(instance);
            self.parked.remove(instance);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::thread::sleep;
    use std::time::Duration;

    use quorumfence_drivers::lab::Latencies;
    use quorumfence_machine::SystemUuid;

    use super::*;
    use crate::scenario::Vm;
    use crate::world::sim::{described, host, instance};

    /// Seed 1798040754: the hand that ended a guest was written down a millisecond before the guest's end.
    #[test]
    fn who_ends_an_instance_and_its_end_share_a_moment() {
        let laboratory = Laboratory::open(Latencies::default());
        let record = Record::begin();
        let (host, instance) = (host(1), instance(1));
        let word = Seen::Fault { what: "instance vm1a end".into() };
        laboratory.add_host(host.clone(), SystemUuid([1; 16]), BootId([1; 16]));
        laboratory.seed_instance(&host, described(instance, &Vm::of("vm1a".into())));
        record.see_end(&laboratory, instance, word.clone(), || {
            sleep(Duration::from_millis(5));
            laboratory.end_instance(instance);
        });
        let history = record.judge(&laboratory).unwrap().history;
        let [.., by, end] = history.as_slice() else { panic!("{history:?}") };
        assert_eq!((by.at, &by.seen, &end.seen), (end.at, &word, &Seen::Ended { instance, host }));
    }
}
