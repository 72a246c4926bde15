//! Damage reports: location, impact and remedy.

use std::error::Error;

use quorumfence_storage as storage;

use crate::error::chain;

/// Something in a replica's files that cannot be trusted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Damage {
    /// Where it is.
    pub place: String,
    /// What is wrong there.
    pub reason: String,
    /// Its impact.
    pub harm: DamageImpact,
}

/// What a damage means.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum DamageImpact {
    /// Acknowledged votes, entries or changes may be lost: the replica must not run on these files.
    Replica,
    /// A snapshot is lost, which can be built again.
    Snapshot,
}

impl DamageImpact {
    /// Returns what the damage means.
    pub fn meaning(self) -> &'static str {
        match self {
            Self::Replica => {
                "Votes or changes that this controller acknowledged may be lost, so it must not run on this store."
            }
            Self::Snapshot => "The controller passes over this snapshot; its state and its log do not need it.",
        }
    }

    /// Returns what to do about it.
    pub fn advice(self) -> &'static str {
        match self {
            Self::Replica => {
                "Check the disk, take this controller out of the cluster ('quorumfence member demote' and 'remove'), and \
                 join it again in an empty directory: it gets a new id."
            }
            Self::Snapshot => "Check the disk, then start the controller: it builds another when it needs one.",
        }
    }
}

impl Damage {
    /// Describes a database error at `place`.
    pub(super) fn of_database(place: &str, error: &storage::Error) -> Self {
        let reason = match error {
            storage::Error::Corrupt { reason, .. } | storage::Error::Damaged { reason } => reason.clone(),
            storage::Error::Hole { found: Some(found), .. } => format!("it is missing, and #{found} follows"),
            storage::Error::Hole { found: None, .. } => "it is missing, and nothing follows".into(),
            storage::Error::Undecodable { .. }
            | storage::Error::Database { .. }
            | storage::Error::Absent
            | storage::Error::InUse
            | storage::Error::NotConsecutive { .. }
            | storage::Error::Stopped { .. }
            | storage::Error::InstallInterrupted
            | storage::Error::Snapshot { .. } => chain(error),
        };
        Self { place: place.into(), reason, harm: DamageImpact::Replica }
    }

    /// Describes bytes that pass their checksum but do not decode.
    pub(super) fn of_bytes(place: &str, error: &dyn Error) -> Self {
        Self {
            place: place.into(),
            reason: format!("it does not decode: {}", chain(error)),
            harm: DamageImpact::Replica,
        }
    }
}
