//! What the log knows of Nova's servers: what agents list, which have left a host, and which are down.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::{ClusterTime, InstanceId, InstanceReport, InstanceState, Stay};

/// The servers that have a process on a compute host.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ServerList {
    /// Those that run.
    pub running: BTreeSet<InstanceId>,
    /// Those that are starting, or that a live migration brings or takes away.
    pub moving: BTreeSet<InstanceId>,
}

/// What a compute host's failures have left to watch.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct HostServers {
    /// The servers that Nova was asked to evacuate from it. Their old orders may wait in its queue on Nova's message bus.
    pub departed: BTreeSet<InstanceId>,
    /// Since when its `nova-compute` is known to take orders again.
    pub serves_since: Option<ClusterTime>,
    /// The servers that ran when a boot ended, until the host is admitted.
    pub ran_before: BTreeSet<InstanceId>,
    /// The protected servers that ran when it failed, and have not run since.
    pub down: BTreeMap<InstanceId, DownServer>,
}

/// A server that went down with its host.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct DownServer {
    /// Its name, as its owner wrote it.
    pub name: String,
    /// Why it had not moved when the host was admitted again.
    pub why: Option<Stay>,
    /// Nova's message about its last evacuation that failed on a target; empty if there is none.
    pub fault: String,
}

impl ServerList {
    /// Reduces an agent's inventory to the servers that have a process.
    pub fn of(rows: &[InstanceReport]) -> Self {
        let in_state = |state| rows.iter().filter(|row| row.state == state).map(|row| row.id).collect();
        Self { running: in_state(InstanceState::Running), moving: in_state(InstanceState::Moving) }
    }

    /// Returns whether a server has a process.
    pub fn has(&self, server: &InstanceId) -> bool {
        self.running.contains(server) || self.moving.contains(server)
    }
}
