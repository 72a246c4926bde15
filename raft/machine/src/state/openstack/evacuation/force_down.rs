//! Whose call may still tell Nova that a host is down.

use std::hash::{Hash, Hasher};

use serde::{Deserialize, Serialize};

use crate::LogIndex;

/// The one intent to have a host taken for down whose call may still arrive; nobody where there are several, or none.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Teller(pub Option<LogIndex>);

impl Teller {
    /// Returns whether that call is the one that was answered.
    pub(super) fn is(self, settled: Option<LogIndex>) -> bool {
        self.0.is_some() && self.0 == settled
    }
}

/// It leaves no trace, as digests are older than it. Replicas that differ in it differ in what comes of it: until when calls may
/// arrive.
impl Hash for Teller {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}
