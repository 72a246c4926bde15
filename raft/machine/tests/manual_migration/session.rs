//! Model of an agent session: the reports that controllers hold, as in `node/core/src/controller/local_state.rs`.

use quorumfence_machine::inventory::{differs, listed_in};
use quorumfence_machine::{AgentReport, HostId, LogIndex, Millis, State};

use crate::rng::Rng;

/// Lists of one host that are on their way into the log at once.
const PROPOSED_MAX: usize = 3;

/// An agent's session with the controllers.
#[derive(Debug, Default)]
pub(crate) struct Session {
    /// The newest list, while the state does not hold what it says.
    pending: Option<AgentReport>,
    /// The newest list, while the state does, with when the one was made that the state had then.
    settled: Option<(AgentReport, Option<Millis>)>,
    /// What was proposed and is not committed yet. Each controller proposes by itself, so an older list may come last.
    proposed: Vec<AgentReport>,
}

impl Session {
    /// Receives a report.
    pub(crate) fn receive(&mut self, state: &State, host: &HostId, report: AgentReport) {
        self.disconnect();
        if differs(state, host, &report) {
            self.pending = Some(report);
        } else {
            let listed = listed_in(state, host, report.boot);
            self.settled = Some((report, listed));
        }
    }

    /// Forgets the reports of a closed session. Those that were proposed are still committed.
    pub(crate) fn disconnect(&mut self) {
        (self.pending, self.settled) = (None, None);
    }

    /// Compares the held report with the state after an entry. `asked` is the entry that an inventory must postdate.
    pub(crate) fn sort(&mut self, state: &State, host: &HostId, asked: Option<LogIndex>) {
        if let Some(report) = self.pending.take_if(|report| !differs(state, host, report)) {
            let listed = listed_in(state, host, report.boot);
            self.settled = Some((report, listed));
        }
        let is_pending = |(report, listed): &mut (AgentReport, Option<Millis>)| {
            let newest = listed_in(state, host, report.boot);
            let is_overtaken = newest != *listed && newest.is_some_and(|newest| newest < report.listed);
            if is_overtaken {
                *listed = newest;
            }
            let has_answered = asked.is_some() && report.as_of >= asked;
            (is_overtaken || has_answered) && differs(state, host, report)
        };
        if let Some((report, _)) = self.settled.take_if(is_pending) {
            self.pending = Some(report);
        }
    }

    /// Proposes the pending report, once.
    pub(crate) fn propose(&mut self) {
        let is_new = |report: &&AgentReport| self.proposed.len() < PROPOSED_MAX && !self.proposed.contains(report);
        if let Some(report) = self.pending.as_ref().filter(is_new) {
            self.proposed.push(report.clone());
        }
    }

    pub(crate) fn has_proposed(&self) -> bool {
        !self.proposed.is_empty()
    }

    /// Returns one of the proposed lists, which is committed now.
    pub(crate) fn commit(&mut self, rng: &mut Rng) -> Option<AgentReport> {
        self.has_proposed().then(|| self.proposed.remove(rng.below(self.proposed.len())))
    }
}
