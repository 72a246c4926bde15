//! The log's record of accepted and announced findings. No decision depends on it.
//!
//! Codes are stored by name, so that a release can add one without a new cluster version.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::command::Actor;
use crate::incident::IncidentNews;
use crate::time::{Millis, WallMillis};

/// The record of one code.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct FindingRecord {
    /// The code's name.
    pub code: String,
    /// By subject. The empty one stands for all.
    pub accepted: BTreeMap<String, Acceptance>,
    /// The subjects whose finding was announced and has not ended, each with its name.
    pub announced: BTreeMap<String, String>,
}

/// An operator's word that a finding needs nobody.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Acceptance {
    /// Who gave it.
    pub by: Actor,
    /// Why.
    pub reason: String,
    /// When it ends. This is wall time, because only the leader's cluster clock advances.
    pub until: Option<WallMillis>,
}

/// A change of what the log keeps about findings.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum FindingChange {
    /// An operator accepts a finding, for good or for some time.
    Accept { code: String, subject: String, reason: String, lasts: Option<Millis> },
    /// An operator takes that back, or the leader removes an acceptance that is not needed any more.
    Reopen { code: String, subject: String },
    /// The leader announces findings that need a person, each with its subject's name.
    Began { code: String, subjects: BTreeMap<String, String>, text: String },
    /// The leader announces that they have ended, or were accepted.
    Ended { code: String, subjects: BTreeSet<String> },
    /// A controller reports that the cluster had no leader before this Raft term, and for how long if it knows.
    QuorumRegained { term: u64, lasted: Option<Millis> },
    /// The leader announces that incidents have begun, wait for a person, or have ended.
    Incidents(Box<IncidentNews>),
}

/// What a [`FindingChange`] did.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum FindingEvent {
    Accepted { code: String, subject: String, reason: String, lasts: Option<Millis> },
    Reopened { code: String, subject: String },
    Began { code: String, subjects: BTreeMap<String, String>, text: String },
    Ended { code: String, subjects: BTreeMap<String, String> },
    QuorumRegained { term: u64, lasted: Option<Millis> },
    Incidents(Box<IncidentNews>),
}

impl FindingChange {
    /// Returns whether an operator may ask for it.
    pub fn is_for_operators(&self) -> bool {
        matches!(self, Self::Accept { .. } | Self::Reopen { .. })
    }
}
