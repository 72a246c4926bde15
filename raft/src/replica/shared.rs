//! The applied state in memory, which the state machine writes and everybody else reads.

use std::sync::{Mutex, PoisonError, RwLock};
use std::time::Duration;

use quorumfence_machine::{LogIndex, Record, RecordKey, State};
use tokio::sync::{oneshot, watch};

use super::Members;
use super::jobs::Jobs;
use crate::trail::Trail;
use crate::{Audited, Link};

/// The state and its audit trail, always of the same entry.
#[derive(Debug)]
struct AppliedState {
    state: State,
    trail: Trail,
    /// That entry. It may not be synced yet.
    at: LogIndex,
}

/// What readers share with the state machine.
#[derive(Debug)]
pub(crate) struct Shared {
    held: RwLock<AppliedState>,
    /// Those who wait for a copy of the state after an entry. The requests that a controller may have open limit them.
    copies_wanted: Mutex<Vec<(LogIndex, oneshot::Sender<State>)>>,
    applied: watch::Sender<LogIndex>,
    events: watch::Sender<u64>,
    pub(super) members: watch::Sender<Members>,
    jobs: Jobs,
    /// How long the last snapshot took that was made here.
    pub(super) snapshot_time: watch::Sender<Option<Duration>>,
}

impl Shared {
    pub(super) fn new(state: State, trail: Trail, applied: LogIndex, members: Members) -> Self {
        let newest = newest_event(&state, 0);
        Self {
            held: RwLock::new(AppliedState { state, trail, at: applied }),
            copies_wanted: Mutex::default(),
            applied: watch::Sender::new(applied),
            events: watch::Sender::new(newest),
            members: watch::Sender::new(members),
            jobs: Jobs::new(),
            snapshot_time: watch::Sender::new(None),
        }
    }

    pub(super) fn jobs(&self) -> &Jobs {
        &self.jobs
    }

    pub(crate) fn read<T>(&self, reader: impl FnOnce(&State) -> T) -> T {
        reader(&self.held.read().expect("a panic while applying ends the replica").state)
    }

    /// Returns at most `most` events of the audit trail from number `first` on.
    pub(super) fn audited(&self, first: u64, most: usize) -> Vec<Audited> {
        let held = self.held.read().expect("a panic while applying ends the replica");
        held.trail.events(&held.state, first).take(most).collect()
    }

    pub(super) fn anchor(&self) -> (u64, Link) {
        self.held.read().expect("a panic while applying ends the replica").trail.anchor()
    }

    pub(crate) fn applied(&self) -> watch::Receiver<LogIndex> {
        self.applied.subscribe()
    }

    pub(crate) fn events(&self) -> watch::Receiver<u64> {
        self.events.subscribe()
    }

    pub(crate) fn members(&self) -> Members {
        self.members.borrow().clone()
    }

    /// Returns the last entry that is applied in memory.
    pub(super) fn last_entry(&self) -> LogIndex {
        self.held.read().expect("a panic while applying ends the replica").at
    }

    /// Sends a copy of the state as it is after this entry. The channel closes if the replica is past it, or skips it.
    pub(super) fn copy_at(&self, at: LogIndex) -> oneshot::Receiver<State> {
        let (sender, receiver) = oneshot::channel();
        self.copies_wanted.lock().unwrap_or_else(PoisonError::into_inner).push((at, sender));
        self.send_copies();
        receiver
    }

    /// MUST be called after each entry, before the next is applied.
    fn send_copies(&self) {
        let held = self.held.read().expect("a panic while applying ends the replica");
        let mut wanted = self.copies_wanted.lock().unwrap_or_else(PoisonError::into_inner);
        for (at, sender) in wanted.extract_if(.., |(at, sender)| *at <= held.at || sender.is_closed()) {
            if at == held.at {
                // Whoever asked may have given up.
                drop(sender.send(held.state.clone()));
            }
        }
    }

    /// Lets the entry `at` change the state.
    pub(super) fn apply<T>(&self, at: LogIndex, change: impl FnOnce(&mut State) -> T) -> T {
        let mut held = self.held.write().expect("a panic while applying ends the replica");
        held.at = at;
        let AppliedState { state, trail, .. } = &mut *held;
        let changed = change(state);
        trail.follow(state);
        drop(held);
        self.send_copies();
        changed
    }

    pub(super) fn take_changes(&self) -> Vec<(RecordKey, Option<Record>)> {
        self.held.write().expect("a panic while applying ends the replica").state.take_changes()
    }

    pub(super) fn replace(&self, state: State, trail: Trail, at: LogIndex) {
        *self.held.write().expect("a panic while applying ends the replica") = AppliedState { state, trail, at };
        self.send_copies();
    }

    pub(super) fn publish(&self, applied: LogIndex) {
        let known = *self.events.borrow();
        let newest = self.read(|state| newest_event(state, known));
        self.applied.send_replace(applied);
        if newest > known {
            self.events.send_replace(newest);
        }
    }
}

fn newest_event(state: &State, known: u64) -> u64 {
    state.events_from(known).last().map_or(known, |event| event.sequence)
}
