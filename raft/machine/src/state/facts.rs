//! Agent facts: the replicated summary of a host's reports.
//!
//! The facts hold the host's last inventory, which is the list of its guests. When the host reboots, they also keep
//! which guests the ended boots had, until the host is admitted again. A guest that had just migrated there may have
//! died with such a boot, and nothing else would show that (`state/recovery/claim.rs`).

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::added::Added;
use crate::command::{AgentReport, moving_guests, predates, present_guests};
use crate::guest::HostDetails;
use crate::id::{BootId, InstanceId, SystemUuid};
use crate::time::Millis;
use crate::token::LogIndex;

/// The number of ended boots that are remembered. No report is delayed for as long as this many reboots take.
const EARLIER_BOOTS_MAX: usize = 16;

/// The summary of an agent's reports about its host.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct AgentFacts {
    /// The running boot.
    pub boot: BootId,
    /// The entry that brought its first report.
    pub boot_at: LogIndex,
    /// The machine's SMBIOS UUID.
    pub system_uuid: Option<SystemUuid>,
    /// Memory for guests, in MiB.
    pub memory_mib: u64,
    /// The guests that are there: they run, or may begin to.
    pub running: BTreeSet<InstanceId>,
    /// The guests in `running` that a live migration is bringing or taking away.
    pub moving: BTreeSet<InstanceId>,
    /// The guests in `running` that a live migration has brought, or is bringing.
    pub brought: BTreeSet<InstanceId>,
    /// The guests that earlier boots, from the admitted one on, last reported as running.
    pub ran_before: BTreeSet<InstanceId>,
    /// The guests that were migrating to those boots and were not seen running there, or not since their owner had
    /// them again.
    pub came_before: BTreeSet<InstanceId>,
    /// The agent cannot persist refusals, so it could not safely refuse a start and is not a recovery target.
    pub cannot_refuse: bool,
    /// When the inventory was taken, on the host's own clock.
    pub listed: Millis,
    /// The last entry that the agent knew of before it took the inventory, if reported.
    pub as_of: Option<LogIndex>,
    /// The entry that committed the inventory.
    pub list_at: LogIndex,
    /// The entry that made this boot up again after it was lost; 0 if there is none.
    pub heard_again_at: LogIndex,
    /// The boots that are over, oldest first. `boot` is among them if a fence of an earlier boot has ended it too.
    pub earlier: Vec<BootId>,
    /// What the host offers; `None` from an agent of release 0.1.0.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub details: Added<Option<Arc<HostDetails>>>,
}

impl AgentFacts {
    /// Returns the facts after an accepted report.
    pub(super) fn after(before: Option<Self>, at: LogIndex, report: &AgentReport) -> Self {
        let moving = moving_guests(report);
        let mut facts = Self {
            boot: report.boot,
            boot_at: at,
            system_uuid: report.system_uuid,
            memory_mib: report.memory_mib,
            brought: moving.clone(),
            running: present_guests(report),
            moving,
            ran_before: BTreeSet::new(),
            came_before: BTreeSet::new(),
            cannot_refuse: report.cannot_refuse,
            listed: report.listed,
            as_of: report.as_of,
            list_at: at,
            heard_again_at: LogIndex::default(),
            earlier: Vec::new(),
            details: report.details.clone(),
        };
        let Some(before) = before else { return facts };
        facts.system_uuid = report.system_uuid.or(before.system_uuid);
        if before.boot == report.boot {
            facts.carry_over_within_boot(before, report);
        } else {
            facts.carry_over_reboot(before);
        }
        facts
    }

    fn carry_over_within_boot(&mut self, before: Self, report: &AgentReport) {
        self.boot_at = before.boot_at;
        self.heard_again_at = before.heard_again_at;
        self.ran_before = before.ran_before;
        self.came_before = before.came_before;
        self.earlier = before.earlier;
        self.brought.extend(before.brought.intersection(&self.running));
        // libvirt shows a start like an incoming migration, so a guest that was booted here may have passed for one.
        for listed in &report.instances {
            if listed.details.as_ref().is_some_and(|details| details.booted) {
                self.brought.remove(&listed.id);
            }
        }
    }

    fn carry_over_reboot(&mut self, before: Self) {
        self.ran_before = before.last_running_in(before.boot);
        self.came_before = before.last_arriving_in(before.boot);
        self.earlier = before.earlier;
        self.record_ended_boot(before.boot);
    }

    /// Returns whether the inventory was taken after the host last came back from being lost. An older one misses the
    /// migrations in between. Inventories without `as_of` occur only in old logs, which must replay unchanged.
    pub fn is_current(&self) -> bool {
        !predates(self.as_of, self.heard_again_at)
    }

    /// Returns an entry by which the host's last inventory with a guest was committed, or `None` if none had the guest.
    pub(super) fn listed_until(&self, guest: &InstanceId) -> Option<LogIndex> {
        let mut until = None;
        if self.ran_before.contains(guest) {
            until = Some(self.boot_at);
        }
        if self.running.contains(guest) {
            until = until.max(Some(self.list_at));
        }
        until
    }

    /// Returns whether a guest runs on the host, and is not in the middle of a migration to or from it.
    pub fn runs(&self, guest: &InstanceId) -> bool {
        self.running.contains(guest) && !self.moving.contains(guest)
    }

    /// Returns the guests that a boot last listed as running. The guests of all boots that have ended since the host's
    /// admission are kept in one set, so those are included.
    pub(super) fn last_running_in(&self, boot: BootId) -> BTreeSet<InstanceId> {
        if self.boot == boot {
            let running = self.running.difference(&self.moving);
            running.chain(&self.ran_before).copied().collect()
        } else if self.earlier.contains(&boot) {
            self.ran_before.clone()
        } else {
            BTreeSet::new()
        }
    }

    /// Returns the guests that a boot, or one that has ended since the host's admission, listed only as migrating. They
    /// may have arrived after that inventory.
    pub(super) fn last_arriving_in(&self, boot: BootId) -> BTreeSet<InstanceId> {
        let arriving = if self.boot == boot {
            self.moving.union(&self.came_before).copied().collect()
        } else if self.earlier.contains(&boot) {
            self.came_before.clone()
        } else {
            BTreeSet::new()
        };
        arriving.difference(&self.last_running_in(boot)).copied().collect()
    }

    /// Moves the guests that went back to their owner from `ran_before` to `came_before`. They are not forgotten,
    /// because they may have migrated here once more.
    pub(super) fn demote_returned(&mut self, went_back: impl Fn(&InstanceId) -> bool) {
        let returned: Vec<InstanceId> = self.ran_before.iter().copied().filter(went_back).collect();
        for guest in returned {
            self.ran_before.remove(&guest);
            self.came_before.insert(guest);
        }
    }

    /// Forgets the guests of ended boots, except those for which `is_kept` is true.
    pub(super) fn keep_of_earlier_boots(&mut self, is_kept: impl Fn(&InstanceId) -> bool) {
        self.ran_before.retain(&is_kept);
        self.came_before.retain(&is_kept);
    }

    /// Forgets that a boot of this host, or one before it, had a guest.
    pub(super) fn forget(&mut self, boot: BootId, guest: &InstanceId) {
        if self.boot == boot {
            self.running.remove(guest);
            self.moving.remove(guest);
        }
        self.keep_of_earlier_boots(|id| id != guest);
    }

    /// Marks every reported boot as ended, and clears the current inventory.
    pub(super) fn end_all_boots(&mut self) {
        self.record_ended_boot(self.boot);
        self.running.clear();
        self.moving.clear();
        self.brought.clear();
    }

    /// Forgets every guest, because Nova manages them.
    pub(super) fn clear_inventory(&mut self) {
        self.running.clear();
        self.moving.clear();
        self.brought.clear();
        self.ran_before.clear();
        self.came_before.clear();
    }

    fn record_ended_boot(&mut self, boot: BootId) {
        self.earlier.retain(|earlier| *earlier != boot);
        self.earlier.push(boot);
        let excess = self.earlier.len().saturating_sub(EARLIER_BOOTS_MAX);
        self.earlier.drain(..excess);
    }

    /// Returns whether the stored inventory is from the same boot and newer than this report, which may have been
    /// delayed at another controller.
    pub fn is_newer_than(&self, report: &AgentReport) -> bool {
        self.boot == report.boot && report.listed < self.listed
    }
}
