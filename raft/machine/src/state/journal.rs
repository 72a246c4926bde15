//! Journal: which hosts the recent entries have concerned, so that a loop need not look at the others.
//!
//! An entry concerns a host if it writes the host's row, or the row of a guest that the host owns, owned or lists. The
//! journal is not stored, digested or compared.

use std::collections::{BTreeSet, VecDeque};

use super::{State, instance};
use crate::id::HostId;
use crate::time::WallMillis;
use crate::token::LogIndex;

/// Readers come several times a second. One that has missed more than this looks at every host, which costs about as
/// much.
const LINES_MAX: usize = 16_384;

#[derive(Debug, Clone, Default)]
pub(super) struct Journal {
    /// Oldest first.
    lines: VecDeque<(LogIndex, HostId)>,
    /// It has the lines of all entries after this one.
    complete_after: LogIndex,
    /// The wall time of the entry that is being applied.
    wall: WallMillis,
}

impl PartialEq for Journal {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for Journal {}

impl State {
    /// Returns the last entry that was applied.
    pub(crate) fn last_entry(&self) -> LogIndex {
        self.cluster().map(|cluster| cluster.applied).unwrap_or_default()
    }

    /// Returns the wall time of the entry that is being applied. It means nothing outside `apply`.
    pub(super) fn entry_wall(&self) -> WallMillis {
        self.journal.wall
    }

    /// Returns the hosts that the entries after `as_of` have concerned, or `None` if that is not known.
    pub(crate) fn hosts_changed_after(&self, as_of: Option<LogIndex>) -> Option<BTreeSet<&HostId>> {
        let as_of = as_of?;
        if as_of < self.journal.complete_after || as_of > self.last_entry() {
            return None;
        }
        let newer = self.journal.lines.iter().rev().take_while(|(at, _)| *at > as_of);
        Some(newer.map(|(_, host)| host).collect())
    }
}

/// Begins the journal of a state that was loaded.
pub(super) fn begin(state: &mut State) {
    take_concerned_hosts(state);
    state.journal = Journal { lines: VecDeque::new(), complete_after: state.last_entry(), wall: WallMillis(0) };
}

/// Notes the wall time of the entry that is about to be applied.
pub(super) fn begin_entry(state: &mut State, wall: WallMillis) {
    state.journal.wall = wall;
}

/// Adds the entry that has just been applied.
pub(super) fn record(state: &mut State) {
    let at = state.last_entry();
    let hosts = take_concerned_hosts(state);
    let journal = &mut state.journal;
    for host in hosts {
        if journal.lines.len() == LINES_MAX
            && let Some((oldest, _)) = journal.lines.pop_front()
        {
            journal.complete_after = oldest;
        }
        journal.lines.push_back((at, host));
    }
}

fn take_concerned_hosts(state: &mut State) -> BTreeSet<HostId> {
    // These concern no host, but their lists of writes must not grow for ever.
    state.notifications.take_writes();
    state.rules.take_writes();
    state.incidents.take_writes();
    state.desired.take_writes();
    state.definitions.take_writes();

    let mut hosts = BTreeSet::from_iter(state.hosts.take_writes().keys);
    let guests = state.instances.take_writes();
    for group in guests.groups {
        if let instance::Group::OwnedBy(owner) = group {
            hosts.insert(owner);
        }
    }
    for guest in guests.keys {
        hosts.extend(state.hosts_listing(guest).map(|host| host.id.clone()));
    }
    hosts
}
