//! Probes: scheduling and execution of active host checks.
//!
//! Heartbeats arrive through `agent_session`; all other evidence is polled. Each probe has a pure `Scheduler` that
//! returns the due requests, and a `probe` function that runs one. A new probe needs a file here and a call in
//! `failure_detector.rs`.

pub(crate) mod bmc;
pub(crate) mod network;
pub(crate) mod trust;

use quorumfence_machine::{Agenda, Host, HostId, Millis, State};

/// The periodic probe of all hosts. It visits a host when that has changed, or when its deadline has come.
#[derive(Debug, Default)]
struct Sweep {
    agenda: Agenda,
    /// Where it resumes. Always starting at the first host would starve the last ones when a round outlasts its interval.
    next: Option<HostId>,
}

/// What a sweep does after the visit to a host.
enum Visit {
    /// There is no room for its probe, so the next tick resumes with it.
    NoRoom,
    /// It visits the host again at this time, or when that changes.
    AgainAt(Millis),
    /// It visits the host again when that changes.
    Done,
}

impl Sweep {
    /// Visits each host that is due once, in turn.
    fn run(&mut self, state: &State, now: Millis, mut visit: impl FnMut(&Host) -> Visit) {
        self.agenda.add_changed(state);
        self.agenda.add_overdue(now);
        let first = self.next.take();
        // Each visit takes its host off the agenda, so the search wraps around by itself.
        while let Some(id) = self.due_from(first.as_ref()) {
            match state.host(&id).map(&mut visit) {
                Some(Visit::NoRoom) => {
                    self.next = Some(id);
                    return;
                }
                Some(Visit::AgainAt(deadline)) => self.agenda.dismiss(&id, Some(deadline)),
                Some(Visit::Done) | None => self.agenda.dismiss(&id, None),
            }
        }
    }

    /// Returns whether the last run had no room for a host that was due.
    fn is_behind(&self) -> bool {
        self.next.is_some()
    }

    fn due_from(&self, first: Option<&HostId>) -> Option<HostId> {
        let later = first.and_then(|first| self.agenda.first_from(first));
        later.or(self.agenda.hosts().next()).cloned()
    }
}

#[cfg(test)]
mod tests {
    use std::hash::{DefaultHasher, Hash, Hasher};

    use quorumfence_machine::{Actor, Change, Enrolment, View, Watched};

    use super::*;
    use crate::sample::{Log, ME, boot, enrolment};

    /// At about every tenth step, changes the maintenance, the password or the ping address of one host.
    pub(super) fn change_some_host(log: &mut Log, step: u64) {
        let mut hasher = DefaultHasher::new();
        step.hash(&mut hasher);
        let [kind, number, value, ..] = hasher.finish().to_le_bytes();
        let hosts = Vec::from_iter(log.state.hosts().map(|host| host.id.clone()));
        let host = hosts[usize::from(number) % hosts.len()].clone();
        let is_on = value % 2 == 0;
        let change = match kind % 20 {
            0 => Change::HostMaintenance { host, reason: is_on.then(|| "work".into()) },
            1 => {
                let devices = enrolment(host.as_str(), &value.to_string());
                Change::HostEnrol { host, enrolment: Enrolment { ping: is_on.then(|| "192.0.2.1".into()), ..devices } }
            }
            _ => return,
        };
        log.apply(Actor::Controller(ME), change).expect("the host is known");
    }

    #[test]
    fn the_sweep_pings_the_hosts_that_a_scan_finds_due() {
        let mut log = Log::of_many(7);
        let mut scheduler = network::Scheduler::default();
        let mut view = View::default();
        let mut pinged = std::collections::BTreeMap::new();
        for step in 0..3000 {
            let now = Millis(step * 700);
            change_some_host(&mut log, step);
            let mut expected = Vec::new();
            for host in log.state.hosts() {
                view.heard(&host.id, boot(1), now, Millis::ZERO);
                let has_address = host.enrolment.as_ref().is_some_and(|enrolment| enrolment.ping.is_some());
                if has_address && pinged.get(&host.id).is_none_or(|at| now - *at >= Millis(30_000)) {
                    expected.push(host.id.clone());
                    pinged.insert(host.id.clone(), now);
                }
            }
            let requests = scheduler.due(&log.state, &Watched::all(&log.state, &view, now), now);
            requests.iter().for_each(|request| scheduler.ended(request));
            assert_eq!(Vec::from_iter(requests.into_iter().map(|request| request.host)), expected, "at {now}");
        }
        assert_eq!(pinged.len(), 7);
    }
}
