//! Policy of reactions to partial failures: the leader's next step for each host. `state/reaction.rs` has the protocol.

use std::cell::LazyCell;
use std::collections::BTreeSet;

use super::report::Decision;
use super::what_if::what_if_without;
use crate::command::{Change, Destination};
use crate::id::{HostId, InstanceId};
use crate::lifecycle::HostStep;
use crate::reaction::{PartialFailure, ReactionStep};
use crate::state::reaction::{guests_to_recover, is_escalation_due, updated};
use crate::state::{Host, State};
use crate::time::ClusterTime;

pub(super) fn decide(state: &State, hypervisors_down: &BTreeSet<HostId>, clock: ClusterTime, decision: &mut Decision) {
    for host in state.hosts_with_partial_failures() {
        if let Some(step) = next_step(state, host, hypervisors_down, clock) {
            decision.propose(Change::Host { host: host.id.clone(), step: HostStep::Reaction(step) });
        }
    }
}

fn next_step(
    state: &State,
    host: &Host,
    hypervisors_down: &BTreeSet<HostId>,
    clock: ClusterTime,
) -> Option<ReactionStep> {
    if updated(state, host, clock).as_ref() != host.reaction() {
        return Some(ReactionStep::Update);
    }
    let reaction = host.reaction()?;
    if is_escalation_due(state, host, reaction, clock) {
        return Some(ReactionStep::Escalate);
    }
    // A drain finds out by itself which guests fit, and ends none of them. Nova places its own servers.
    let needs_plan = reaction.failure != PartialFailure::Uplink && !state.platform(&host.id).is_nova();
    let placed = LazyCell::new(|| guests_with_a_place(state, host, hypervisors_down));
    let has_place = |guest| !needs_plan || placed.contains(&guest);
    guests_to_recover(state, host, reaction, clock, &has_place).ok().map(ReactionStep::Begin)
}

/// Returns the guests that would find a place if all of the host's guests had to leave.
fn guests_with_a_place(state: &State, host: &Host, hypervisors_down: &BTreeSet<HostId>) -> BTreeSet<InstanceId> {
    let losses = what_if_without(state, &[host.id.clone()].into(), hypervisors_down);
    let guests = losses.into_iter().flat_map(|loss| loss.guests);
    guests.filter(|(_, to)| matches!(to, Some(Destination::Host { .. }))).map(|(guest, _)| guest.id).collect()
}
