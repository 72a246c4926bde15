//! The plan for a loss of hosts in one segment: a target for each waiting guest, or the reason why it is parked.
//!
//! The planner does the placing. This module prepares its input and reads its result, and adds two things:
//!
//! - Hosts that die together are fenced one after the other. The guests of the first must not take the only place of a
//!   guest of the next, so the plan keeps room for the guests of silent hosts.
//! - Refused starts are retried in *rounds*. A round tries every eligible host once before it tries any twice. When no
//!   untried host is left and `max_restart_attempts` starts were refused, the guest is parked until the next round.
//!
//! Forecasts such as `whatif` call the functions that are visible outside this module, so that they show what a
//! recovery would do (rule 55 in deploy/docs/safety.md).

use std::collections::{BTreeMap, BTreeSet};

use crate::command::{Destination, Parking, Verdict};
use crate::id::{HostId, InstanceId, SegmentId};
use crate::lifecycle::ConditionKind;
use crate::placement::LOSSES_MAX;
use crate::policy::planner::{Eligibility, Excluded, Goal, Layout, Planner, Request};
use crate::policy::targets::recovery_obstacle;
use crate::segment::Segment;
use crate::state::{Host, HostState, Instance, RecoveryStage, Stage, State, pinned};
use crate::time::ClusterTime;

/// The plan for one guest.
#[derive(Debug)]
pub(super) struct Planned<'a> {
    pub(super) guest: &'a Instance,
    pub(super) to: Destination,
    /// Whether the log has already queued the guest for a host that still takes guests.
    pub(super) is_queued: bool,
}

/// The result of one run of the planner. It knows each waiting guest by its position in the list that it was given.
struct Arrangement<'a> {
    planner: Planner<'a>,
    layout: Layout,
    all_waiting_guests_fit: bool,
}

/// Plans the recovery of the guests of one segment that wait for a target.
pub(super) fn plan<'a>(
    state: &'a State,
    segment: &'a Segment,
    guests: &[&'a Instance],
    healthy: &dyn Fn(&Host) -> bool,
    clock: ClusterTime,
) -> Vec<Planned<'a>> {
    let excluded = |host: &Host| if healthy(host) { None } else { Some("sends no heartbeats") };
    let retrying = refused_guests_with_untried_hosts(state, segment, guests, &excluded);
    let attempts_max = state.settings().max_restart_attempts;
    let mut plan = Vec::new();
    let mut waiting = Vec::new();
    for &guest in guests {
        if !retrying.contains(&guest.id)
            && let Some(why) = parking_for_refusals(guest, attempts_max, clock)
        {
            plan.push(Planned { guest, to: Destination::Parked(why), is_queued: false });
        } else {
            waiting.push(guest);
        }
    }

    let silent = hosts_to_keep_room_for(state, segment, healthy);
    let mut arrangement = arrange(state, segment, &waiting, &silent, &excluded, &retrying);
    if !arrangement.all_waiting_guests_fit {
        // No guest stays down for the sake of a host that may never be fenced.
        let being_fenced = Vec::from_iter(silent.iter().copied().filter(|host| is_being_fenced(state, host)));
        if being_fenced.len() < silent.len() {
            arrangement = arrange(state, segment, &waiting, &being_fenced, &excluded, &retrying);
        }
    }

    let Arrangement { planner, layout, .. } = arrangement;
    for (index, guest) in waiting.into_iter().enumerate() {
        let is_queued = guest.tracking.queued_for.as_ref().is_some_and(|host| planner.available(host).is_some());
        plan.push(Planned { guest, to: destination(state, &planner, &layout, index), is_queued });
    }
    plan
}

/// Runs the planner on the waiting guests, and on the guests that would follow if the `silent` hosts were fenced.
fn arrange<'a>(
    state: &'a State,
    segment: &'a Segment,
    waiting: &[&'a Instance],
    silent: &[&Host],
    excluded: Excluded<'_>,
    retrying: &BTreeSet<InstanceId>,
) -> Arrangement<'a> {
    let mut requests = Vec::from_iter(waiting.iter().copied().map(request));
    for guest in silent.iter().flat_map(|host| state.instances_of(&host.id)) {
        if guest.recovery.is_none() && is_recovered(state, guest) {
            requests.push(Request { is_anticipated: true, ..Request::of(guest) });
        }
    }
    let eligibility = eligibility_of_untried_hosts(state, segment, retrying.clone());
    let planner = Planner::new(state, segment, &requests, excluded, eligibility);
    let mut layout = planner.layout.clone();
    let all = Vec::from_iter(0..requests.len());
    // The planner places only guests that are on no host, and those of the silent hosts are still on theirs.
    layout.lift(&all);
    let left_over = planner.plan(&mut layout, &all, Goal::Best);
    // The waiting guests are the first of the requests.
    let all_waiting_guests_fit = left_over.iter().all(|index| *index >= waiting.len());
    Arrangement { planner, layout, all_waiting_guests_fit }
}

/// Returns the hosts of a segment that may be fenced next.
fn hosts_to_keep_room_for<'a>(state: &'a State, segment: &Segment, healthy: &dyn Fn(&Host) -> bool) -> Vec<&'a Host> {
    let mut silent = Vec::new();
    for host in state.hosts().filter(|host| host.segment() == Some(&segment.id)) {
        let may_be_fenced =
            host.maintenance.is_none() && !matches!(host.state, HostState::New | HostState::Fenced { .. });
        if may_be_fenced && !healthy(host) {
            silent.push(host);
        }
    }
    // So many silent hosts point to an outage of the network, and not to dead hosts.
    if silent.len() > LOSSES_MAX {
        silent.retain(|host| is_being_fenced(state, host));
    }
    silent
}

/// Returns whether a fence of the host is under way, and nothing holds it back.
fn is_being_fenced(state: &State, host: &Host) -> bool {
    let Some(token) = host.fence() else { return false };
    let Some(fence) = state.fence(&token) else { return false };
    fence.stage == Stage::Working && state.fence_hold(fence).is_none()
}

/// Returns the guests that some host has refused in this round, and that another host could still take.
fn refused_guests_with_untried_hosts(
    state: &State,
    segment: &Segment,
    guests: &[&Instance],
    excluded: Excluded<'_>,
) -> BTreeSet<InstanceId> {
    let refused = Vec::from_iter(guests.iter().copied().filter(|guest| !guest.tracking.refused_by.is_empty()));
    if refused.is_empty() {
        return BTreeSet::new();
    }
    let requests = Vec::from_iter(refused.iter().copied().map(request));
    let eligibility = eligibility_of_untried_hosts(state, segment, refused.iter().map(|guest| guest.id).collect());
    let planner = Planner::new(state, segment, &requests, excluded, eligibility);
    let mut retrying = BTreeSet::new();
    for (index, guest) in refused.iter().enumerate() {
        if planner.best_host(&planner.layout, index).is_some() {
            retrying.insert(guest.id);
        }
    }
    retrying
}

/// Returns the reason to park a guest whose round of attempts is over, or `None` if the guest may be planned. The
/// caller has checked that the round has no untried host left.
fn parking_for_refusals(guest: &Instance, attempts_max: u32, clock: ClusterTime) -> Option<Parking> {
    let recovery = guest.recovery.as_ref()?;
    let is_pausing = clock < recovery.not_before;
    match recovery.stage {
        RecoveryStage::Refused { refusal, .. } => {
            if recovery.refusals < attempts_max {
                return None;
            }
            // The round lasts until the pause after its last refusal is over. Older cluster versions do not record
            // who refused, and park the guest at once.
            if is_pausing && !guest.tracking.refused_by.is_empty() {
                return None;
            }
            Some(Parking::Refused(refusal))
        }
        // The guest stays parked until its next round is due.
        RecoveryStage::Parked(Parking::Refused(refusal)) if is_pausing => Some(Parking::Refused(refusal)),
        RecoveryStage::Waiting | RecoveryStage::Assigned(_) | RecoveryStage::Parked(_) => None,
    }
}

/// Returns the planner's test of whether a host could run a guest in a recovery, if it had room.
pub(crate) fn eligibility<'a>(state: &'a State, segment: &'a Segment) -> Eligibility<'a> {
    Box::new(|guest, host| recovery_obstacle(state, segment, guest, host).map(|why| why.to_string()))
}

/// Returns a stricter [`eligibility`], which keeps each of the `retrying` guests from the hosts that have refused it.
fn eligibility_of_untried_hosts<'a>(
    state: &'a State,
    segment: &'a Segment,
    retrying: BTreeSet<InstanceId>,
) -> Eligibility<'a> {
    let usual_obstacle = eligibility(state, segment);
    Box::new(move |guest, host| {
        if retrying.contains(&guest.id) && guest.tracking.refused_by.contains(&host.id) {
            return Some("has refused it".into());
        }
        usual_obstacle(guest, host)
    })
}

/// Returns the planner's input for one guest, with the hosts that its recovery prefers and avoids.
pub(crate) fn request(guest: &Instance) -> Request<'_> {
    let mut request = Request::of(guest);
    // A guest goes back to its own host if it can, unless it is being moved because it kept crashing there.
    request.prefers_own = !guest.is_relocated();
    if let Some(recovery) = &guest.recovery {
        request.own = Some(&guest.owner);
        if let RecoveryStage::Refused { host, .. } = &recovery.stage {
            request.shunned = Some(host);
        }
    }
    request
}

/// Returns why a guest may not be recovered on any host, or `None` if its segment allows a recovery.
pub(crate) fn without_recovery(state: &State, guest: &Instance) -> Option<Parking> {
    match state.segment_of(&guest.owner) {
        // An operator confirmed the death of a host without a segment. Its guests have no targets until it has one.
        None => Some(Parking::NoHost),
        Some(segment) if !segment.evacuation_enabled => Some(Parking::EvacuationDisabled),
        Some(_) => None,
    }
}

/// Returns whether a guest would be recovered if the host that holds it died.
pub(crate) fn is_recovered(state: &State, guest: &Instance) -> bool {
    guest.recovery.is_some() || (guest.ha_enabled && state.outlives_its_owner(guest))
}

/// Returns the hosts that a recovery would pass over as unhealthy, as far as the log knows, each with the reason.
pub(crate) fn unheard_hosts<'a>(
    state: &'a State,
    unusable_targets: &'a BTreeSet<HostId>,
) -> BTreeMap<&'a HostId, &'static str> {
    let mut reasons = BTreeMap::new();
    for host in unusable_targets {
        let mut votes = state.host(host).into_iter().flat_map(|host| host.votes.values());
        if votes.all(|vote| matches!(vote.verdict, Verdict::Alive { .. })) {
            reasons.insert(host, "has a hypervisor that does not answer");
        } else {
            reasons.insert(host, "does not answer the leader");
        }
    }
    for (host, condition) in state.host_conditions(state.clock()) {
        // A quarantined host is still a target of last resort (rule 29).
        if host.up_boot().is_some() && condition.kind != ConditionKind::Quarantined {
            reasons.insert(&host.id, "sends no heartbeats");
        }
    }
    reasons
}

/// Returns the target that a layout has for the planner's guest at `index`, or else the reason to park that guest.
pub(crate) fn destination(state: &State, planner: &Planner<'_>, layout: &Layout, index: usize) -> Destination {
    if let Some(host) = planner.host_of(layout, index)
        && let Some(facts) = &host.agent
    {
        return Destination::Host { host: host.id.clone(), boot: facts.boot };
    }
    let why = planner.parking(layout, index);
    // Older cluster versions have no word for a lack of eligible hosts.
    if why == Parking::NoEligibleHost && !state.guards_guests() {
        return Destination::Parked(Parking::NoRoom);
    }
    Destination::Parked(why)
}

/// Explains to an operator why a layout has no place for the planner's guest at `index`.
pub(crate) fn explain_unplaced(planner: &Planner<'_>, layout: &Layout, index: usize) -> String {
    let guest = planner.guests[index].row;
    let owner_takes_guests = planner.available(&guest.owner).is_some_and(|owner| !layout.is_lost(owner));
    // If the guest cannot leave an owner that is gone, it does not matter what the other hosts lack.
    if !owner_takes_guests && let Some(why) = pinned(guest, &planner.segment.placement) {
        return why.to_string();
    }
    planner.explain(layout, index)
}

/// Returns an explanation for each guest that is parked because no host is eligible or has room.
pub(crate) fn parked_reasons(state: &State) -> BTreeMap<InstanceId, String> {
    let mut by_segment: BTreeMap<&SegmentId, Vec<&Instance>> = BTreeMap::new();
    for guest in state.instances_in_recovery() {
        if let Some(recovery) = &guest.recovery
            && matches!(recovery.stage, RecoveryStage::Parked(Parking::NoRoom | Parking::NoEligibleHost))
            && let Some(segment) = state.segment_of(&guest.owner)
        {
            by_segment.entry(&segment.id).or_default().push(guest);
        }
    }
    let mut reasons = BTreeMap::new();
    for (segment, guests) in by_segment {
        let Some(segment) = state.segment(segment) else { continue };
        let requests = Vec::from_iter(guests.iter().copied().map(request));
        let planner = Planner::new(state, segment, &requests, &|_| None, eligibility(state, segment));
        for (index, guest) in guests.iter().enumerate() {
            reasons.insert(guest.id, explain_unplaced(&planner, &planner.layout, index));
        }
    }
    reasons
}
