//! Secondary index of hosts: the leader decides ten times a second, about a few of ten thousand hosts.

use super::{Host, HostState};
use crate::state::State;
use crate::state::indexed::Grouped;
use crate::{HostId, LeaseStage, Reserve, Verdict};

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::state) enum Group {
    /// Not up, a vote does not say that it lives, or it has a planned stop, a power job, a drill or a quarantine.
    InQuestion,
    /// Lost, and not proven unable to run yet.
    LostOrFencing,
    /// In a fence drill.
    InDrill,
    /// In a recovery drill.
    InRecoveryDrill,
    /// Proven unable to run.
    Fenced,
    /// Its compute service has a pending update.
    WithServiceUpdate,
    /// Its monitors report a failure, or did.
    WithMonitorWork,
    /// Taken from the reserve in place of this host.
    StandsInFor(HostId),
    /// It has an open drain or restore.
    Relocating,
    /// It has a lease, entries in Ceph's blocklist or a watchdog drill.
    WithFallbackWork,
    /// It is fenced by Ceph's blocklist alone.
    Blocklisted,
    /// Its lease is revoked, and its mailbox is not closed yet.
    WithRevokedLease,
    /// Its agent lists a guest that is being migrated or started there.
    Receiving,
}

impl Grouped<Group> for Host {
    fn groups(&self) -> impl Iterator<Item = Group> {
        let is_heard = self.votes.values().all(|vote| matches!(vote.verdict, Verdict::Alive { .. }));
        let is_busy =
            self.announced_stop().is_some() || self.life.power.is_some() || self.life.quarantined_until.is_some();
        let in_drill = (self.life.drill.is_some() || self.watchdog_drill().is_some()).then_some(Group::InDrill);
        // A fence without levels was decided for the sake of a fallback.
        let is_bare = matches!(self.state, HostState::Fencing { .. }) && self.levels().is_empty();
        let has_fallback_work =
            is_bare || self.lease().is_some() || self.blocklisting().is_some() || self.watchdog_drill().is_some();
        let in_recovery_drill = self.open_recovery_drill().map(|_| Group::InRecoveryDrill);
        let is_drilled = in_drill.is_some() || in_recovery_drill.is_some();
        let in_question = (self.up_boot().is_none() || !is_heard || is_busy || is_drilled).then_some(Group::InQuestion);
        let down = match self.state {
            HostState::New | HostState::Up { .. } => None,
            HostState::Lost { .. } | HostState::Fencing { .. } => Some(Group::LostOrFencing),
            HostState::Fenced { .. } => Some(Group::Fenced),
        };
        let stands_in = match &self.service.reserve {
            Reserve::No | Reserve::Reserved => None,
            Reserve::StandsIn(dead) => Some(Group::StandsInFor(dead.clone())),
        };
        let receiving = self.agent.as_ref().is_some_and(|agent| !agent.moving.is_empty()).then_some(Group::Receiving);
        [
            in_question,
            in_drill,
            receiving,
            down,
            stands_in,
            self.service.errand.as_ref().map(|_| Group::WithServiceUpdate),
        ]
        .into_iter()
        .flatten()
        .chain(self.has_monitor_work().then_some(Group::WithMonitorWork))
        .chain(in_recovery_drill)
        .chain(has_fallback_work.then_some(Group::WithFallbackWork))
        .chain(self.is_only_blocklisted().then_some(Group::Blocklisted))
        .chain(self.lease().filter(|lease| lease.stage == LeaseStage::Revoked).map(|_| Group::WithRevokedLease))
        .chain(self.open_relocation().map(|_| Group::Relocating))
    }
}

impl State {
    /// Returns the hosts about which something may have to be decided, by name.
    pub(crate) fn hosts_in_question(&self) -> impl Iterator<Item = &Host> {
        self.hosts.group(&Group::InQuestion)
    }

    /// Returns the hosts that are lost or being fenced, by name.
    pub(crate) fn lost_or_fencing_hosts(&self) -> impl Iterator<Item = &Host> {
        self.hosts.group(&Group::LostOrFencing)
    }

    /// Returns the hosts that are lost or being fenced, then those that a drill is about to switch off.
    pub(crate) fn hosts_going_off(&self) -> impl Iterator<Item = &Host> {
        let drilled = self.hosts.group(&Group::InDrill).filter(|host| host.ordered_off_at().is_some());
        self.lost_or_fencing_hosts().chain(drilled)
    }

    /// Returns the hosts whose recovery drill is under way, by name.
    pub(crate) fn hosts_in_recovery_drill(&self) -> impl Iterator<Item = &Host> {
        self.hosts.group(&Group::InRecoveryDrill)
    }

    /// Returns the hosts whose agents list a guest that is on its way there, by name.
    pub(crate) fn hosts_receiving(&self) -> impl Iterator<Item = &Host> {
        self.hosts.group(&Group::Receiving)
    }

    /// Returns the hosts that have an open drain or restore, by name.
    pub(crate) fn relocating_hosts(&self) -> impl Iterator<Item = &Host> {
        self.hosts.group(&Group::Relocating)
    }

    /// Returns the hosts whose fallbacks may need a step although no segment has any, by name.
    pub(crate) fn hosts_with_fallback_work(&self) -> impl Iterator<Item = &Host> {
        self.hosts.group(&Group::WithFallbackWork)
    }

    /// Returns the hosts that are fenced by Ceph's blocklist alone, by name.
    pub(crate) fn blocklisted_hosts(&self) -> impl Iterator<Item = &Host> {
        self.hosts.group(&Group::Blocklisted)
    }

    /// Returns the hosts whose mailbox is to be overwritten, by name.
    pub(crate) fn hosts_with_revoked_leases(&self) -> impl Iterator<Item = &Host> {
        self.hosts.group(&Group::WithRevokedLease)
    }

    /// Returns the hosts whose monitors may need a step, by name.
    pub(crate) fn hosts_with_monitor_work(&self) -> impl Iterator<Item = &Host> {
        self.hosts.group(&Group::WithMonitorWork)
    }

    /// Returns the hosts whose compute service has a pending update, by name.
    pub(crate) fn hosts_with_service_updates(&self) -> impl Iterator<Item = &Host> {
        self.hosts.group(&Group::WithServiceUpdate)
    }
}
