//! Applied membership, which cannot be rolled back.

use quorumfence_machine::{ControllerId, LogIndex};

use super::Replica;
use crate::types::StoredMembership;
use crate::{Environment, Peer};

/// The members that an applied entry names.
///
/// The membership in [`Status`](super::Status) may be uncommitted: an isolated leader appends a change that the next
/// leader truncates, whose own change then has a smaller index.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Members {
    /// The entry; 0 before the first.
    pub at: LogIndex,
    /// Voters and learners, sorted by id.
    pub peers: Vec<Peer>,
}

impl Members {
    pub(super) fn of(stored: &StoredMembership) -> Self {
        let nodes = stored.membership().nodes();
        let mut peers: Vec<Peer> =
            nodes.map(|(id, node)| Peer { id: ControllerId(*id), address: node.addr.clone() }).collect();
        peers.sort();
        Self { at: stored.log_id().as_ref().map_or(LogIndex(0), |id| LogIndex(id.index)), peers }
    }
}

impl<E: Environment> Replica<E> {
    /// Returns the last applied membership. Any other MUST NOT be published: a published index always identifies the
    /// same list.
    pub fn applied_members(&self) -> Members {
        self.inner.shared.members()
    }
}
