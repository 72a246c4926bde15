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

    fn due_from(&self, first: Option<&HostId>) -> Option<HostId> {
        let later = first.and_then(|first| self.agenda.first_from(first));
        later.or(self.agenda.hosts().next()).cloned()
    }
}
