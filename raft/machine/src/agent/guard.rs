//! Start guard policy: whether a guest may be started on a host by `virsh start`, libvirt-guests or autostart.
//!
//! The *start guard* is a libvirt hook. Controllers send each agent a [`Custody`]. The agent keeps it on disk as a
//! [`GuardTable`], so that the hook can decide while the agent or the quorum is away.
//!
//! | [`Location`] of a protected guest | a start is | location after a reboot |
//! | --- | --- | --- |
//! | `Here`, `Unregistered` | allowed, unless the disks or the state are outdated | `Undecided` |
//! | `Undecided` | deferred until the cluster has decided | unchanged |
//! | `Migrated`, `Elsewhere` | refused | unchanged |
//!
//! Invariant: permission to start lasts for one boot, because the cluster may recover a guest elsewhere as soon as that
//! boot is proven over (S1 in deploy/docs/safety.md).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::added::Added;
use crate::definitions::RAN_HERE_LAST;
use crate::fallback::FeederOrders;
use crate::guest::{GuestDetails, GuestRequest, StateDigest, StateFileId, StateRestore};
use crate::id::{BootId, HostId, InstanceId};
use crate::monitor::GuestCheckTiming;
use crate::outcome::InstanceState;
use crate::reaction::ReactionOrders;
use crate::store::{SegmentStorage, StartConditions};
use crate::token::{LogIndex, Token};

/// How much an agent may change on its host.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum CustodyMode {
    /// Nothing: the cluster was never armed, or the host was never admitted.
    #[default]
    Observe,
    /// It switches off the autostart of protected guests. The cluster version is too old for the start guard.
    AutostartOff,
    /// The start guard is in force as well.
    Guard,
}

/// What the log says about the guests of one host, in one boot.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct Custody {
    /// How much the agent may change.
    pub mode: CustodyMode,
    /// Whether the cluster version stores the details of reports.
    pub takes_details: bool,
    /// The guests that the host lists, and its protected ones.
    pub guests: BTreeMap<InstanceId, Ownership>,
    /// The requests that are due, highest priority first.
    pub requests: Vec<(InstanceId, Token)>,
    /// The guests whose present definition the log lacks.
    pub definitions_wanted: BTreeSet<InstanceId>,
    /// The units to restart, each with the failure that it must still be in.
    pub unit_restarts: BTreeMap<String, u64>,
    /// The storage of the host's segment; `None` until the cluster version has it.
    pub storage: Option<Arc<SegmentStorage>>,
    /// The state files to copy when they change, each with the digest of the cluster's copy.
    pub watched_state: BTreeMap<StateFileId, Option<StateDigest>>,
    /// The servers of dead compute hosts whose RBD locks this host is to remove.
    pub stale_locks: BTreeSet<InstanceId>,
    /// The guests whose guest agents a start order waits for.
    pub awaited: BTreeSet<InstanceId>,
    /// The guests whose first write a recovery drill waits for.
    pub drilled: BTreeSet<InstanceId>,
    /// What the host's feeder is to do.
    pub feeder: FeederOrders,
    /// The guests that would be recovered if the host were blocklisted in Ceph.
    pub behind_blocklist: BTreeSet<InstanceId>,
    /// The timing of guest checks in the host's segment.
    pub guest_checks: GuestCheckTiming,
    /// The guests of other hosts that this one is to check, each with the fingerprint of its record.
    pub start_questions: BTreeMap<InstanceId, u64>,
    /// The agent's part in reactions to partial failures.
    pub reactions: ReactionOrders,
}

/// Where a guest belongs, seen from one host.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Ownership {
    /// Whether the log has it as protected.
    pub protected: bool,
    /// Where it belongs.
    pub location: Location,
    /// It may have run on another host since it last ran here, so a saved image here may not match its disks.
    pub stale: bool,
    /// Fingerprint of the disks that it last wrote, unless this host has its newest definition.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub disks_digest: Added<Option<u64>>,
    /// The cluster has TPM state or UEFI variables of it that may be newer than this host's.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub has_newer_state: Added<bool>,
    /// An operator has removed it from the registry.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub is_forgotten: Added<bool>,
    /// A live migration was bringing it here, and its source is proven dead. Its recovery waits for this copy to end.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub is_abandoned: Added<bool>,
    /// It is a server of Nova. Its location is `Unregistered` where it may start, `Migrated` after an evacuation from
    /// this host, and `Elsewhere` once Nova has confirmed that.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub belongs_to_nova: Added<bool>,
}

/// Where a guest belongs.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Location {
    /// The log does not know it.
    #[default]
    Unregistered,
    /// On this host, in this boot.
    Here,
    /// It belonged here, and the host is not admitted yet or the guest is being recovered.
    Undecided,
    /// A live migration took it away, and its target has not reported it. Or it is forgotten: agents of every release
    /// refuse a start for this location.
    Migrated,
    /// On another host.
    Elsewhere(HostId),
}

/// What an agent reads through a quorum before it acts on a guest.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct GuestRecord {
    /// The boot of the asking host that `ownership` is about.
    pub boot: BootId,
    /// Where the guest belongs.
    pub ownership: Ownership,
    /// Whether the asking host owns it.
    pub is_owner: bool,
    /// What its owner reported last.
    pub details: Option<Arc<GuestDetails>>,
    /// The requests that are due on the asking host.
    pub requests: Vec<GuestRequest>,
    /// The guest's definition if one of the requests is a start or a migration. A possible target gets it without
    /// its passwords, and any other host gets none.
    pub definition: String,
    /// What to check and clear before a start.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub conditions: Added<StartConditions>,
    /// The state copies to put in place, if the asking host is to start it.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub restores: Added<Vec<StateRestore>>,
    /// The asking host owns it, but may have an older definition than the log.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub died_on_arrival: Added<bool>,
    /// If the asking host is to recover it: the last entry as of which it is known to have been with its owner.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub seen_at: Added<Option<LogIndex>>,
}

/// What an agent keeps on disk for the start guard.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GuardTable {
    /// The entry that the table reflects. A controller that has applied fewer is not believed.
    pub as_of: LogIndex,
    /// The boot in which it was written.
    pub boot: Option<BootId>,
    /// Whether the guard is in force.
    pub enforced: bool,
    /// The guests that are defined on the host.
    pub guests: BTreeMap<InstanceId, Ownership>,
    /// The guests that a live migration or an unreported recovery had brought here when they last ran here, each with the
    /// last entry that this host knew then. Their definitions and state files are current even if the log lacks them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub arrivals: BTreeMap<InstanceId, LogIndex>,
}

/// The start guard's decision.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StartVerdict {
    /// The guest may start.
    Allow,
    /// Refused; the cluster starts it here later if it still belongs here.
    Defer,
    /// Refused: it belongs to this other host.
    Elsewhere(HostId),
    /// Refused: a live migration took it away.
    Migrated,
    /// Refused: it is tagged, and the cluster could not be asked about it.
    Unknown,
    /// Refused: an operator has removed it from the registry.
    Forgotten,
    /// Refused: the definition that is being started names other disks than the guest last wrote.
    OldDisks,
    /// Refused: this host's TPM state or UEFI variables may be older than the cluster's.
    OldState,
}

impl StartVerdict {
    /// Decides about a start. `tagged` is whether the definition that is being started opts in.
    pub fn of(tagged: bool, ownership: Option<&Ownership>) -> Self {
        let Some(ownership) = ownership else {
            return if tagged { Self::Unknown } else { Self::Allow };
        };
        // An old definition may lack the tag of a guest that the log has as protected.
        if !tagged && !ownership.protected {
            return Self::Allow;
        }
        if *ownership.is_forgotten {
            return Self::Forgotten;
        }
        match &ownership.location {
            Location::Here if *ownership.has_newer_state => Self::OldState,
            Location::Here | Location::Unregistered => Self::Allow,
            Location::Undecided => Self::Defer,
            Location::Migrated => Self::Migrated,
            Location::Elsewhere(host) => Self::Elsewhere(host.clone()),
        }
    }
}

impl Ownership {
    /// Returns the refusal that no override lifts, because the start would lose data (rule 53 in deploy/docs/safety.md).
    ///
    /// Without a quorum nothing can bring newer state here, so old state is then left to the operator.
    pub fn outdated(&self, disks_digest: u64, has_quorum: bool) -> Option<StartVerdict> {
        if self.disks_digest.is_some_and(|last| last != disks_digest) {
            return Some(StartVerdict::OldDisks);
        }
        if *self.has_newer_state && has_quorum {
            return Some(StartVerdict::OldState);
        }
        None
    }

    /// Returns whether the guest is a server of Nova that may start here only if both the cluster and Nova agree.
    pub fn is_server_in_doubt(&self) -> bool {
        *self.belongs_to_nova && self.location != Location::Unregistered
    }

    /// Returns what still holds in another boot of the host.
    #[must_use]
    pub fn after_reboot(self) -> Self {
        match self.location {
            Location::Here | Location::Unregistered => Self { location: Location::Undecided, ..self },
            Location::Undecided | Location::Migrated | Location::Elsewhere(_) => self,
        }
    }
}

impl GuardTable {
    /// Returns what the table says about a guest in a boot.
    pub fn ownership(&self, instance: &InstanceId, boot: BootId) -> Option<Ownership> {
        let known = self.guests.get(instance)?.clone();
        Some(if self.boot == Some(boot) { known } else { known.after_reboot() })
    }

    /// Returns the table with its `arrivals` updated from an inventory, or `None` if that changes nothing. Each guest
    /// comes with its state, and with whether it was booted here instead of arriving by live migration.
    pub fn after_inventory(
        &self,
        as_of: LogIndex,
        listed: impl Iterator<Item = (InstanceId, InstanceState, bool)>,
    ) -> Option<Self> {
        let mut arrivals = BTreeMap::new();
        for (id, state, was_booted) in listed {
            let recorded = self.arrivals.get(&id).copied();
            let is_owned = self.guests.get(&id).is_some_and(|guest| guest.location == Location::Here);
            let arrival = match state {
                InstanceState::Running if was_booted => None,
                InstanceState::Running if is_owned && recorded.is_some() => recorded,
                // A recorded arrival may be from an earlier stay, so it advances until the log has followed the guest.
                InstanceState::Running => Some(as_of),
                InstanceState::Moving | InstanceState::Migrated => None,
                InstanceState::Stopped | InstanceState::Crashed => recorded,
            };
            if let Some(at) = arrival {
                arrivals.insert(id, at);
            }
        }
        if !self.enforced || arrivals == self.arrivals {
            return None;
        }
        Some(Self { arrivals, ..self.clone() })
    }

    /// Corrects the log's record of a guest that ran here last, although the log never heard of its arrival. This host's
    /// definition and state are then newer than the log's.
    pub fn complete(&self, instance: InstanceId, record: &mut GuestRecord) {
        let Some(arrived) = self.arrivals.get(&instance) else { return };
        let ran_here_last = if record.is_owner {
            // The log doubts that the guest ever ran here, but this host saw it run.
            *record.died_on_arrival
        } else {
            // The guest is being recovered here, and the log has not seen it on its owner since it arrived.
            record.ownership.location == Location::Undecided && record.seen_at.is_some_and(|seen| seen <= *arrived)
        };
        if ran_here_last {
            record.is_owner = true;
            *record.died_on_arrival = false;
            record.conditions.conflict.take_if(|why| why == RAN_HERE_LAST);
            for restore in record.restores.iter_mut() {
                restore.only_if_missing = true;
            }
        }
    }

    /// Returns the table after a controller's message, or `None` if that changes nothing.
    ///
    /// A guest that the message does not mention keeps its entry while `is_defined`: the controller may not have the
    /// inventory yet.
    pub fn updated(
        &self,
        as_of: LogIndex,
        boot: BootId,
        custody: &Custody,
        is_defined: impl Fn(&InstanceId) -> bool,
    ) -> Option<Self> {
        if as_of < self.as_of {
            // A controller that lags could bring back a permission that has ended.
            return None;
        }
        // Once in force, the guard stays so. A restored cluster only observes a host until it has admitted it again.
        if !self.enforced && custody.mode != CustodyMode::Guard {
            return None;
        }

        let mut guests = BTreeMap::new();
        for id in self.guests.keys().filter(|id| is_defined(id)) {
            // This lookup ends a permission from an earlier boot, which the new table would otherwise renew.
            if let Some(ownership) = self.ownership(id, boot) {
                guests.insert(*id, ownership);
            }
        }
        guests.extend(custody.guests.clone());

        // A later `as_of` alone is no change, or the agent would write the table after every entry.
        if self.boot == Some(boot) && self.enforced && self.guests == guests {
            return None;
        }
        Some(Self { as_of, boot: Some(boot), enforced: true, guests, arrivals: self.arrivals.clone() })
    }
}
