//! Recovery policy: which guests of fenced hosts are planned now, and which of them start.

pub(super) mod loss;
mod method;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

pub(crate) use self::method::Pool;
use super::report::{Decision, Reason};
use crate::state::{awaited_inventories, listed_anywhere, may_run_on, runs_since, waits_for_owner};
use crate::{
    Change, ClusterTime, Destination, Host, HostId, Instance, InstanceId, Move, Parking, PlacementChange,
    RecoveryStage, SegmentId, State, Token,
};

/// Moves in one command: what one entry can carry with definitions left out.
const MOVES_MAX: usize = 256;

/// `healthy` tells whether a host sends heartbeats and its hypervisor answers.
pub(super) fn decide(state: &State, healthy: &dyn Fn(&Host) -> bool, clock: ClusterTime, decision: &mut Decision) {
    let mut open = Vec::from_iter(state.instances_in_recovery());
    open.retain(|row| row.assignment().is_none());
    let listed = if open.is_empty() { BTreeSet::new() } else { listed_anywhere(state) };
    let inventories = Inventories { state, listed };
    let mut outcomes: Vec<(&Instance, Destination)> = Vec::new();
    let mut by_segment: BTreeMap<&SegmentId, Vec<&Instance>> = BTreeMap::new();
    let mut copies: BTreeMap<(HostId, HostId), u32> = BTreeMap::new();
    for instance in open {
        if let Some(other) = inventories.copy_elsewhere(instance) {
            *copies.entry((instance.owner.clone(), other.id.clone())).or_default() += 1;
        } else if let Some(to) = unplanned_destination(&inventories, instance) {
            outcomes.push((instance, to));
        } else if let Some(segment) = state.segment_of(&instance.owner)
            && !waits_for_owner(state, instance, clock)
        {
            by_segment.entry(&segment.id).or_default().push(instance);
        }
    }
    let mut queue = Vec::new();
    for (segment, guests) in by_segment {
        let Some(segment) = state.segment(segment) else { continue };
        let planned = loss::plan(state, segment, &guests, healthy, clock);
        outcomes.extend(pace(state, planned, clock, &mut queue));
    }
    queue.truncate(MOVES_MAX);
    if !queue.is_empty() && state.plans_placement() {
        decision.propose(Change::Placement(PlacementChange::Queue(queue)));
    }
    for (dead, owner) in awaited_inventories(state) {
        *copies.entry((dead.clone(), owner.clone())).or_default() += 1;
    }
    for ((owner, host), instances) in copies {
        decision.report.note(&owner, Reason::WaitsForCopies { instances, host });
    }
    propose(outcomes, decision);
}

/// Returns the destination of a guest that the planner has no say in.
fn unplanned_destination(inventories: &Inventories<'_>, instance: &Instance) -> Option<Destination> {
    if let Some((host, boot)) = inventories.runs_on(instance).and_then(|host| Some((host.id.clone(), host.up_boot()?)))
    {
        return Some(Destination::Host { host, boot });
    }
    let may_write = inventories.state.may_still_write(instance).map(|_| Parking::MayStillWrite);
    loss::without_recovery(inventories.state, instance).or(may_write).map(Destination::Parked)
}

/// Returns the part of a plan that is carried out now. The targets of the guests that wait go to `queue`, so that the
/// next decision, by whichever leader, keeps to this plan.
fn pace<'a>(
    state: &State,
    mut planned: Vec<loss::Planned<'a>>,
    clock: ClusterTime,
    queue: &mut Vec<(InstanceId, HostId)>,
) -> Vec<(&'a Instance, Destination)> {
    let starts_max = state.settings().starts_per_host_max;
    let mut starting: BTreeMap<HostId, u32> = BTreeMap::new();
    // A lock can last for hours, and must not keep other guests from their starts.
    for order in state.instances_in_recovery().filter(|row| !state.waits_for_lock(row)).filter_map(Instance::assignment)
    {
        *starting.entry(order.host.clone()).or_default() += 1;
    }
    planned.sort_by_key(|step| (Reverse(step.guest.priority), step.guest.id));
    let mut due = Vec::new();
    for loss::Planned { guest, to, is_queued } in planned {
        let Destination::Host { host, .. } = &to else {
            if !backs_off(guest, clock) || matches!(to, Destination::Parked(Parking::Refused(_))) {
                due.push((guest, to));
            }
            continue;
        };
        let starts = starting.entry(host.clone()).or_default();
        if *starts < starts_max && !backs_off(guest, clock) && state.holding_rule(guest).is_none() {
            *starts += 1;
            due.push((guest, to));
        } else if !is_queued && *host != guest.owner && !backs_off(guest, clock) {
            queue.push((guest.id, host.clone()));
        }
    }
    due
}

/// Returns whether the pause after a refused start lasts.
fn backs_off(guest: &Instance, clock: ClusterTime) -> bool {
    let Some(recovery) = guest.recovery.as_ref().filter(|recovery| clock < recovery.not_before) else { return false };
    !guest.tracking.refused_by.is_empty() || matches!(recovery.stage, RecoveryStage::Refused { .. })
}

fn propose(mut outcomes: Vec<(&Instance, Destination)>, decision: &mut Decision) {
    outcomes.sort_by_key(|(instance, _)| (Reverse(instance.priority), instance.id));
    let mut plans: BTreeMap<Token, Vec<Move>> = BTreeMap::new();
    let mut parked: BTreeMap<(HostId, Parking), u32> = BTreeMap::new();
    for (instance, to) in outcomes {
        let Some(recovery) = &instance.recovery else { continue };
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
    for ((host, why), instances) in parked {
        decision.report.note(&host, Reason::Parked { instances, why });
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
