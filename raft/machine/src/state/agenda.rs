//! Agenda: the hosts that a loop has to look at, because they have changed or their deadline has come.

use std::collections::BTreeSet;

use super::State;
use crate::id::HostId;
use crate::time::Millis;
use crate::token::LogIndex;

/// A set of hosts that are due, and a queue of those that will be. A host may be due without need, but never the reverse.
#[derive(Debug, Clone, Default)]
pub struct Agenda {
    due: BTreeSet<HostId>,
    deadlines: BTreeSet<(Millis, HostId)>,
    /// The last entry whose hosts were added.
    as_of: Option<LogIndex>,
}

impl Agenda {
    /// Adds the hosts that entries have concerned since the last call. The first call adds all.
    pub fn add_changed(&mut self, state: &State) {
        match state.hosts_changed_after(self.as_of) {
            Some(changed) => self.due.extend(changed.into_iter().cloned()),
            None => self.due.extend(state.hosts.keys().cloned()),
        }
        self.as_of = Some(state.last_entry());
    }

    /// Adds the hosts whose deadline is `now` or earlier.
    pub fn add_overdue(&mut self, now: Millis) {
        while self.deadlines.first().is_some_and(|(deadline, _)| *deadline <= now) {
            self.due.extend(self.deadlines.pop_first().map(|(_, host)| host));
        }
    }

    /// Adds one host.
    pub fn add(&mut self, host: &HostId) {
        self.due.insert(host.clone());
    }

    /// Takes a host off the agenda until it changes, or until a deadline.
    pub fn dismiss(&mut self, host: &HostId, until: Option<Millis>) {
        self.due.remove(host);
        if let Some(deadline) = until {
            self.deadlines.insert((deadline, host.clone()));
        }
    }

    /// Moves a host's deadline, if it has one at `from`.
    pub fn postpone(&mut self, host: &HostId, from: Millis, to: Millis) {
        if self.deadlines.remove(&(from, host.clone())) {
            self.deadlines.insert((to, host.clone()));
        }
    }

    /// Returns the hosts that are due, by name.
    pub fn hosts(&self) -> impl Iterator<Item = &HostId> {
        self.due.iter()
    }

    /// Returns whether so many hosts are due that a pass over all is quicker than a lookup for each.
    pub(crate) fn is_crowded(&self, state: &State) -> bool {
        self.due.len() * 8 > state.hosts.len()
    }

    /// Returns the first host that is due, from a name on.
    pub fn first_from(&self, name: &HostId) -> Option<&HostId> {
        self.due.range(name..).next()
    }

    /// Returns the hosts that are due, and takes them off the agenda.
    pub fn take(&mut self) -> BTreeSet<HostId> {
        std::mem::take(&mut self.due)
    }
}
