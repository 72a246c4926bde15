//! Agent facts: the replicated summary of a host's reports.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::{
    Added, AgentReport, BootId, HostDetails, InstanceId, InstanceReport, InstanceState, LogIndex, Millis, SystemUuid,
};

/// Boots that are remembered. No report is delayed for as long as this many reboots take.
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
    /// Memory for instances, in MiB.
    pub memory_mib: u64,
    /// The instances that are there: they run, or may begin to.
    pub running: BTreeSet<InstanceId>,
    /// Those of them that a live migration brings or takes away.
    pub moving: BTreeSet<InstanceId>,
    /// Those of them that a live migration has brought, or is bringing.
    pub brought: BTreeSet<InstanceId>,
    /// The instances that earlier boots, from the admitted one on, last reported as running.
    pub ran_before: BTreeSet<InstanceId>,
    /// The instances that were migrating to those boots and were not seen running there, or not since their owner had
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
    /// Boots that are over: those that it reported before, the last one last, and the present one once that is proven.
    pub earlier: Vec<BootId>,
    /// What the host offers; `None` from an agent of release 0.1.0.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub details: Added<Option<Arc<HostDetails>>>,
}

impl AgentFacts {
    /// Returns the facts after an accepted report.
    pub(super) fn after(before: Option<Self>, at: LogIndex, report: &AgentReport) -> Self {
        let here = |row: &&InstanceReport| row.state.is_here();
        let running: BTreeSet<InstanceId> = report.instances.iter().filter(here).map(|row| row.id).collect();
        let moving: BTreeSet<InstanceId> =
            report.instances.iter().filter(|row| row.state == InstanceState::Moving).map(|row| row.id).collect();
        let mut facts = Self {
            boot: report.boot,
            boot_at: at,
            system_uuid: report.system_uuid,
            memory_mib: report.memory_mib,
            brought: moving.clone(),
            running,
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
        let (ran_before, came_before) = (before.ran(before.boot), before.came(before.boot));
        facts.system_uuid = facts.system_uuid.or(before.system_uuid);
        facts.earlier = before.earlier;
        if before.boot == report.boot {
            facts.boot_at = before.boot_at;
            facts.brought.extend(before.brought.intersection(&facts.running));
            (facts.ran_before, facts.came_before) = (before.ran_before, before.came_before);
            facts.heard_again_at = before.heard_again_at;
            for row in report.instances.iter().filter(|row| row.details.as_ref().is_some_and(|details| details.booted))
            {
                facts.brought.remove(&row.id);
            }
        } else {
            facts.ends(before.boot);
            (facts.ran_before, facts.came_before) = (ran_before, came_before);
        }
        facts
    }

    /// Returns whether the inventory postdates the host's return from being lost; an older one misses migrations in
    /// between. Inventories without `as_of` occur only in old logs, which must replay unchanged.
    pub fn is_current(&self) -> bool {
        self.as_of.is_none_or(|as_of| self.heard_again_at <= as_of)
    }

    /// Returns an entry that postdates every inventory of this host with the instance; `None` if none had it.
    pub(super) fn listed_until(&self, instance: &InstanceId) -> Option<LogIndex> {
        let before = self.ran_before.contains(instance).then_some(self.boot_at);
        self.running.contains(instance).then_some(self.list_at).max(before)
    }

    /// Returns whether an instance runs there, and is not just being moved there or away.
    pub fn runs(&self, instance: &InstanceId) -> bool {
        self.running.contains(instance) && !self.moving.contains(instance)
    }

    /// Returns the instances last reported as running by a boot and by its predecessors, from the admitted one on.
    pub(super) fn ran(&self, boot: BootId) -> BTreeSet<InstanceId> {
        if self.boot == boot {
            let runs = self.running.difference(&self.moving);
            runs.chain(&self.ran_before).copied().collect()
        } else if self.earlier.contains(&boot) {
            self.ran_before.clone()
        } else {
            BTreeSet::new()
        }
    }

    /// Returns what a live migration was bringing to such a boot or those before it, and was not seen to run there. It
    /// may have arrived since.
    pub(super) fn came(&self, boot: BootId) -> BTreeSet<InstanceId> {
        let moving = (self.boot == boot).then_some(&self.moving).into_iter().flatten();
        let before = (self.boot == boot || self.earlier.contains(&boot)).then_some(&self.came_before);
        let ran = self.ran(boot);
        moving.chain(before.into_iter().flatten()).filter(|id| !ran.contains(id)).copied().collect()
    }

    /// Moves instances that went back to their owner from `ran_before` to `came_before`: they may have migrated here
    /// again.
    pub(super) fn demote_returned(&mut self, was_back: impl Fn(&InstanceId) -> bool) {
        let (back, ran) = std::mem::take(&mut self.ran_before).into_iter().partition(was_back);
        self.ran_before = ran;
        self.came_before.extend::<BTreeSet<_>>(back);
    }

    /// Keeps of the earlier boots only these instances.
    pub(super) fn keep_of_earlier_boots(&mut self, is_kept: impl Fn(&InstanceId) -> bool) {
        self.ran_before.retain(&is_kept);
        self.came_before.retain(&is_kept);
    }

    /// Forgets that a boot of this host, or one before it, had an instance.
    pub(super) fn forget(&mut self, boot: BootId, instance: &InstanceId) {
        if self.boot == boot {
            self.running.remove(instance);
            self.moving.remove(instance);
        }
        self.keep_of_earlier_boots(|id| id != instance);
    }

    /// Marks every reported boot as ended, and clears the current inventory.
    pub(super) fn end_all_boots(&mut self) {
        self.ends(self.boot);
        for set in [&mut self.running, &mut self.moving, &mut self.brought] {
            set.clear();
        }
    }

    /// Forgets every instance, because Nova manages them.
    pub(super) fn clear_inventory(&mut self) {
        for set in [&mut self.running, &mut self.moving, &mut self.brought, &mut self.ran_before, &mut self.came_before]
        {
            set.clear();
        }
    }

    fn ends(&mut self, boot: BootId) {
        self.earlier.retain(|earlier| *earlier != boot);
        self.earlier.push(boot);
        self.earlier.drain(..self.earlier.len().saturating_sub(EARLIER_BOOTS_MAX));
    }

    /// Returns whether the stored inventory is from the same boot and newer than this report, which may have been
    /// delayed at another controller.
    pub fn is_newer_than(&self, report: &AgentReport) -> bool {
        self.boot == report.boot && report.listed < self.listed
    }
}
