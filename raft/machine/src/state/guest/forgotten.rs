//! Forgotten guests. Former hosts may still have their definitions, which must not be registered and started again.

use serde::{Deserialize, Serialize};

use crate::command::InstanceReport;
use crate::id::InstanceId;
use crate::outcome::InstanceState;
use crate::state::State;
use crate::token::LogIndex;
use crate::version::Version;

/// The state remembers at most this many forgotten guests. Past that, it drops the one that was forgotten first.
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
    /// Returns whether a guest that the log does not have is registered when a host lists it like this.
    pub(crate) fn registers(&self, listing: &InstanceReport) -> bool {
        if self.forgotten.contains(&listing.id) {
            // Somebody has started it on purpose, past the start guard.
            return listing.state == InstanceState::Running;
        }
        // A guest that is arriving still runs on its source, whose agent may be silent. If the target owned it already, the
        // target's death would start a second copy, and a failed migration would pass for a shutdown.
        if listing.state == InstanceState::Moving && self.version() >= Version::AWAITS_ARRIVALS {
            return false;
        }
        // A guest that migrated away is registered by its new host.
        listing.state != InstanceState::Migrated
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
