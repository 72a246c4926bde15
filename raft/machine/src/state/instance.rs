//! The record of a libvirt guest: its definition, its owner, and its recovery if it has one.
//!
//! The *owner* is the host that the log has the guest on. The *holder* is the host that may run it now: normally the
//! owner, but during a recovery the assigned target, or nobody. So at most one host may start a guest at any time.
//!
//! The record follows the agents' inventories ([`report`]), which can arrive late. Each inventory therefore carries
//! `as_of`, the last entry that its agent knew of before taking it. The methods here compare that with the entries in
//! the record, so that an old inventory never undoes a newer start or move.

mod report;

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

pub(super) use self::report::{apply_inventory, reconcile_migrations, register, transfer, transfer_to_confirmed_hosts};
use super::indexed::Grouped;
use super::{AgentFacts, Host, HostState};
use crate::added::Added;
use crate::command::{AgentReport, Parking, postdates, predates};
use crate::guest::{GuestDetails, Tracking};
use crate::id::{BootId, HostId, InstanceId};
use crate::outcome::{InstanceState, Refusal};
use crate::time::ClusterTime;
use crate::token::{LogIndex, Token};

/// A guest and who may run it.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Instance {
    /// Its identity.
    pub id: InstanceId,
    /// Its name.
    pub name: String,
    /// Opted in to high availability.
    pub ha_enabled: bool,
    /// Recovery order, higher first.
    pub priority: u16,
    /// Memory that it needs, in MiB.
    pub memory_mib: u64,
    /// Its record (libvirt XML); see `state/guest/record.rs`.
    pub definition: Arc<str>,
    /// The only host that may run it.
    pub owner: HostId,
    /// The decision that gave it to its owner.
    pub token: Token,
    /// The state that its owner reported last.
    pub state: InstanceState,
    /// The `as_of` of its owner's last inventory that showed it running, if any.
    #[serde(default)]
    pub seen_as_of: Option<LogIndex>,
    /// The entry by which its owner's agent said that a live migration had taken it away; `None` while it has not left.
    #[serde(default)]
    pub left_at: Option<LogIndex>,
    /// The entry by which its owner's agent had started it; `None` while it was only ever listed.
    pub started_at: Option<LogIndex>,
    /// Its recovery, while the old owner is fenced.
    pub recovery: Option<Recovery>,
    /// The death of a host that the guest may have migrated to, until inventories show whether it died there. This is
    /// set only once that host is admitted again; see `state/recovery/claim.rs`.
    #[serde(default)]
    pub may_have_died: Option<Death>,
    /// What it needs of a host, as its owner reported last.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub details: Added<Option<Arc<GuestDetails>>>,
    /// Open requests, and what went wrong last.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub tracking: Added<Tracking>,
}

/// The proven end of a host's boot, in which a guest of another host may have died.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Death {
    /// The host.
    pub host: HostId,
    /// Its fence; 0 if the host rebooted and was admitted without one.
    pub fence: Token,
    /// The entry that proved it.
    pub proven_at: LogIndex,
    /// Whether the guest's arrival is uncertain: the host listed it only as migrating, or its owner has run it since.
    pub on_its_way: bool,
}

/// One guest's recovery from a fenced host.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Recovery {
    /// The fence that it rests on.
    pub fence: Token,
    /// How far it is.
    pub stage: RecoveryStage,
    /// The number of starts that were refused in this round of attempts.
    pub refusals: u32,
    /// The end of the pause that follows a refused start, or a whole round of them.
    pub not_before: ClusterTime,
}

/// How far a recovery is.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum RecoveryStage {
    /// No target is chosen.
    Waiting,
    /// A target is chosen; the start is ordered until its agent answers.
    Assigned(Assignment),
    /// No host can take the guest at present, or all have refused it. The leader keeps looking for a target.
    Parked(Parking),
    /// The last start was refused, which proves that it did not run there.
    Refused {
        /// Who refused.
        host: HostId,
        /// Why.
        refusal: Refusal,
    },
}

/// A target that may start a guest.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Assignment {
    /// The entry that made it; agents refuse older ones.
    pub token: Token,
    /// The target.
    pub host: HostId,
    /// The target's admitted boot.
    pub boot: BootId,
}

impl Instance {
    /// Returns the guest's assignment, while a start on a target is in flight.
    pub fn assignment(&self) -> Option<&Assignment> {
        match &self.recovery.as_ref()?.stage {
            RecoveryStage::Assigned(assignment) => Some(assignment),
            RecoveryStage::Waiting | RecoveryStage::Parked(_) | RecoveryStage::Refused { .. } => None,
        }
    }

    /// Returns the host that may run the guest, the token of that decision, and, while a start is in flight, the boot
    /// that is to carry it out. An agent asks for this before it starts anything.
    pub fn holder(&self) -> Option<(&HostId, Token, Option<BootId>)> {
        if let Some(assignment) = self.assignment() {
            return Some((&assignment.host, assignment.token, Some(assignment.boot)));
        }
        // Until a target is chosen nobody may run the guest, not even its owner in a new boot.
        if self.recovery.is_some() {
            return None;
        }
        Some((&self.owner, self.token, None))
    }

    /// Returns whether the log lets `host` run the guest.
    pub(crate) fn is_held_by(&self, host: &HostId) -> bool {
        self.holder().is_some_and(|(holder, _, _)| holder == host)
    }

    /// Returns whether a copy on `host` is a stray, because the guest belongs to another host or waits for a target.
    pub(crate) fn is_stray_on(&self, host: &Host) -> bool {
        // A live migration from a healthy owner creates no stray: the owner releases the guest, or the copy vanishes.
        if self.recovery.is_none()
            && let Some(facts) = &host.agent
            && facts.brought.contains(&self.id)
        {
            return false;
        }
        !self.is_held_by(&host.id)
    }

    /// Returns whether its owner's report has to list the guest, unless the guest has ended or left.
    pub(crate) fn is_expected_in(&self, report: &AgentReport, running_before: &BTreeSet<InstanceId>) -> bool {
        self.recovery.is_none() && self.state.dies_with_its_owner() && self.could_be_missing(running_before, report)
    }

    /// Returns whether its owner's report was made after the guest's start. Only then does the guest's absence from it
    /// mean anything. `running_before` holds the guests of the owner's previous inventory.
    pub fn could_be_missing(&self, running_before: &BTreeSet<InstanceId>, report: &AgentReport) -> bool {
        if let Some(started_at) = self.started_at
            && let Some(as_of) = report.as_of
        {
            return started_at <= as_of;
        }
        // With no entries to compare, an earlier report must have shown the start. A crash, too, follows a start.
        running_before.contains(&self.id) || self.state == InstanceState::Crashed
    }

    /// Returns the last entry that changed where the guest is: a new owner, an assignment, or its owner's report that
    /// it has migrated away.
    pub(super) fn last_moved_at(&self) -> LogIndex {
        let Token(given_at) = match self.assignment() {
            Some(assignment) => assignment.token,
            None => self.token,
        };
        // A host that listed the guest before it left need not be its destination: the guest may have returned to its
        // owner unseen, and left again for another host.
        given_at.max(self.left_at.unwrap_or_default())
    }

    /// Returns whether an inventory is recent enough to say where the guest is. One without `as_of` always is: those
    /// occur only in old logs, which must replay unchanged.
    pub fn is_located_by(&self, as_of: Option<LogIndex>) -> bool {
        !predates(as_of, self.last_moved_at())
    }

    /// Returns the state to store when the guest's owner reports it in the state `reported`.
    pub fn state_after(&self, reported: InstanceState, as_of: Option<LogIndex>) -> InstanceState {
        // A restored guest that counted as crashed would be restarted. One that runs is adopted before this is asked.
        if self.is_unconfirmed() {
            return InstanceState::Stopped;
        }
        // An inventory from before the guest's start cannot show that it has ended or left.
        if let Some(started_at) = self.started_at
            && predates(as_of, started_at)
            && !reported.is_here()
        {
            return self.state;
        }
        // When a stopped guest is moved back to a former host, that host still reports how its last stay there ended.
        if self.has_moved_offline() {
            let is_to_start = self.requested_power() == Some(true);
            if reported == InstanceState::Migrated || (reported == InstanceState::Crashed && !is_to_start) {
                return InstanceState::Stopped;
            }
        }
        // A guest that migrated away is still elsewhere while its old definition is shut off, or it is migrating back.
        if self.state == InstanceState::Migrated && matches!(reported, InstanceState::Stopped | InstanceState::Moving) {
            return InstanceState::Migrated;
        }
        reported.of_owner()
    }

    /// Returns whether its owner took an inventory between the order to start the guest and the result of that start.
    /// The inventory may still have reached the log after the result.
    fn was_listed_while_starting(&self, owner: &AgentFacts) -> bool {
        let Some(started_at) = self.started_at else { return false };
        postdates(owner.as_of, self.token.0) && predates(owner.as_of, started_at)
    }

    /// Returns whether its owner has listed the guest as running after an entry.
    pub(super) fn was_seen_since(&self, entry: LogIndex) -> bool {
        postdates(self.seen_as_of, entry)
    }

    /// Returns whether the only evidence that the guest is on its owner is an inventory from before an entry. The guest
    /// may have left by the time of that entry.
    pub(super) fn is_given_by_older_list(&self, entry: LogIndex) -> bool {
        let was_started_on_owner = self.started_at >= Some(self.token.0);
        !was_started_on_owner && predates(self.seen_as_of, entry)
    }

    /// Gives the guest to a new owner, and forgets what applied only to its stay on the former one.
    pub(super) fn set_owner(&mut self, owner: HostId, token: Token) {
        // A guest that is back home needs no restore.
        if self.tracking.home.as_ref() == Some(&owner) {
            *self.tracking.home = None;
        }
        self.owner = owner;
        self.token = token;
        self.seen_as_of = None;
        self.left_at = None;
        self.may_have_died = None;
        self.drop_power_request();
        self.clear_downtime_records();
    }
}

impl Host {
    /// Returns whether a report from this boot speaks for the host's guests: the host is up in that boot, or it is new
    /// and has no admitted boot yet.
    pub(crate) fn may_own_guests_in(&self, boot: BootId) -> bool {
        match self.state {
            HostState::New => true,
            HostState::Up { boot: admitted } => admitted == boot,
            HostState::Lost { .. } | HostState::Fencing { .. } | HostState::Fenced { .. } => false,
        }
    }
}

/// Secondary index keys of guests.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Group {
    OwnedBy(HostId),
    MayHaveDied,
    InRecovery,
    MigratingTo(HostId),
    /// A drain or a recovery has taken it from its home.
    Away,
    /// Some host has refused to start it.
    Refused,
}

impl Grouped<Group> for Instance {
    fn groups(&self) -> impl Iterator<Item = Group> {
        let mut groups = vec![Group::OwnedBy(self.owner.clone())];
        if self.may_have_died.is_some() {
            groups.push(Group::MayHaveDied);
        }
        if self.recovery.is_some() {
            groups.push(Group::InRecovery);
        }
        if let Some(migration) = self.migration() {
            groups.push(Group::MigratingTo(migration.to.clone()));
        }
        if self.tracking.home.is_some() {
            groups.push(Group::Away);
        }
        if !self.tracking.refusals.is_empty() {
            groups.push(Group::Refused);
        }
        groups.into_iter()
    }
}
