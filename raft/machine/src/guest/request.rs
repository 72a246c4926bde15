//! Requests to start, stop, tag or migrate a guest on the host that owns it, and the events that they cause.

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::added::Added;
use crate::desired::OutageCause;
use crate::guest::{Correction, Migration, StateKind};
use crate::id::{InstanceId, RuleId};
use crate::monitor::FaultKind;
use crate::time::Millis;
use crate::token::Token;

/// A request that the agent of a guest's owner has yet to carry out.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct GuestRequest {
    /// The entry that made it.
    pub token: Token,
    /// What to do.
    pub action: GuestAction,
}

/// What to do with a guest.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum GuestAction {
    /// Start it, as an operator asked. Tried once.
    Start,
    /// Start it in place of libvirt's autostart or of libvirt-guests.
    Autostart,
    /// Start it once the cluster is armed: it ended with its host's boot, or an earlier start has failed.
    Restart,
    /// Start it after this delay, because it crashed. Tried once.
    AfterCrash(Millis),
    /// Stop and start it, because it hangs. Tried once.
    Reset,
    /// Stop what is left of it after too many failures, so that another host may run it. Tried once.
    Evict,
    /// Ask its operating system to shut down.
    Shutdown,
    /// Stop it at once.
    Destroy,
    /// Change its metadata, live and persistent.
    Tag(TagChange),
    /// Move it to another host. Tried once.
    Migrate(Box<Migration>),
    /// Take its restored record as the newest. The log carries this out, and no agent sees it.
    ConfirmDisks,
    /// Replace its record while it is down. The log carries this out too.
    Correct(Box<Correction>),
}

/// A change of a guest's metadata; `None` leaves a value as it is.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct TagChange {
    /// Whether it is protected.
    pub enabled: Option<bool>,
    /// Its recovery priority.
    pub priority: Option<u16>,
    /// The host-local state that a recovery may leave behind.
    pub may_lose: Option<BTreeSet<StateKind>>,
    /// Whether it starts when its host boots.
    pub autostart: Option<bool>,
    /// How often it is restarted in place.
    pub max_restarts: Option<u32>,
    /// Whether it is checked through its QEMU guest agent.
    pub heartbeat: Option<bool>,
    /// Whether its TPM state and UEFI variables are copied to the cluster.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub copy_state: Added<Option<bool>>,
    /// Drops its own limit of restarts, so that the cluster's setting applies.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub unset_max_restarts: Added<bool>,
}

/// The result of a request.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct RequestResult {
    /// The guest.
    pub instance: InstanceId,
    /// The request.
    pub token: Token,
    /// Why it failed; empty if it succeeded.
    pub failure: String,
}

/// What happened to a guest, other than a step of its recovery.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum GuestEvent {
    /// A request was made.
    Requested(GuestAction),
    /// A request was carried out.
    Done(GuestAction),
    /// A request failed, for the hypervisor's reason.
    Failed(String),
    /// It was removed from the registry, where it had this name.
    Forgotten(String),
    /// A copy that the cluster ordered to stop is gone.
    CopyStopped {
        /// Whether no other copy runs or is being started.
        was_only: bool,
    },
    /// It was recovered without state that only its former host has.
    StateLeftBehind(BTreeSet<StateKind>),
    /// It failed again after this many restarts, and is parked.
    KeepsCrashing(u32),
    /// Its host reports a fault.
    Fault(FaultKind),
    /// Its host has stopped it and will not start it, so it is recovered on another.
    ProvenStopped,
    /// Its definition no longer protects it, and nobody asked the cluster for that.
    ProtectionLost,
    /// Nova's evacuation to this host did not end, for this reason.
    EvacuationFailed(String),
    /// Nova is asked to live-migrate it away from this host.
    MigrationAsked,
    /// It no longer waits for the guests that this start order puts first.
    WaitTimedOut(RuleId),
    /// It was started on this host while another host was running it.
    StartedTwice,
    /// It should run, and is down for this reason.
    Down(OutageCause),
    /// It was recovered without these records of snapshots and checkpoints, which its former host has.
    RecordsLeftBehind(String),
}

impl GuestAction {
    /// Returns whether the guest is to run afterwards; `None` if the action is not about its power.
    pub fn power(&self) -> Option<bool> {
        match self {
            Self::Start | Self::Autostart | Self::Restart | Self::AfterCrash(_) | Self::Reset | Self::Evict => {
                Some(true)
            }
            Self::Shutdown | Self::Destroy => Some(false),
            Self::Tag(_) | Self::Migrate(_) | Self::ConfirmDisks | Self::Correct(_) => None,
        }
    }

    /// Returns whether the guest is to run afterwards. After an eviction it is to run on another host.
    pub(crate) fn wants_running(&self) -> bool {
        self.power() == Some(true)
    }

    /// Returns whether the guest is to be stopped afterwards.
    pub(crate) fn wants_stopped(&self) -> bool {
        self.power() == Some(false)
    }

    /// Returns whether the action changes only metadata, and so still holds on another host or in another boot.
    pub(crate) fn is_tag(&self) -> bool {
        matches!(self, Self::Tag(_))
    }

    /// Returns the change of metadata that it asks for.
    pub(crate) fn tag_change(&self) -> Option<&TagChange> {
        if let Self::Tag(change) = self { Some(change) } else { None }
    }

    /// Returns the delay of a restart after a crash.
    pub fn crash_delay(&self) -> Option<Millis> {
        if let Self::AfterCrash(delay) = self { Some(*delay) } else { None }
    }

    /// Returns whether the cluster asks for it because the guest crashed or hangs.
    pub fn is_remedy(&self) -> bool {
        matches!(self, Self::AfterCrash(_) | Self::Reset | Self::Evict)
    }

    /// Returns the migration that it asks for.
    pub fn migration(&self) -> Option<&Migration> {
        if let Self::Migrate(migration) = self { Some(migration) } else { None }
    }

    /// Returns whether it moves a stopped guest.
    pub fn is_offline_migration(&self) -> bool {
        self.migration().is_some_and(|migration| *migration.is_offline)
    }

    /// Returns whether this is a start that the cluster requests after a host's boot.
    pub fn is_automatic(&self) -> bool {
        matches!(self, Self::Autostart | Self::Restart)
    }
}

impl TagChange {
    /// Returns the combined effect of an earlier change and this one.
    #[must_use]
    pub fn after(self, earlier: Self) -> Self {
        // Of setting and unsetting the limit of restarts, the later one counts.
        let max_restarts = self.max_restarts_after(earlier.max_restarts);
        let stays_unset = *earlier.unset_max_restarts && self.max_restarts.is_none();
        Self {
            enabled: self.enabled.or(earlier.enabled),
            priority: self.priority.or(earlier.priority),
            may_lose: self.may_lose.or(earlier.may_lose),
            autostart: self.autostart.or(earlier.autostart),
            max_restarts,
            unset_max_restarts: Added(*self.unset_max_restarts || stays_unset),
            heartbeat: self.heartbeat.or(earlier.heartbeat),
            copy_state: Added(self.copy_state.or(*earlier.copy_state)),
        }
    }

    /// Returns a guest's own limit of restarts after this change, given the limit that it had before.
    pub fn max_restarts_after(&self, before: Option<u32>) -> Option<u32> {
        match self.max_restarts {
            Some(limit) => Some(limit),
            None if *self.unset_max_restarts => None,
            None => before,
        }
    }

    /// Lists the values that the change sets.
    pub(crate) fn describe(&self) -> String {
        let switch = |on| if on { "on" } else { "off" };
        let parts = [
            self.enabled.map(|on| format!("protection {}", switch(on))),
            self.priority.map(|priority| format!("priority {priority}")),
            self.may_lose.as_ref().map(|kinds| format!("may-lose {}", StateKind::list(kinds))),
            self.autostart.map(|on| format!("autostart {}", switch(on))),
            self.max_restarts.map(|most| format!("at most {most} restart(s)")),
            if *self.unset_max_restarts { Some("the cluster's limit of restarts".into()) } else { None },
            self.heartbeat.map(|on| format!("heartbeat {}", switch(on))),
            self.copy_state.map(|on| format!("state copies {}", switch(on))),
        ];
        let given: Vec<String> = parts.into_iter().flatten().collect();
        given.join(", ")
    }
}

impl fmt::Display for GuestAction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Start => f.write_str("start"),
            Self::Autostart => f.write_str("autostart"),
            Self::Restart => f.write_str("restart when armed"),
            Self::AfterCrash(Millis::ZERO) => f.write_str("restart after a crash"),
            Self::AfterCrash(delay) => write!(f, "restart after a crash and a backoff of {} s", delay.0 / 1000),
            Self::Reset => f.write_str("restart after a hang"),
            Self::Evict => f.write_str("stop for a move to another host"),
            Self::Shutdown => f.write_str("shutdown"),
            Self::Destroy => f.write_str("forced stop"),
            Self::Migrate(migration) if *migration.is_offline => write!(f, "offline migration to {}", migration.to),
            Self::Migrate(migration) => write!(f, "live migration to {}", migration.to),
            Self::ConfirmDisks => f.write_str("confirmation of its restored disks"),
            Self::Correct(_) => f.write_str("correction of its definition"),
            Self::Tag(change) => f.write_str(&change.describe()),
        }
    }
}

/// Recognises the messages of QEMU's image locks and of virtlockd, for which libvirt has no common error code.
pub fn is_lock_conflict(reason: &str) -> bool {
    (reason.contains("Failed to get ") && reason.contains("\" lock"))
        || (reason.contains("Lockspace resource") && reason.contains("is locked"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_later_of_setting_and_unsetting_a_limit_counts() {
        let set = TagChange { max_restarts: Some(5), ..TagChange::default() };
        let unset = TagChange { unset_max_restarts: Added(true), ..TagChange::default() };
        assert_eq!(unset.clone().after(set.clone()), unset);
        assert_eq!(set.clone().after(unset.clone()), set);
        assert_eq!(TagChange::default().after(unset.clone()), unset);
        let limits = [set, unset, TagChange::default()].map(|change| change.max_restarts_after(Some(1)));
        assert_eq!(limits, [Some(5), None, Some(1)]);
    }
}
