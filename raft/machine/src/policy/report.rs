//! Policy decisions, and the reasons for holding an action back.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::command::Change;
use crate::id::HostId;
use crate::reason::Reason;

/// The result of one pass of the leader's policy.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Decision {
    /// The changes that the leader proposes, in order.
    pub changes: Vec<Change>,
    /// The reasons why the leader does no more than that.
    pub report: Report,
}

/// Why nothing more is done, host by host.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Report {
    /// The reasons, for every host that has one.
    pub hosts: BTreeMap<HostId, Vec<Reason>>,
}

impl Report {
    /// Adds a reason for a host.
    pub fn note(&mut self, host: &HostId, reason: Reason) {
        self.hosts.entry(host.clone()).or_default().push(reason);
    }
}
