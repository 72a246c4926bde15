//! Recovery planner: chooses targets for the instances of fenced hosts, in priority order.

mod auto;
mod auto_priority;
mod reserved_host;
mod rh_priority;

use std::collections::{BTreeMap, BTreeSet};

use super::eligibility::{mismatch, pinned, storage_mismatch};
use super::placement::Targets;
use super::report::{Decision, Reason};
use crate::state::{awaited_inventories, listed_anywhere, may_run_on, runs_since, waits_for_owner};
use crate::{
    Change, ClusterTime, Destination, Host, HostId, Instance, InstanceId, Millis, Move, Parking, Recovery,
    RecoveryMethod, RecoveryStage, Reserve, SegmentId, State, Token, View,
};

/// Moves in one command: what one entry can carry with definitions left out.
const MOVES_MAX: usize = 256;

pub(super) fn decide(state: &State, view: &View, now: Millis, clock: ClusterTime, decision: &mut Decision) {
    let settings = state.settings();
    let healthy = |host: &Host| {
        let beat = view.hosts.get(&host.id).and_then(|observed| observed.heartbeat);
        beat.is_some_and(|beat| {
            let fresh = settings.suspect_after + beat.slack(settings.heartbeat_interval);
            beat.stop.is_none() && host.up_boot() == Some(beat.boot) && now - beat.at <= fresh
        })
    };
    let healthy = |host: &Host| healthy(host) && !view.hypervisors_down.contains(&host.id);
    let mut open: Vec<(&Instance, &Recovery)> =
        state.instances_in_recovery().filter_map(|row| Some((row, row.recovery.as_ref()?))).collect();
    open.retain(|(_, recovery)| !matches!(recovery.stage, RecoveryStage::Assigned(_)));
    open.sort_by(|(a, _), (b, _)| b.priority.cmp(&a.priority).then(a.id.cmp(&b.id)));

    let listed = if open.is_empty() { BTreeSet::new() } else { listed_anywhere(state) };
    let inventories = Inventories { state, listed };
    let mut by_segment: BTreeMap<SegmentId, Targets> = BTreeMap::new();
    let mut plans: BTreeMap<Token, Vec<Move>> = BTreeMap::new();
    let mut parked: BTreeMap<(HostId, Parking), u32> = BTreeMap::new();
    let mut copies: BTreeMap<(HostId, HostId), u32> = BTreeMap::new();
    for (instance, recovery) in open {
        if let Some(other) = inventories.copy_elsewhere(instance) {
            *copies.entry((instance.owner.clone(), other.id.clone())).or_default() += 1;
            continue;
        }
        let Some(to) = destination(&inventories, healthy, clock, &mut by_segment, instance, recovery) else { continue };
        if let Destination::Parked(why) = to {
            *parked.entry((instance.owner.clone(), why)).or_default() += 1;
        }
        let unchanged = matches!((&recovery.stage, &to), (RecoveryStage::Parked(a), Destination::Parked(b)) if a == b);
        let plan = plans.entry(recovery.fence).or_default();
        if !unchanged && plan.len() < MOVES_MAX {
            plan.push(Move { instance: instance.id, to });
        }
    }
    for (token, moves) in plans.into_iter().filter(|(_, moves)| !moves.is_empty()) {
        decision.propose(Change::RecoveryPlan { token, moves });
    }
    for (dead, owner) in awaited_inventories(state) {
        *copies.entry((dead.clone(), owner.clone())).or_default() += 1;
    }
    for ((owner, host), instances) in copies {
        decision.report.note(&owner, Reason::WaitsForCopies { instances, host });
    }
    for ((host, why), instances) in parked {
        decision.report.note(&host, Reason::Parked { instances, why });
    }
}

/// Returns where [`decide`] would send these instances if only the `healthy` hosts were left and every start worked.
pub(super) fn simulate<'a>(
    state: &State,
    healthy: impl Fn(&Host) -> bool + Copy,
    mut displaced: Vec<&'a Instance>,
) -> BTreeMap<&'a InstanceId, Destination> {
    displaced.sort_by(|a, b| b.priority.cmp(&a.priority).then(a.id.cmp(&b.id)));
    let (inventories, clock) = (Inventories { state, listed: BTreeSet::new() }, ClusterTime::default());
    let mut by_segment: BTreeMap<SegmentId, Targets> = BTreeMap::new();
    let place = |instance: &'a Instance| {
        let recovery =
            Recovery { fence: instance.token, stage: RecoveryStage::Waiting, refusals: 0, not_before: clock };
        let to = destination(&inventories, healthy, clock, &mut by_segment, instance, &recovery).or_else(|| {
            by_segment.values_mut().for_each(Targets::finish_starts);
            destination(&inventories, healthy, clock, &mut by_segment, instance, &recovery)
        });
        Some((&instance.id, to?))
    };
    displaced.into_iter().filter_map(place).collect()
}

/// A class of candidate targets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Pool {
    /// Those that are not kept free.
    Ordinary,
    /// Those that are kept free, or were until a host died.
    Reserved,
}

impl RecoveryMethod {
    /// Returns where it looks for a target, in order.
    pub(crate) fn pools(self) -> &'static [Pool] {
        match self {
            Self::Auto => auto::POOLS,
            Self::ReservedHost => reserved_host::POOLS,
            Self::AutoPriority => auto_priority::POOLS,
            Self::RhPriority => rh_priority::POOLS,
        }
    }
}

impl Pool {
    /// Returns a host's rank as a target for instances of `dead`, lowest first; `None` if it is not in this pool. One
    /// reserved host is filled before the next is used, and the replacement of another dead host comes last.
    pub(crate) fn rank(self, reserve: &Reserve, dead: &HostId) -> Option<u8> {
        match (self, reserve) {
            (Self::Ordinary, Reserve::Reserved) | (Self::Reserved, Reserve::No) => None,
            (Self::Ordinary, Reserve::No | Reserve::StandsIn(_)) => Some(0),
            (Self::Reserved, Reserve::StandsIn(host)) if host == dead => Some(0),
            (Self::Reserved, Reserve::Reserved) => Some(1),
            (Self::Reserved, Reserve::StandsIn(_)) => Some(2),
        }
    }
}

/// Lookup of instances in the hosts' inventories.
struct Inventories<'a> {
    state: &'a State,
    /// Few instances in recovery are still listed, and only those need a scan of all hosts.
    listed: BTreeSet<InstanceId>,
}

impl<'a> Inventories<'a> {
    /// Returns the host that already runs an instance, and so becomes its owner.
    fn runs_on(&self, instance: &Instance) -> Option<&'a Host> {
        if self.listed.contains(&instance.id) { runs_since(self.state, instance) } else { None }
    }

    /// Returns any other host that may still run an instance. Recovery waits for a stop there, a new inventory, that
    /// host's own fence, or an operator.
    fn copy_elsewhere(&self, instance: &Instance) -> Option<&'a Host> {
        if !self.listed.contains(&instance.id) {
            return None;
        }
        let runs_on = self.runs_on(instance).map(|host| &host.id);
        may_run_on(self.state, instance.id).find(|host| Some(&host.id) != runs_on)
    }
}

/// `None` defers the decision: too many starts are in flight, its own host is about to be admitted, or the backoff after
/// a refusal lasts.
fn destination(
    inventories: &Inventories<'_>,
    healthy: impl Fn(&Host) -> bool,
    clock: ClusterTime,
    by_segment: &mut BTreeMap<SegmentId, Targets>,
    instance: &Instance,
    recovery: &Recovery,
) -> Option<Destination> {
    let state = inventories.state;
    let settings = state.settings();
    let segment = state.host(&instance.owner)?.segment();
    if let Some((host, boot)) = inventories.runs_on(instance).and_then(|host| Some((host.id.clone(), host.up_boot()?)))
    {
        return Some(Destination::Host { host, boot });
    }
    // An operator confirmed the death of a host without a segment. Its instances have no targets until it is in one
    // again.
    let Some(segment) = segment else { return Some(Destination::Parked(Parking::NoHost)) };
    let segment = state.segment(segment)?;
    if !segment.evacuation_enabled {
        return Some(Destination::Parked(Parking::EvacuationDisabled));
    }
    if waits_for_owner(state, instance, clock) {
        return None;
    }
    let pauses = clock < recovery.not_before;
    let is_pinned = pinned(instance, &segment.placement).is_some();
    // A reserved host is kept for the guests of a dead host.
    let is_spared = |host: &Host| instance.is_relocated() && host.service.reserve == Reserve::Reserved;
    let is_eligible = |id: &HostId| {
        let Some(host) = state.host(id) else { return false };
        if *id == instance.owner {
            return storage_mismatch(state, instance, host).is_none();
        }
        !is_pinned && !is_spared(host) && mismatch(state, instance, &segment.placement, host).is_none()
    };
    let targets = by_segment.entry(segment.id.clone()).or_insert_with(|| Targets::of(state, segment, healthy));
    let refusers = &instance.tracking.refused_by;
    if !refusers.is_empty() {
        if pauses {
            return None;
        }
        // Every eligible host is tried once before any is tried twice, and before the guest is parked.
        let is_untried = |id: &HostId| !refusers.contains(id) && is_eligible(id);
        if let to @ Destination::Host { .. } =
            targets.take_eligible(instance, None, settings.starts_per_host_max, is_untried)?
        {
            return Some(to);
        }
    }
    let refused_by = match &recovery.stage {
        RecoveryStage::Refused { refusal, .. } if recovery.refusals >= settings.max_restart_attempts => {
            return Some(Destination::Parked(Parking::Refused(*refusal)));
        }
        RecoveryStage::Refused { .. } if pauses => return None,
        RecoveryStage::Parked(why @ Parking::Refused(_)) if pauses => return Some(Destination::Parked(*why)),
        RecoveryStage::Refused { host, .. } => Some(host),
        RecoveryStage::Waiting | RecoveryStage::Assigned(_) | RecoveryStage::Parked(_) => None,
    };
    targets.take_eligible(instance, refused_by, settings.starts_per_host_max, is_eligible)
}
