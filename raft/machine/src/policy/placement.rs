//! Placement: tracks each host's free memory, and chooses the target for an instance.

use std::collections::{BTreeMap, BTreeSet};

use crate::{BootId, Destination, Host, HostId, Instance, Parking, RecoveryMethod, Reserve, Segment, State};

/// The healthy hosts of one segment with their free memory, as planned so far.
#[derive(Clone)]
pub(super) struct Targets {
    method: RecoveryMethod,
    hosts: BTreeMap<HostId, Target>,
    /// Those of them that are reserved, or replace a dead host.
    reserve: BTreeMap<HostId, Reserve>,
}

#[derive(Clone)]
struct Target {
    boot: BootId,
    memory_mib: u64,
    starting: u32,
    is_quarantined: bool,
}

impl Targets {
    /// Returns the targets in a segment. `healthy` must exclude hosts without heartbeats.
    pub(super) fn of(state: &State, segment: &Segment, healthy: impl Fn(&Host) -> bool) -> Self {
        let members = state.hosts().filter(|host| host.segment() == Some(&segment.id) && healthy(host));
        let mut targets = Self::among(segment, members, state.instances());
        // A lock can last for hours, and must not keep other guests from their starts.
        for guest in state.instances_in_recovery().filter(|guest| state.waits_for_lock(guest)) {
            if let Some(target) = guest.assignment().and_then(|order| targets.hosts.get_mut(&order.host)) {
                target.starting -= 1;
            }
        }
        targets
    }

    /// Returns the targets among these hosts.
    pub(super) fn among<'a>(
        segment: &Segment,
        members: impl Iterator<Item = &'a Host>,
        instances: impl Iterator<Item = &'a Instance>,
    ) -> Self {
        let (mut hosts, mut reserve) = (BTreeMap::new(), BTreeMap::new());
        for host in members.filter(|host| host.maintenance.is_none() && !host.life.monitors.degraded) {
            let (Some(boot), Some(agent)) = (host.up_boot(), &host.agent) else { continue };
            if agent.boot == boot && !agent.cannot_refuse {
                let memory_mib = segment.placement.usable_mib(agent.memory_mib);
                hosts.insert(
                    host.id.clone(),
                    Target { boot, memory_mib, starting: 0, is_quarantined: host.life.quarantined_until.is_some() },
                );
            }
            if host.service.reserve != Reserve::No {
                reserve.insert(host.id.clone(), host.service.reserve.clone());
            }
        }
        for instance in instances {
            let Some((holder, _, _)) = instance.holder() else { continue };
            let Some(free) = hosts.get_mut(holder) else { continue };
            if instance.state.dies_with_its_owner() {
                free.memory_mib = free.memory_mib.saturating_sub(instance.memory_mib);
            }
            free.starting += u32::from(instance.assignment().is_some());
        }
        Self { method: segment.method, hosts, reserve }
    }

    /// Returns the hosts, each with the memory that is free there.
    pub(super) fn hosts(&self) -> impl Iterator<Item = (&HostId, u64)> {
        self.hosts.iter().map(|(id, free)| (id, free.memory_mib))
    }

    /// Takes all starts in flight for finished.
    pub(super) fn finish_starts(&mut self) {
        self.hosts.values_mut().for_each(|target| target.starting = 0);
    }

    /// Takes hosts away.
    pub(super) fn lose(&mut self, lost: &[&HostId]) {
        self.hosts.retain(|id, _| !lost.contains(&id));
    }

    /// Places an instance on its own host, or else on the one with the most free memory in the method's best pool. Returns
    /// why it is parked if there is none.
    ///
    /// `None` means that a target exists and has as many starts in flight as allowed: ask again when one has ended.
    pub(super) fn take(&mut self, instance: &Instance, not: Option<&HostId>, starts_max: u32) -> Option<Destination> {
        let to = self.choose(instance, not, starts_max, |_| true)?;
        self.occupy(instance, &to);
        Some(to)
    }

    /// Like [`Self::take`], among the eligible hosts only.
    pub(super) fn take_eligible(
        &mut self,
        instance: &Instance,
        not: Option<&HostId>,
        starts_max: u32,
        is_eligible: impl Fn(&HostId) -> bool,
    ) -> Option<Destination> {
        // The check is costly and the best host usually passes it, so the others are checked only if it does not.
        let mut to = self.choose(instance, not, starts_max, |_| true)?;
        if matches!(&to, Destination::Host { host, .. } if !is_eligible(host)) {
            let eligible: BTreeSet<&HostId> = self.hosts.keys().filter(|id| is_eligible(id)).collect();
            to = self.choose(instance, not, starts_max, |id| eligible.contains(id))?;
            if to == Destination::Parked(Parking::NoHost) {
                to = Destination::Parked(Parking::NoEligibleHost);
            }
        }
        self.occupy(instance, &to);
        Some(to)
    }

    fn choose(
        &self,
        instance: &Instance,
        not: Option<&HostId>,
        starts_max: u32,
        is_eligible: impl Fn(&HostId) -> bool,
    ) -> Option<Destination> {
        let rank = |id: &HostId| {
            if !is_eligible(id) {
                return None;
            }
            let reserve = self.reserve.get(id).unwrap_or(&Reserve::No);
            let mut pools = self.method.pools().iter().enumerate();
            let ranked = pools.find_map(|(at, pool)| Some((at, pool.rank(reserve, &instance.owner)?)));
            // Under every method a host that is back takes its own unplaced instances (rule 41 in
            // deploy/docs/safety.md). It has their newest state. Only one that kept crashing there goes elsewhere first.
            let is_owner = *id == instance.owner;
            let ranked = ranked.or_else(|| is_owner.then_some((usize::MAX, 0)))?;
            let is_preferred = is_owner && !instance.is_relocated();
            // A host that flaps is still better than none.
            Some((self.hosts.get(id)?.is_quarantined, !is_preferred, ranked))
        };
        let choices = self.hosts.keys().filter_map(rank).take(2).count();
        if choices == 0 {
            return Some(Destination::Parked(Parking::NoHost));
        }
        let only_choice = choices == 1;
        let fits =
            |id: &HostId, free: &Target| free.memory_mib >= instance.memory_mib && (only_choice || Some(id) != not);
        let best = self.hosts.iter().filter(|(id, free)| fits(id, free)).filter_map(|(id, _)| rank(id)).min();
        if best.is_none() {
            return Some(Destination::Parked(Parking::NoRoom));
        }
        let (id, free) = self
            .hosts
            .iter()
            .filter(|(id, free)| fits(id, free) && free.starting < starts_max && rank(id) == best)
            .max_by(|(a_id, a), (b_id, b)| a.memory_mib.cmp(&b.memory_mib).then(b_id.cmp(a_id)))?;
        Some(Destination::Host { host: id.clone(), boot: free.boot })
    }

    fn occupy(&mut self, instance: &Instance, to: &Destination) {
        let Destination::Host { host: id, .. } = to else { return };
        let Some(free) = self.hosts.get_mut(id) else { return };
        free.memory_mib -= instance.memory_mib;
        free.starting += 1;
        if let Some(reserve @ Reserve::Reserved) = self.reserve.get_mut(id) {
            *reserve = Reserve::StandsIn(instance.owner.clone());
        }
    }
}
