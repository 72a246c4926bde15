//! Secondary index of hosts: the leader decides ten times a second, about a few of ten thousand hosts.

use super::{Host, HostState};
use crate::command::Verdict;
use crate::fallback::LeaseStage;
use crate::id::{HostId, InstanceId};
use crate::openstack::service::Reserve;
use crate::state::State;
use crate::state::indexed::Grouped;

/// A set of hosts that can be listed without a scan. A host may be in several.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::state) enum Group {
    /// It is not up, some vote is not `Alive`, or it has a planned stop, a power job, a drill or a quarantine.
    InQuestion,
    /// It is in question, and not only because its agent has yet to report for the first time.
    ToDecideOn,
    /// It is lost, and not proven unable to run yet.
    LostOrFencing,
    /// It is in a fence drill or a watchdog drill.
    InDrill,
    /// It is in a recovery drill.
    InRecoveryDrill,
    /// It is proven unable to run.
    Fenced,
    /// Its compute service has a pending update.
    WithServiceUpdate,
    /// Its monitors report a failure, or did.
    WithMonitorWork,
    /// It was taken from the reserve in place of the named host.
    StandsInFor(HostId),
    /// It has an open drain or restore.
    Relocating,
    /// It has a lease, entries in Ceph's blocklist or a watchdog drill.
    WithFallbackWork,
    /// It has such work, is being fenced, or has a drilled watchdog and so may get a lease.
    MayNeedFallback,
    /// It is fenced by Ceph's blocklist alone.
    Blocklisted,
    /// Its lease is revoked, and its mailbox is not closed yet.
    WithRevokedLease,
    /// It has a reaction, or shows a sign of a partial failure.
    WithPartialFailure,
    /// A reaction has done something on it.
    HasReacted,
    /// The named host watches the disks of its guests.
    WitnessedBy(HostId),
    /// Its agent lists this guest as running, or did so in a boot that has ended.
    Lists(InstanceId),
}

impl Grouped<Group> for Host {
    fn groups(&self) -> impl Iterator<Item = Group> {
        let memberships = [
            (Group::InQuestion, is_in_question(self)),
            (Group::ToDecideOn, is_in_question(self) && !only_awaits_first_report(self)),
            (Group::LostOrFencing, matches!(self.state, HostState::Lost { .. } | HostState::Fencing { .. })),
            (Group::InDrill, is_in_drill(self)),
            (Group::InRecoveryDrill, self.open_recovery_drill().is_some()),
            (Group::Fenced, matches!(self.state, HostState::Fenced { .. })),
            (Group::WithServiceUpdate, self.service.errand.is_some()),
            (Group::WithMonitorWork, self.has_monitor_work()),
            (Group::Relocating, self.open_relocation().is_some()),
            (Group::WithFallbackWork, has_fallback_work(self)),
            (Group::MayNeedFallback, may_need_fallback(self)),
            (Group::Blocklisted, self.is_only_blocklisted()),
            (Group::WithRevokedLease, self.lease().is_some_and(|lease| lease.stage == LeaseStage::Revoked)),
            (Group::WithPartialFailure, self.may_have_partial_failure()),
            (Group::HasReacted, self.life.past_reaction.is_some()),
        ];
        let stands_in = match &self.service.reserve {
            Reserve::No | Reserve::Reserved => None,
            Reserve::StandsIn(dead) => Some(Group::StandsInFor(dead.clone())),
        };
        let witnesses = self.reaction().into_iter().flat_map(|reaction| &reaction.witnesses);
        let groups = memberships.into_iter().filter(|(_, is_member)| *is_member).map(|(group, _)| group);
        let listed = self.agent.iter().flat_map(|agent| agent.running.union(&agent.ran_before));
        groups
            .chain(stands_in)
            .chain(witnesses.cloned().map(Group::WitnessedBy))
            .chain(listed.copied().map(Group::Lists))
    }
}

fn is_in_question(host: &Host) -> bool {
    let all_votes_are_alive = host.votes.values().all(|vote| matches!(vote.verdict, Verdict::Alive { .. }));
    host.up_boot().is_none() || !all_votes_are_alive || has_lifecycle_work(host)
}

/// A new site is enrolled long before all of its agents run.
fn only_awaits_first_report(host: &Host) -> bool {
    host.state == HostState::New && host.agent.is_none() && host.life.order.is_none() && !has_lifecycle_work(host)
}

fn has_lifecycle_work(host: &Host) -> bool {
    host.announced_stop().is_some()
        || host.life.power.is_some()
        || host.life.quarantined_until.is_some()
        || is_in_drill(host)
        || host.open_recovery_drill().is_some()
}

fn is_in_drill(host: &Host) -> bool {
    host.life.drill.is_some() || host.watchdog_drill().is_some()
}

fn has_fallback_work(host: &Host) -> bool {
    // A fence without levels was decided for the sake of a fallback.
    let is_fencing_without_levels = matches!(host.state, HostState::Fencing { .. }) && host.levels().is_empty();
    is_fencing_without_levels
        || host.lease().is_some()
        || host.blocklisting().is_some()
        || host.watchdog_drill().is_some()
}

fn may_need_fallback(host: &Host) -> bool {
    has_fallback_work(host) || matches!(host.state, HostState::Fencing { .. }) || host.drilled_watchdog().is_some()
}

impl State {
    /// Returns the hosts about which something may have to be decided or done, by name.
    pub(crate) fn hosts_to_decide_on(&self) -> impl Iterator<Item = &Host> {
        self.hosts.group(&Group::ToDecideOn)
    }

    /// Returns the hosts whose agents list a guest as running, or did so in a boot that has ended, by name.
    pub(in crate::state) fn hosts_listing(&self, guest: InstanceId) -> impl Iterator<Item = &Host> {
        self.hosts.group(&Group::Lists(guest))
    }

    /// Returns the hosts whose fallbacks may need a step, by name.
    pub(crate) fn hosts_that_may_need_fallbacks(&self) -> impl Iterator<Item = &Host> {
        self.hosts.group(&Group::MayNeedFallback)
    }

    /// Returns the hosts that are not simply up and heard by all voters, by name.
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

    /// Returns the hosts that have a reaction or may need one, by name.
    pub(crate) fn hosts_with_partial_failures(&self) -> impl Iterator<Item = &Host> {
        self.hosts.group(&Group::WithPartialFailure)
    }

    /// Returns the hosts on which a reaction has done something, by name.
    pub(crate) fn hosts_that_have_reacted(&self) -> impl Iterator<Item = &Host> {
        self.hosts.group(&Group::HasReacted)
    }

    /// Returns the hosts whose guests' disks a witness watches, by name.
    pub(crate) fn hosts_witnessed_by(&self, witness: &HostId) -> impl Iterator<Item = &Host> + use<'_> {
        self.hosts.group(&Group::WitnessedBy(witness.clone()))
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
