//! A host's answers to the question whether it could start the guests of other hosts.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::id::InstanceId;

/// The most guests that one host is asked about. Their answers must fit into its report.
pub const START_QUESTIONS_MAX: usize = 4000;

/// What an agent reports about its host as a target.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct StartChecks {
    /// Its answers.
    pub answers: BTreeMap<InstanceId, StartAnswer>,
    /// It changes when the host's libvirt restarts, as after an upgrade or a change of its configuration.
    pub libvirt_run: u64,
    /// The host's own guests whose last live migration failed because the target could not start their QEMU.
    pub refused_migrations: BTreeSet<InstanceId>,
}

/// The answer about one guest.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct StartAnswer {
    /// The [`crate::RecordFacts::fingerprint`] of the record that was checked.
    pub fingerprint: u64,
    /// The result.
    pub can_start: CanStart,
}

/// Whether a host could start a guest, best first.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum CanStart {
    /// Every check has passed.
    Yes,
    /// A check could not be made, for this reason.
    Unknown(String),
    /// A check has failed, for this reason.
    No(String),
}
