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
    /// It changes when the host's libvirt restarts, as after an upgrade or a change of its configuration. Its upper
    /// half also changes whenever the agent may have missed libvirt's events; see [`Self::run_number`].
    pub libvirt_run: u64,
    /// The host's own guests whose last live migration failed because the target could not start their QEMU.
    pub refused_migrations: BTreeSet<InstanceId>,
}

impl StartChecks {
    /// Returns the value of `libvirt_run` for a run of libvirt, and the agent's subscription to its events. Agents before
    /// release 0.5.0 report the run alone.
    pub fn run_number(libvirt: u32, subscription: u32) -> u64 {
        u64::from(subscription) << u32::BITS | u64::from(libvirt)
    }

    /// Returns the part of a `libvirt_run` that changes only when libvirt restarts.
    pub(crate) fn without_subscription(run_number: u64) -> u64 {
        run_number & u64::from(u32::MAX)
    }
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
