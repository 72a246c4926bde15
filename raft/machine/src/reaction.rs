//! Partial failures, in which a host answers and does not serve, and the cluster's reactions to them.
//!
//! `state/reaction.rs` has the protocol.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::RangeInclusive;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::id::{BootId, HostId, InstanceId};
use crate::time::{ClusterTime, Millis};
use crate::token::LogIndex;

/// It outlasts the failover of a storage server, and the reboot of a switch.
const WAIT: Millis = Millis(300_000);

/// The witnesses of a guest's disks need some seconds to answer, and a BMC's timer runs out after an hour.
const WAITS: RangeInclusive<Millis> = Millis(20_000)..=Millis(1_800_000);

/// A way in which a host fails its guests while it still answers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum PartialFailure {
    /// A network of its guests has no carrier.
    Uplink,
    /// It cannot use storage that its guests write to.
    Storage,
    /// Its processes have stopped, and only its kernel answers.
    Frozen,
}

/// A set of partial failures as an operator gives it: `off`, or their names with commas between them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct PartialFailures(pub BTreeSet<PartialFailure>);

/// The reactions that a segment has opted in to.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ReactionOptions {
    /// The failures that it recovers from.
    pub failures: PartialFailures,
    /// How long a failure must last.
    pub wait: Millis,
}

/// A change of [`ReactionOptions`]; `None` leaves a value as it is.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReactionPatch {
    /// See [`ReactionOptions::failures`].
    pub failures: Option<PartialFailures>,
    /// See [`ReactionOptions::wait`].
    pub wait: Option<Millis>,
}

/// What an agent reports about partial failures, of its own host and of others.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct FailureSigns {
    /// The networks of its guests whose uplink has no carrier, named as in [`crate::RecordFacts::uplinks`].
    pub lost_uplinks: BTreeSet<String>,
    /// The watched guests that have recently used a disk.
    pub active_guests: BTreeSet<InstanceId>,
    /// The watched guests that have not. A guest whose disks could not be read is in neither set.
    pub still_guests: BTreeSet<InstanceId>,
}

/// An agent's part in the reactions that are under way.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct ReactionOrders {
    /// The guests whose disks it is to watch: those of other hosts, and its own if it has lost their storage.
    pub watched_guests: BTreeSet<InstanceId>,
    /// The addresses by which Ceph knows those hosts.
    pub watched_addresses: BTreeSet<String>,
    /// Its own guests that are evicted because their storage is lost.
    pub stalled_guests: BTreeSet<InstanceId>,
}

/// The reaction to a host's present partial failure.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Reaction {
    /// The failure.
    pub failure: PartialFailure,
    /// The boot that has it.
    pub boot: BootId,
    /// When the log learnt of it.
    pub noticed: ClusterTime,
    /// How far the reaction is.
    pub stage: ReactionStage,
    /// The guests that could be recovered now.
    pub waits: BTreeMap<InstanceId, GuestWait>,
    /// The guests that the present stage recovers.
    pub chosen: BTreeSet<InstanceId>,
    /// The hosts that watch the disks of this host's guests.
    pub witnesses: BTreeSet<HostId>,
    /// Whether an operator has ended the wait.
    pub is_hurried: bool,
    /// Whether a drain has failed already, so that the next failure is left to a person.
    pub has_retried: bool,
}

/// The wait of one guest.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct GuestWait {
    /// When it began.
    pub since: ClusterTime,
    /// The hosts that have said yes to the guest ever since. Empty for a server, which Nova places.
    pub targets: BTreeSet<HostId>,
}

/// How far a reaction is.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum ReactionStage {
    /// Nothing is done yet.
    Waiting,
    /// The host stops the chosen guests, and has made no progress since this time.
    Stopping(ClusterTime),
    /// Guests are migrated by the drain that began at this entry.
    Draining(LogIndex),
    /// The host is to be fenced, as of this entry.
    Fencing(LogIndex),
    /// It is left to a person, for this reason.
    GivenUp(String),
}

/// The last reaction that did something on a host.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct PastReaction {
    /// When it began to act.
    pub at: ClusterTime,
    /// The guests that it chose.
    pub guests: BTreeSet<InstanceId>,
}

/// A change of a host's reaction.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReactionStep {
    /// The leader has the record compared with the evidence.
    Update,
    /// The leader begins to recover these guests, whose wait is over.
    Begin(BTreeSet<InstanceId>),
    /// The leader goes on to the next stronger means.
    Escalate,
    /// An operator ends the wait.
    Hurry,
}

/// What happened to a reaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum ReactionEvent {
    /// The failure was found.
    Noticed,
    /// An operator ended the wait.
    Hurried,
    /// The cluster began to recover guests.
    Began,
    /// The host is to be fenced.
    Fences,
    /// It is left to a person.
    GaveUp,
    /// The failure keeps no guest down any more.
    Ended,
}

impl PartialFailure {
    /// All of them, by the strength of their reactions.
    pub const ALL: [Self; 3] = [Self::Uplink, Self::Storage, Self::Frozen];

    /// Returns its name in options and in JSON.
    pub fn name(self) -> &'static str {
        match self {
            Self::Uplink => "uplink",
            Self::Storage => "storage",
            Self::Frozen => "frozen",
        }
    }

    /// Returns the rest of a sentence that begins with a host's name.
    pub(crate) fn predicate(self) -> &'static str {
        match self {
            Self::Uplink => "has lost the uplink of its guests",
            Self::Storage => "has lost the storage of its guests",
            Self::Frozen => "is frozen",
        }
    }
}

impl Default for ReactionOptions {
    fn default() -> Self {
        Self { failures: PartialFailures::default(), wait: WAIT }
    }
}

impl ReactionOptions {
    /// What an operator accepts with the reactions to lost storage and to a frozen host.
    pub const RISK: &str = "A guest that is stalled, or whose host is frozen, loses its memory when the wait ends, \
        although it might have resumed later. Its host may be powered off.";

    /// Returns whether the segment has opted in to the recovery from a failure.
    pub fn covers(&self, failure: PartialFailure) -> bool {
        self.failures.0.contains(&failure)
    }

    /// Returns the first value that breaks a rule, by its key in JSON, and why it is refused.
    pub(crate) fn invalid_value(&self, is_nova: bool, has_bmc_heartbeat: bool) -> Option<(&'static str, String)> {
        if !WAITS.contains(&self.wait) {
            let why = "the wait before a recovery must be from 20 s to 30 min; choose one that outlasts a failover of \
                       your storage";
            return Some(("recoverAfterMs", why.into()));
        }
        if is_nova && (self.covers(PartialFailure::Uplink) || self.covers(PartialFailure::Storage)) {
            return Some(("recoverFrom", "a segment of Nova can only recover from 'frozen'".into()));
        }
        if self.covers(PartialFailure::Frozen) && !has_bmc_heartbeat {
            let why = "only the BMC timer tells a frozen host from a crashed agent; set --bmc-heartbeat on, or take \
                       'frozen' out of --recover-from";
            return Some(("recoverFrom", why.into()));
        }
        None
    }
}

impl PartialFailures {
    /// Returns whether a reaction to one of them may end a guest.
    pub fn has_risk(&self) -> bool {
        self.0.contains(&PartialFailure::Storage) || self.0.contains(&PartialFailure::Frozen)
    }
}

impl Reaction {
    /// Returns whether it is stopping, migrating or fencing.
    pub fn is_acting(&self) -> bool {
        match self.stage {
            ReactionStage::Stopping(_) | ReactionStage::Draining(_) | ReactionStage::Fencing(_) => true,
            ReactionStage::Waiting | ReactionStage::GivenUp(_) => false,
        }
    }
}

impl FromStr for PartialFailures {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text.trim().eq_ignore_ascii_case("off") {
            return Ok(Self::default());
        }
        let mut failures = BTreeSet::new();
        for word in text.split(',').map(str::trim) {
            let Some(failure) = PartialFailure::ALL.into_iter().find(|known| known.name().eq_ignore_ascii_case(word))
            else {
                return Err("give 'off', or some of uplink, storage and frozen with commas between them".into());
            };
            failures.insert(failure);
        }
        Ok(Self(failures))
    }
}

impl fmt::Display for PartialFailures {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.is_empty() {
            return f.write_str("off");
        }
        f.write_str(&Vec::from_iter(self.0.iter().map(|failure| failure.name())).join(","))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failures_are_read_as_people_type_them() {
        for (typed, stored) in [("OFF ", "off"), ("frozen, Uplink", "uplink,frozen"), ("storage,storage", "storage")] {
            assert_eq!(typed.parse::<PartialFailures>().unwrap().to_string(), stored);
        }
        for wrong in ["", "on", "uplink,", "off,storage", "uplink storage"] {
            assert!(wrong.parse::<PartialFailures>().is_err(), "{wrong}");
        }
    }

    #[test]
    fn an_option_that_could_never_work_is_refused() {
        let refused = |failures: &str, is_nova, has_bmc_heartbeat| {
            let options = ReactionOptions { failures: failures.parse().unwrap(), wait: WAIT };
            options.invalid_value(is_nova, has_bmc_heartbeat).is_some()
        };
        assert!(refused("frozen", false, false));
        assert!(refused("storage", true, true));
        assert!(!refused("frozen", true, true));
        assert!(!refused("uplink,storage", false, false));
    }
}
