//! Recovery policy: the leader's choice of where and when the guests of fenced hosts start.
//!
//! Each decision looks at every guest that is in recovery and has no start in flight. The first matching line applies:
//!
//! | situation                                                   | proposal                                  |
//! | ----------------------------------------------------------- | ----------------------------------------- |
//! | Some host may still run the guest, but that is not certain. | None. The report names that host.         |
//! | A host is known to run the guest, after a live migration.   | Assign the guest to that host.            |
//! | The guest may not be recovered, or its old copy may write.  | Park the guest.                           |
//! | Several hosts died, and its owner is about to be admitted.    | None. The guest waits for its owner.      |
//! | The planner finds no target ([`loss`]).                     | Park the guest.                           |
//! | The guest has a target, but must wait its turn ([`pace`]).  | Queue the guest for that target.          |
//! | The guest has a target.                                     | Assign the guest, which orders its start. |
//!
//! Parked guests are looked at again in every decision, and start once a host can take them. After a refused start a
//! guest first waits out its pause, which is `human_retry_pause` once every target has refused.
//!
//! The invariant: no start is proposed while another is in flight, or while another host may run the guest. This module
//! only proposes; `state/recovery.rs` checks both conditions again when it applies a proposal.

pub(crate) mod loss;

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::report::Decision;
use crate::command::{Change, Destination, Move, Parking};
use crate::id::{HostId, InstanceId, SegmentId};
use crate::placement::PlacementChange;
use crate::reason::Reason;
use crate::state::{
    Host, Instance, RecoveryStage, State, awaited_inventories, confirmed_host, may_run_on, waits_for_owner,
};
use crate::time::ClusterTime;
use crate::token::Token;

/// The most moves that one log entry carries. Further guests follow in the next decision.
const MOVES_MAX: usize = 256;

/// The next step for a guest that has no start in flight.
enum Step<'a> {
    /// This host may still run the guest. The wait ends with a stop there, a new inventory, or that host's own fence.
    WaitForCopyOn(&'a Host),
    /// The guest is kept for its owner, which is about to be admitted again.
    WaitForOwner,
    /// The guest's destination is settled without the planner.
    SendTo(Destination),
    /// The planner looks for a target.
    Plan,
}

/// The results of one decision, collected over all segments.
#[derive(Default)]
struct Proposals<'a> {
    /// The guests that are assigned or parked now.
    moves: Vec<(&'a Instance, Destination)>,
    /// The guests that wait for their turn, with their targets. The log records these, so that the next decision keeps
    /// to the same plan, under any leader.
    queue: Vec<(InstanceId, HostId)>,
}

/// Adds the recoveries that are due to a decision, and the reasons why other guests wait. `healthy` tells whether a
/// host sends heartbeats and its hypervisor answers.
pub(super) fn decide(state: &State, healthy: &dyn Fn(&Host) -> bool, clock: ClusterTime, decision: &mut Decision) {
    // An assigned guest is left alone even if its target has fallen silent, because the target may still start it.
    let unassigned = state.instances_in_recovery().filter(|guest| guest.assignment().is_none());

    let mut proposals = Proposals::default();
    let mut to_plan: BTreeMap<&SegmentId, Vec<&Instance>> = BTreeMap::new();
    let mut waits = Vec::new();
    for guest in unassigned.filter(|guest| !guest.is_unconfirmed()) {
        match next_step(state, guest, clock) {
            Step::WaitForCopyOn(host) => waits.push((&guest.owner, &host.id)),
            Step::WaitForOwner => {}
            Step::SendTo(destination) => proposals.moves.push((guest, destination)),
            Step::Plan => {
                let Some(segment) = state.segment_of(&guest.owner) else { continue };
                to_plan.entry(&segment.id).or_default().push(guest);
            }
        }
    }
    for (segment, guests) in to_plan {
        let Some(segment) = state.segment(segment) else { continue };
        let plan = loss::plan(state, segment, &guests, healthy, clock);
        pace(state, plan, clock, &mut proposals);
    }

    // A guest that may have died during a migration is not in recovery yet, but waits for an inventory in the same way.
    waits.extend(awaited_inventories(state));
    report_waits(waits, decision);
    report_parked(&proposals.moves, decision);
    propose_queue(state, proposals.queue, decision);
    propose_moves(proposals.moves, decision);
}

/// Chooses a guest's next step.
fn next_step<'a>(state: &'a State, guest: &Instance, clock: ClusterTime) -> Step<'a> {
    let confirmed = confirmed_host(state, guest);
    let confirmed_id = confirmed.map(|host| &host.id);
    if let Some(other) = may_run_on(state, guest.id).find(|host| Some(&host.id) != confirmed_id) {
        return Step::WaitForCopyOn(other);
    }
    // The guest migrated before its owner died. This assignment starts nothing, and only changes its owner.
    if let Some(host) = confirmed
        && let Some(boot) = host.up_boot()
    {
        return Step::SendTo(Destination::Host { host: host.id.clone(), boot });
    }
    if let Some(why) = loss::without_recovery(state, guest) {
        return Step::SendTo(Destination::Parked(why));
    }
    if state.may_still_write(guest).is_some() {
        return Step::SendTo(Destination::Parked(Parking::MayStillWrite));
    }
    if waits_for_owner(state, guest, clock) {
        return Step::WaitForOwner;
    }
    Step::Plan
}

/// Splits a plan into the moves that are made now and the guests that wait for their turn. A guest waits while its
/// target is busy with other starts, or while a rule says that other guests start first.
fn pace<'a>(state: &State, mut plan: Vec<loss::Planned<'a>>, clock: ClusterTime, proposals: &mut Proposals<'a>) {
    let starts_max = state.settings().starts_per_host_max;
    let mut starts_by_host = starts_in_flight(state);
    plan.sort_by_key(|planned| highest_priority_first(planned.guest));
    for loss::Planned { guest, to, is_queued } in plan {
        // During the pause after a refusal, the only move is to park a guest that has used up its attempts.
        if pauses_after_refusal(guest, clock) && !matches!(to, Destination::Parked(Parking::Refused(_))) {
            continue;
        }
        match &to {
            Destination::Parked(_) => proposals.moves.push((guest, to)),
            Destination::Host { host: target, .. } => {
                let starts = starts_by_host.entry(target.clone()).or_default();
                if *starts < starts_max && state.holding_rule(guest).is_none() {
                    *starts += 1;
                    proposals.moves.push((guest, to));
                } else if !is_queued && *target != guest.owner {
                    // The owner needs no entry in the queue: the planner ignores the queue once the owner is back.
                    proposals.queue.push((guest.id, target.clone()));
                }
            }
        }
    }
}

/// Counts the starts that each target is busy with.
fn starts_in_flight(state: &State) -> BTreeMap<HostId, u32> {
    let mut starts = BTreeMap::new();
    for guest in state.instances_in_recovery() {
        // A start can wait hours for the lock on a disk, and must not keep other guests from starting.
        if let Some(assignment) = guest.assignment()
            && !state.waits_for_lock(guest)
        {
            *starts.entry(assignment.host.clone()).or_default() += 1;
        }
    }
    starts
}

/// Returns whether a guest's last start was refused, and the pause before the next attempt is not over.
fn pauses_after_refusal(guest: &Instance, clock: ClusterTime) -> bool {
    let Some(recovery) = &guest.recovery else { return false };
    let was_refused = !guest.tracking.refused_by.is_empty() || matches!(recovery.stage, RecoveryStage::Refused { .. });
    was_refused && clock < recovery.not_before
}

fn highest_priority_first(guest: &Instance) -> (Reverse<u16>, InstanceId) {
    (Reverse(guest.priority), guest.id)
}

fn propose_queue(state: &State, mut queue: Vec<(InstanceId, HostId)>, decision: &mut Decision) {
    queue.truncate(MOVES_MAX);
    // Older cluster versions have no queue in the log.
    if !queue.is_empty() && state.plans_placement() {
        decision.propose(Change::Placement(PlacementChange::Queue(queue)));
    }
}

/// Proposes the moves, as one plan for each fence.
fn propose_moves(mut moves: Vec<(&Instance, Destination)>, decision: &mut Decision) {
    moves.sort_by_key(|(guest, _)| highest_priority_first(guest));
    let mut plans: BTreeMap<Token, Vec<Move>> = BTreeMap::new();
    for (guest, to) in moves {
        let Some(recovery) = &guest.recovery else { continue };
        // Parking a guest again for the same reason would add an entry to the log with every decision.
        if let Destination::Parked(why) = to
            && recovery.stage == RecoveryStage::Parked(why)
        {
            continue;
        }
        let plan = plans.entry(recovery.fence).or_default();
        if plan.len() < MOVES_MAX {
            plan.push(Move { instance: guest.id, to });
        }
    }
    for (token, moves) in plans {
        decision.propose(Change::RecoveryPlan { token, moves });
    }
}

/// Reports how many guests of each dead host wait for which other host. `waits` has one such pair for each guest.
fn report_waits(waits: Vec<(&HostId, &HostId)>, decision: &mut Decision) {
    let mut counts: BTreeMap<(&HostId, &HostId), u32> = BTreeMap::new();
    for hosts in waits {
        *counts.entry(hosts).or_default() += 1;
    }
    for ((dead, awaited), instances) in counts {
        decision.report.note(dead, Reason::WaitsForCopies { instances, host: awaited.clone() });
    }
}

/// Reports how many guests of each owner are parked for which reason.
fn report_parked(moves: &[(&Instance, Destination)], decision: &mut Decision) {
    let mut counts: BTreeMap<(&HostId, Parking), u32> = BTreeMap::new();
    for (guest, to) in moves {
        if let Destination::Parked(why) = to {
            *counts.entry((&guest.owner, *why)).or_default() += 1;
        }
    }
    for ((owner, why), instances) in counts {
        decision.report.note(owner, Reason::Parked { instances, why });
    }
}
