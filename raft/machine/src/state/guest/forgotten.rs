//! Forgotten guests. Former hosts may still have their definitions, which must not be registered and started again.

use serde::{Deserialize, Serialize};

use crate::state::State;
use crate::{InstanceId, InstanceReport, InstanceState, LogIndex};

/// Most forgotten guests that are remembered. The oldest makes room.
pub const FORGOTTEN_MAX: usize = 10_000;

/// A guest that an operator has removed from the registry.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ForgottenGuest {
    /// Its UUID.
    pub id: InstanceId,
    /// The entry that removed it.
    pub at: LogIndex,
    /// Whether it was protected.
    pub was_protected: bool,
}

impl State {
    /// Returns whether an owner's row registers a guest that the log does not have.
    pub(crate) fn registers(&self, row: &InstanceReport) -> bool {
        if self.forgotten.contains(&row.id) {
            // Somebody has started it on purpose, past the start guard.
            return row.state == InstanceState::Running;
        }
        // An instance that migrated away is registered by its new host.
        row.state != InstanceState::Migrated
    }

    pub(super) fn remember_forgotten(&mut self, guest: ForgottenGuest) {
        self.forgotten.insert(guest.id, guest);
        if self.forgotten.len() > FORGOTTEN_MAX
            && let Some(oldest) = self.forgotten.values().min_by_key(|known| known.at).map(|known| known.id)
        {
            self.forgotten.remove(&oldest);
        }
    }
}
