//! Force-down tracking: the intent whose call may still mark a host as down in Nova.

use std::hash::{Hash, Hasher};

use serde::{Deserialize, Serialize};

use crate::token::LogIndex;

/// The only force-down intent whose call may still arrive; `None` if there are several, or none.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct ForceDownIntent(pub Option<LogIndex>);

impl ForceDownIntent {
    /// Returns whether that call is the one that was answered.
    pub(super) fn is(self, settled: Option<LogIndex>) -> bool {
        self.0.is_some() && self.0 == settled
    }
}

/// Not hashed, so that older releases compute the same digest. A divergence shows in `Evacuation::quiet_from`.
impl Hash for ForceDownIntent {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}
