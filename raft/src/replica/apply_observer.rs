//! Apply observer: a hook that sees each applied entry, for the audit trail and the simulator's checkers.

use std::collections::BTreeSet;

use quorumfence_machine::{Command, ControllerId, Event, LogIndex, State};

use crate::Term;

/// Observes every entry. Called during apply, so it MUST be short and MUST NOT call the replica.
///
/// An observed entry is committed but not yet durable in this replica's records, so a crash may repeat it.
pub trait ApplyObserver: Send + Sync {
    /// An entry was applied.
    fn applied(&self, passage: &AppliedEntry<'_>);

    /// A snapshot that ends at this entry replaced the whole state.
    fn installed(&self, at: LogIndex, state: &State);
}

/// One entry and what it changed.
#[derive(Debug)]
pub struct AppliedEntry<'a> {
    /// The entry.
    pub at: LogIndex,
    /// The term in which it was proposed. A term has one leader.
    pub term: Term,
    /// Its payload.
    pub entry: EntryContent<'a>,
    /// What it changed.
    pub events: &'a [Event],
    /// The state after it.
    pub state: &'a State,
}

/// The payload of a log entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EntryContent<'a> {
    /// Nothing: a new leader's first entry.
    Blank,
    /// A command.
    Command(&'a Command),
    /// A membership change.
    Voters(&'a BTreeSet<ControllerId>),
}
