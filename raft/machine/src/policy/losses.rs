//! The search for places after losses that have not happened. The forecast, `whatif` and the reactions to partial
//! failures all use it, and each keeps its own record of the result.

use std::collections::{BTreeMap, BTreeSet};

use super::planner::{Goal, Layout, Planner};
use super::recovery::loss;
use crate::id::{HostId, SegmentId};
use crate::state::monitor::StorageCensus;
use crate::state::{Host, Instance, State};

/// Steps that the searches of one segment may take, which is some seconds, beside one pass for each loss.
const SEARCH_STEPS: u64 = 500_000_000;

/// Up to so many guests that need a place already are planned anew together with those of each loss. When a rack has
/// failed, that would take minutes.
const DUE_GUESTS_MAX: usize = 100;

/// Takes the result of one loss: the layout after it, and the planner's numbers of the guests that needed a place.
pub(crate) type Recorder<'a> = &'a mut dyn FnMut(&Planner<'_>, &Layout, Vec<usize>);

/// How far a search came.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Search {
    Complete,
    /// Some losses were not planned, because the steps ran out.
    CutShort,
}

/// Plans losses, and passes each result to `record`.
///
/// `together` are the hosts that fail at once. Without it, each host fails alone.
pub(crate) fn plan(
    state: &State,
    together: Option<&BTreeSet<HostId>>,
    unusable_targets: &BTreeSet<HostId>,
    record: Recorder<'_>,
) -> Search {
    let mut by_segment: BTreeMap<&SegmentId, Vec<&Instance>> = BTreeMap::new();
    let is_lost = |host: &HostId| together.is_some_and(|lost| lost.contains(host));
    for guest in state.instances().filter(|guest| loss::is_recovered(state, guest)) {
        // A start that is under way needs no plan, unless its target fails.
        if guest.assignment().is_some_and(|order| !is_lost(&order.host)) {
            continue;
        }
        let Some(owner) = state.host(&guest.owner) else { continue };
        let Some(segment) = state.segment_of(&owner.id) else { continue };
        if segment.platform.is_nova() || loss::without_recovery(state, guest).is_some() {
            continue;
        }
        if together.is_none() || is_lost(&owner.id) || is_due(guest, owner) {
            by_segment.entry(&segment.id).or_default().push(guest);
        }
    }
    let mut no_targets = loss::unheard_hosts(state, unusable_targets);
    for host in StorageCensus::hosts_close_to_degraded(state) {
        no_targets.entry(host).or_insert("cannot write its storage heartbeats");
    }
    let mut search = Search::Complete;
    for (segment, guests) in by_segment.into_iter().filter_map(|(id, guests)| Some((state.segment(id)?, guests))) {
        let requests = Vec::from_iter(guests.into_iter().map(loss::request));
        let excluded = |host: &Host| no_targets.get(&host.id).copied();
        let mut planner = Planner::new(state, segment, &requests, &excluded, loss::eligibility(state, segment));
        if together.is_none() {
            planner.index_answers();
        }
        if plan_segment(&planner, together, record) == Search::CutShort {
            search = Search::CutShort;
        }
    }
    search
}

/// Returns whether a guest needs a place already, so that it competes with those of the next loss.
fn is_due(guest: &Instance, owner: &Host) -> bool {
    guest.recovery.is_some() || (owner.up_boot().is_none() && owner.admitted_boot().is_some())
}

fn plan_segment(planner: &Planner<'_>, together: Option<&BTreeSet<HostId>>, record: Recorder<'_>) -> Search {
    let mut due = Vec::new();
    let mut by_host: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
    for (index, guest) in planner.guests.iter().enumerate() {
        let Some(host) = planner.index_of(&guest.row.owner) else { continue };
        if is_due(guest.row, planner.hosts[host].row) {
            due.push(index);
        }
        by_host.entry(host).or_default().push(index);
    }
    let mut start = planner.layout.clone();
    let plans_due_first = together.is_none() && due.len() > DUE_GUESTS_MAX;
    if plans_due_first {
        start.lift(&due);
        planner.plan(&mut start, &due, Goal::Best);
        by_host.values_mut().for_each(|guests| guests.retain(|guest| due.binary_search(guest).is_err()));
        by_host.retain(|_, guests| !guests.is_empty());
        record(planner, &start, std::mem::take(&mut due));
    }
    let losses = match together {
        Some(lost) => vec![Vec::from_iter(lost.iter().filter_map(|host| planner.index_of(host)))],
        None => by_host.keys().map(|host| vec![*host]).collect(),
    };
    let steps_max = SEARCH_STEPS + 4 * (planner.hosts.len() as u64) * (planner.guests.len() as u64);
    let mut layout = start.clone();
    for lost in losses {
        if planner.steps() > steps_max {
            return Search::CutShort;
        }
        let own = Vec::from_iter(lost.iter().filter_map(|host| by_host.get(host)).flatten().copied());
        // One layout serves all losses: each takes its hosts away, plans, and puts everything back.
        let displaced = layout.lose(&lost);
        // If the due guests have their places, only those that were to start on the lost host need another.
        let competing = if plans_due_first { &displaced } else { &due };
        let all = Vec::from_iter(BTreeSet::from_iter(own.iter().chain(competing).copied()));
        layout.lift(&all);
        planner.plan(&mut layout, &all, Goal::Best);
        record(planner, &layout, own);
        layout.restore(&start, &lost, &[all, displaced].concat());
    }
    assert!(layout == start, "a plan changes only the places of its guests, and the hosts that take them");
    Search::Complete
}
