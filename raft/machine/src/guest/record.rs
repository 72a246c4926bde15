//! What the log knows about a guest's *record*: the definition with which the cluster would start it.
//!
//! The log cannot read that text, which is sealed. So the agent that makes a record also reports these facts about it.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::guest::{GuestDetails, GuestFile};

/// The facts about one record. Passwords are in none of its digests.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct RecordFacts {
    /// Where its text comes from.
    pub origin: RecordOrigin,
    /// It changes with everything that a target's answer depends on.
    pub fingerprint: u64,
    /// The digest of the persistent definition, without its metadata.
    pub persistent_digest: u64,
    /// The digest of that metadata.
    pub metadata_digest: u64,
    /// The parts in which the persistent definition differs, such as "memory, disk vdb". Empty if there are none.
    pub pending_edits: String,
    /// The disks that only the persistent definition writes.
    pub dormant_disks: Vec<GuestFile>,
    /// How each of the guest's networks leaves its owner, by a name such as "bridge br0".
    pub uplinks: BTreeMap<String, Uplink>,
}

/// Where the text of a record comes from.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum RecordOrigin {
    /// The guest was stopped cleanly, so its owner's persistent definition counts.
    #[default]
    Persistent,
    /// The guest runs like this, or did until it was lost.
    Running,
    /// An operator has corrected it, and it has not run since.
    Corrected,
}

/// The way from a bridge to other hosts, weakest first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Uplink {
    /// The network ends at this host, which may route it.
    Absent,
    /// A virtual cable, which may lead to another bridge or only to a container.
    Veth,
    /// A network card, or a bond, a VLAN or a tunnel.
    External,
}

/// An operator's new text for the record of a guest that is down.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Correction {
    /// The text. The controller that takes the request seals it.
    pub definition: String,
    /// The [`GuestDetails::digest`] of the record that it was compared with.
    pub replaces: u64,
    /// The files and devices that it does without, as in [`GuestFile::path`]. It adds none.
    pub removed: BTreeSet<String>,
}

impl GuestDetails {
    /// Returns the facts about its record; `None` before cluster version 6, and from older agents.
    pub fn record(&self) -> Option<&RecordFacts> {
        self.notes.record.as_deref()
    }
}
