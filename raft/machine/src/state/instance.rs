//! Instances: who owns them, and the inventory that agents report.

mod report;

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

pub(super) use self::report::{inventory, settle, transfer};
use super::indexed::Grouped;
use super::{AgentFacts, Host};
use crate::{
    Added, AgentReport, BootId, ClusterTime, GuestDetails, HostId, InstanceId, InstanceState, LogIndex, Parking,
    Refusal, Token, Tracking,
};

/// An instance and who may run it.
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
    /// Its inactive definition (libvirt XML).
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
    /// The failure of a host other than its owner in which it may have died, until the owner's inventory decides. It is
    /// derived from that host's record while the host is fenced, and stored here at readmission.
    #[serde(default)]
    pub may_have_died: Option<Death>,
    /// What it needs of a host, as its owner reported last.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub details: Added<Option<Arc<GuestDetails>>>,
    /// Open requests, and what went wrong last.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub tracking: Added<Tracking>,
}

/// The proven end of a boot of a host.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Death {
    /// The host.
    pub host: HostId,
    /// Its fence; 0 if the host rebooted and was admitted without one.
    pub fence: Token,
    /// The entry that proved it.
    pub proven_at: LogIndex,
    /// Whether a live migration was still bringing it, as that host listed it last, or its owner had it since.
    pub on_its_way: bool,
}

/// One instance's recovery from a fenced host.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Recovery {
    /// The fence that it rests on.
    pub fence: Token,
    /// How far it is.
    pub stage: RecoveryStage,
    /// Starts that were refused in this round.
    pub refusals: u32,
    /// After a refusal the next start, and after the last of a round the next round, waits for this.
    pub not_before: ClusterTime,
}

/// How far a recovery is.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum RecoveryStage {
    /// No target is chosen.
    Waiting,
    /// A target is chosen; the start is ordered until its agent answers.
    Assigned(Assignment),
    /// No target can be found, looked at again when hosts change; or every start was refused, tried again slowly.
    Parked(Parking),
    /// The last start was refused, which proves that it did not run there.
    Refused {
        /// Who refused.
        host: HostId,
        /// Why.
        refusal: Refusal,
    },
}

/// A target that may start an instance.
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
    /// Returns the assignment in flight.
    pub fn assignment(&self) -> Option<&Assignment> {
        match self.recovery.as_ref().map(|recovery| &recovery.stage) {
            Some(RecoveryStage::Assigned(assignment)) => Some(assignment),
            Some(RecoveryStage::Waiting | RecoveryStage::Parked(_) | RecoveryStage::Refused { .. }) | None => None,
        }
    }

    /// Returns the host that may run it, the decision that says so, and the boot that is to start it, while one is.
    ///
    /// This is what an agent asks before it starts anything. `None` while its old host is fenced and no new one is
    /// chosen: then nobody may run it, not even the old host in another boot.
    pub fn holder(&self) -> Option<(&HostId, Token, Option<BootId>)> {
        match (&self.recovery, self.assignment()) {
            (_, Some(assignment)) => Some((&assignment.host, assignment.token, Some(assignment.boot))),
            (None, None) => Some((&self.owner, self.token, None)),
            (Some(_), None) => None,
        }
    }

    /// Returns whether its absence from its owner's report means that it has ended. An inventory from before its start
    /// is no evidence.
    pub fn could_be_missing(&self, running_before: &BTreeSet<InstanceId>, report: &AgentReport) -> bool {
        match self.started_at.zip(report.as_of) {
            Some((started, as_of)) => started <= as_of,
            None => running_before.contains(&self.id) || self.state == InstanceState::Crashed,
        }
    }

    /// Returns the last entry that changed its location: a new owner, an assignment, or its owner's report that it
    /// migrated away. Older inventories are stale: it may have returned to its owner unseen, and left again.
    pub(super) fn relocated_at(&self) -> LogIndex {
        let given = self.assignment().map_or(self.token, |assignment| assignment.token);
        given.0.max(self.left_at.unwrap_or_default())
    }

    /// Returns whether an inventory is recent enough to locate it. Inventories without `as_of` occur only in old logs,
    /// which must replay unchanged.
    pub fn is_located_by(&self, as_of: Option<LogIndex>) -> bool {
        as_of.is_none_or(|as_of| self.relocated_at() <= as_of)
    }

    /// Returns its state after its owner's report. A migrated instance stays `Migrated` while the definition left
    /// behind is shut off, or while it is migrating back. An inventory from before its start cannot mark it as ended.
    pub fn state_after(&self, reported: InstanceState, as_of: Option<LogIndex>) -> InstanceState {
        let is_started_since = self.started_at.zip(as_of).is_some_and(|(started, as_of)| as_of < started);
        match reported {
            InstanceState::Stopped | InstanceState::Crashed | InstanceState::Migrated if is_started_since => self.state,
            // The host that a stopped guest is moved back to remembers how the guest had left it.
            InstanceState::Migrated if self.has_moved_offline() => InstanceState::Stopped,
            InstanceState::Crashed if self.has_moved_offline() && self.requested_power() != Some(true) => {
                InstanceState::Stopped
            }
            InstanceState::Stopped | InstanceState::Moving if self.state == InstanceState::Migrated => {
                InstanceState::Migrated
            }
            InstanceState::Running
            | InstanceState::Stopped
            | InstanceState::Crashed
            | InstanceState::Moving
            | InstanceState::Migrated => reported.of_owner(),
        }
    }

    /// Returns whether its owner's last inventory was taken during its start, which libvirt shows like a migration.
    /// That inventory may have reached the log after the result of the start.
    fn was_listed_while_starting(&self, owner: &AgentFacts) -> bool {
        Some(self.token.0) <= owner.as_of && owner.as_of < self.started_at
    }

    /// Returns whether its owner listed it as running in an inventory that postdates an entry.
    pub(super) fn was_seen_since(&self, at: LogIndex) -> bool {
        self.seen_as_of >= Some(at)
    }

    /// Returns whether its ownership rests on an inventory that predates an entry. It may have left by then.
    pub(super) fn is_given_by_older_list(&self, at: LogIndex) -> bool {
        let is_started = self.started_at >= Some(self.token.0);
        !is_started && self.seen_as_of.is_some_and(|seen| seen < at)
    }

    /// Transfers it to a new owner.
    pub(super) fn set_owner(&mut self, owner: HostId, token: Token) {
        self.tracking.home.take_if(|home| *home == owner);
        self.owner = owner;
        self.token = token;
        self.seen_as_of = None;
        self.left_at = None;
        self.may_have_died = None;
        self.drop_power_request();
        self.runs_again();
    }

    /// Returns whether this host's inventory may change its owner.
    pub(super) fn is_open_on(&self, host: &HostId) -> bool {
        self.owner != *host || self.recovery.is_some()
    }

    /// Returns whether a copy on `host` is a stray: the instance belongs to another host, or waits for a target. A live
    /// migration from a healthy owner creates no stray: either the owner releases the instance, or the copy vanishes.
    pub(crate) fn is_stray_on(&self, host: &Host) -> bool {
        let is_brought = host.agent.as_ref().is_some_and(|facts| facts.brought.contains(&self.id));
        let is_the_instance = self.recovery.is_none() && is_brought;
        !is_the_instance && !self.is_held_by(&host.id)
    }

    /// Returns whether the log lets `host` run it.
    pub(crate) fn is_held_by(&self, host: &HostId) -> bool {
        self.holder().is_some_and(|(holder, _, _)| holder == host)
    }
}

/// Secondary index keys of instances.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Group {
    OwnedBy(HostId),
    MayHaveDied,
    InRecovery,
    MigratingTo(HostId),
    /// A drain or a recovery has taken it from its home.
    Away,
}

impl Grouped<Group> for Instance {
    fn groups(&self) -> impl Iterator<Item = Group> {
        let may_have_died = self.may_have_died.iter().map(|_| Group::MayHaveDied);
        let in_recovery = self.recovery.iter().map(|_| Group::InRecovery);
        let migrating = self.migration().map(|migration| Group::MigratingTo(migration.to.clone()));
        let away = self.tracking.home.iter().map(|_| Group::Away);
        may_have_died.chain(in_recovery).chain(migrating).chain(away).chain([Group::OwnedBy(self.owner.clone())])
    }
}
