//! Plans a whole loss in one segment: the guests of fenced hosts, and those of hosts that may be fenced next.

use std::collections::{BTreeMap, BTreeSet};

use crate::policy::eligibility::{pinned, recovery_obstacle};
use crate::policy::planner::{Eligibility, Excluded, Goal, Layout, Planner, Request};
use crate::{
    ClusterTime, ConditionKind, Destination, Host, HostId, HostState, Instance, InstanceId, LOSSES_MAX, Parking,
    RecoveryStage, Segment, SegmentId, Stage, State,
};

/// Where one guest goes.
#[derive(Debug)]
pub(super) struct Planned<'a> {
    pub(super) guest: &'a Instance,
    pub(super) to: Destination,
    /// Whether the log has a usable target for it already.
    pub(super) is_queued: bool,
}

/// Returns why a guest is not recovered on any host.
pub(in crate::policy) fn without_recovery(state: &State, guest: &Instance) -> Option<Parking> {
    match state.segment_of(&guest.owner) {
        // An operator confirmed the death of a host without a segment. Its guests have no targets until it has one.
        None => Some(Parking::NoHost),
        Some(segment) => (!segment.evacuation_enabled).then_some(Parking::EvacuationDisabled),
    }
}

/// Returns whether a guest would be recovered if the host that holds it died.
pub(in crate::policy) fn is_recovered(guest: &Instance) -> bool {
    guest.recovery.is_some() || (guest.ha_enabled && guest.state.dies_with_its_owner())
}

pub(in crate::policy) fn request(guest: &Instance) -> Request<'_> {
    let stage = guest.recovery.as_ref().map(|recovery| &recovery.stage);
    let shunned = if let Some(RecoveryStage::Refused { host, .. }) = stage { Some(host) } else { None };
    // Only a guest that kept crashing on its own host goes elsewhere first.
    let own = guest.recovery.as_ref().map(|_| &guest.owner);
    Request { own, prefers_own: !guest.is_relocated(), shunned, ..Request::of(guest) }
}

pub(in crate::policy) fn eligibility<'a>(state: &'a State, segment: &'a Segment) -> Eligibility<'a> {
    Box::new(|guest, host| recovery_obstacle(state, segment, guest, host).map(|why| why.to_string()))
}

/// Returns the hosts that a recovery would pass over, as far as the log knows, each with the reason.
pub(in crate::policy) fn unheard_hosts<'a>(
    state: &'a State,
    hypervisors_down: &'a BTreeSet<HostId>,
) -> BTreeMap<&'a HostId, &'static str> {
    let conditions = state.host_conditions(state.clock()).into_iter();
    let unheard =
        conditions.filter(|(host, condition)| host.up_boot().is_some() && condition.kind != ConditionKind::Quarantined);
    let down = hypervisors_down.iter().map(|host| (host, "has a hypervisor that does not answer"));
    down.chain(unheard.map(|(host, _)| (&host.id, "sends no heartbeats"))).collect()
}

/// Plans the recovery of guests that wait for a target.
pub(super) fn plan<'a>(
    state: &'a State,
    segment: &'a Segment,
    guests: &[&'a Instance],
    healthy: &dyn Fn(&Host) -> bool,
    clock: ClusterTime,
) -> Vec<Planned<'a>> {
    let excluded = |host: &Host| (!healthy(host)).then_some("sends no heartbeats");
    let (retrying, mut planned) = refusals(state, segment, guests, &excluded, clock);
    let decided: BTreeSet<InstanceId> = planned.iter().map(|step| step.guest.id).collect();
    let guests = Vec::from_iter(guests.iter().copied().filter(|guest| !decided.contains(&guest.id)));
    // Hosts that die together are fenced one after the other. The first must not take the only place of another's guest.
    let mut doomed = doomed_hosts(state, segment, healthy);
    let (planner, layout) = loop {
        let anticipated = doomed.iter().flat_map(|host| state.instances_of(&host.id));
        let anticipated = anticipated.filter(|row| row.recovery.is_none() && is_recovered(row));
        let mut requests = Vec::from_iter(guests.iter().copied().map(request));
        requests.extend(anticipated.map(|row| Request { is_anticipated: true, ..Request::of(row) }));
        let planner = Planner::new(state, segment, &requests, &excluded, untried(state, segment, retrying.clone()));
        let mut layout = planner.layout.clone();
        let all = Vec::from_iter(0..requests.len());
        layout.lift(&all);
        let left = planner.plan(&mut layout, &all, Goal::Best);
        // No guest stays down for the sake of a host that may never be fenced.
        let count = doomed.len();
        doomed.retain(|host| is_being_fenced(state, host));
        if doomed.len() == count || left.iter().all(|guest| *guest >= guests.len()) {
            break (planner, layout);
        }
    };
    planned.extend(guests.into_iter().enumerate().map(|(index, guest)| Planned {
        guest,
        to: destination(state, &planner, &layout, index),
        is_queued: guest.tracking.queued_for.as_ref().is_some_and(|host| planner.available(host).is_some()),
    }));
    planned
}

/// Returns the hosts whose guests may need a place next. Very many silent hosts are an outage of the network.
fn doomed_hosts<'a>(state: &'a State, segment: &Segment, healthy: &dyn Fn(&Host) -> bool) -> Vec<&'a Host> {
    let members = state.hosts().filter(|host| host.segment() == Some(&segment.id) && host.maintenance.is_none());
    let silent =
        members.filter(|host| !matches!(host.state, HostState::New | HostState::Fenced { .. }) && !healthy(host));
    let mut doomed = Vec::from_iter(silent);
    if doomed.len() > LOSSES_MAX {
        doomed.retain(|host| is_being_fenced(state, host));
    }
    doomed
}

fn is_being_fenced(state: &State, host: &Host) -> bool {
    let fence = host.fence().and_then(|token| state.fence(&token));
    fence.is_some_and(|fence| fence.stage == Stage::Working && state.fence_hold(fence).is_none())
}

/// Returns the guests that go on with the hosts that have not refused them yet, and those that are parked for their
/// refusals. Every eligible host is tried once before any is tried twice, and before a guest is parked.
fn refusals<'a>(
    state: &'a State,
    segment: &'a Segment,
    guests: &[&'a Instance],
    excluded: Excluded<'_>,
    clock: ClusterTime,
) -> (BTreeSet<InstanceId>, Vec<Planned<'a>>) {
    let refused = guests.iter().copied().filter(|guest| !guest.tracking.refused_by.is_empty());
    let requests = Vec::from_iter(refused.map(request));
    let mut retrying = BTreeSet::from_iter(requests.iter().map(|request| request.row.id));
    if !requests.is_empty() {
        let planner = Planner::new(state, segment, &requests, excluded, untried(state, segment, retrying.clone()));
        let exhausted = (0..requests.len()).filter(|guest| planner.best_host(&planner.layout, *guest).is_none());
        for guest in exhausted {
            retrying.remove(&requests[guest].row.id);
        }
    }
    let attempts_max = state.settings().max_restart_attempts;
    let parked = guests.iter().copied().filter(|guest| !retrying.contains(&guest.id)).filter_map(|guest| {
        let recovery = guest.recovery.as_ref()?;
        let pauses = clock < recovery.not_before;
        let has_list = !guest.tracking.refused_by.is_empty();
        let why = match recovery.stage {
            RecoveryStage::Refused { refusal, .. } if recovery.refusals >= attempts_max && !(pauses && has_list) => {
                Parking::Refused(refusal)
            }
            RecoveryStage::Parked(why @ Parking::Refused(_)) if pauses => why,
            RecoveryStage::Waiting
            | RecoveryStage::Assigned(_)
            | RecoveryStage::Parked(_)
            | RecoveryStage::Refused { .. } => {
                return None;
            }
        };
        Some(Planned { guest, to: Destination::Parked(why), is_queued: false })
    });
    let parked = parked.collect();
    (retrying, parked)
}

/// Like [`eligibility`], without the hosts that have refused one of these guests.
fn untried<'a>(state: &'a State, segment: &'a Segment, guests: BTreeSet<InstanceId>) -> Eligibility<'a> {
    let usual = eligibility(state, segment);
    Box::new(move |guest, host| {
        let has_refused = guests.contains(&guest.id) && guest.tracking.refused_by.contains(&host.id);
        if has_refused { Some("has refused it".into()) } else { usual(guest, host) }
    })
}

/// Returns where a plan has put a guest.
pub(in crate::policy) fn destination(
    state: &State,
    planner: &Planner<'_>,
    layout: &Layout,
    guest: usize,
) -> Destination {
    if let Some((host, agent)) = planner.host_of(layout, guest).and_then(|host| Some((host, host.agent.as_ref()?))) {
        return Destination::Host { host: host.id.clone(), boot: agent.boot };
    }
    let why = planner.parking(layout, guest);
    // Older cluster versions have no word for a lack of eligible hosts.
    Destination::Parked(if why == Parking::NoEligibleHost && !state.guards_guests() { Parking::NoRoom } else { why })
}

/// Says what a guest that a plan has left over is lacking.
pub(in crate::policy) fn lack(planner: &Planner<'_>, layout: &Layout, guest: usize) -> String {
    let row = planner.guests[guest].row;
    let stays = pinned(row, &planner.segment.placement)
        .filter(|_| planner.available(&row.owner).is_none_or(|own| layout.is_lost(own)));
    stays.map_or_else(|| planner.explain(layout, guest), |why| why.to_string())
}

/// Returns what each guest is lacking that is parked for want of a host with room.
pub(crate) fn parked_reasons(state: &State) -> BTreeMap<InstanceId, String> {
    let mut by_segment: BTreeMap<&SegmentId, Vec<Request<'_>>> = BTreeMap::new();
    for guest in state.instances_in_recovery() {
        let stage = guest.recovery.as_ref().map(|recovery| &recovery.stage);
        if let Some(RecoveryStage::Parked(Parking::NoRoom | Parking::NoEligibleHost)) = stage
            && let Some(segment) = state.segment_of(&guest.owner)
        {
            by_segment.entry(&segment.id).or_default().push(request(guest));
        }
    }
    let mut reasons = BTreeMap::new();
    for (segment, requests) in by_segment {
        let Some(segment) = state.segment(segment) else { continue };
        let planner = Planner::new(state, segment, &requests, &|_| None, eligibility(state, segment));
        reasons
            .extend((0..requests.len()).map(|guest| (requests[guest].row.id, lack(&planner, &planner.layout, guest))));
    }
    reasons
}
