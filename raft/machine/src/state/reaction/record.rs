//! The record of a reaction, as the present evidence calls for it.

use std::collections::{BTreeMap, BTreeSet};

use super::evidence::{self, DiskUse};
use super::readiness;
use crate::id::{HostId, InstanceId};
use crate::outcome::InstanceState;
use crate::placement::{MoveState, Relocation, RelocationEnd};
use crate::reaction::{GuestWait, PartialFailure, Reaction, ReactionStage};
use crate::state::{Host, Instance, State};
use crate::time::ClusterTime;
use crate::token::LogIndex;

/// Most hosts that watch the disks of one host's guests.
const WITNESSES: usize = 3;

/// Returns a host's reaction after an `Update` at this time.
pub(crate) fn updated(state: &State, host: &Host, clock: ClusterTime) -> Option<Reaction> {
    let Some(failure) = evidence::failure_of(state, host) else { return awaiting_end_of_drain(state, host) };
    let boot = host.agent.as_ref()?.boot;
    let fresh = Reaction {
        failure,
        boot,
        noticed: clock,
        stage: ReactionStage::Waiting,
        waits: BTreeMap::new(),
        chosen: BTreeSet::new(),
        witnesses: BTreeSet::new(),
        is_hurried: false,
        has_retried: false,
    };
    let mut reaction = match host.reaction() {
        Some(known) if known.failure == failure && known.boot == boot => known.clone(),
        Some(_) | None => fresh.clone(),
    };
    if matches!(reaction.stage, ReactionStage::GivenUp(_)) {
        return Some(reaction);
    }
    if readiness::brake(state, host, failure).is_some() {
        // The whole wait begins again when the brake is released.
        return Some(Reaction { noticed: reaction.noticed, ..fresh });
    }
    reaction.waits = waits(state, host, &reaction, clock);
    if failure != PartialFailure::Uplink {
        reaction.witnesses = witnesses(state, host, &reaction);
    }
    reaction.stage = next_stage(state, host, &mut reaction, clock);
    if matches!(reaction.stage, ReactionStage::GivenUp(_)) {
        return Some(Reaction { noticed: reaction.noticed, stage: reaction.stage, ..fresh });
    }
    if !reaction.is_acting() {
        reaction.chosen.clear();
    }
    Some(reaction)
}

/// Returns a reaction whose guests have all migrated, until its drain has ended too. Otherwise that would be cancelled.
fn awaiting_end_of_drain(state: &State, host: &Host) -> Option<Reaction> {
    let reaction = host.reaction_behind_drain(host.open_relocation()?.began)?;
    let mut running = state.instances_of(&host.id).filter(|guest| guest.state == InstanceState::Running);
    if reaction.failure != PartialFailure::Uplink || running.any(|guest| reaction.drains(guest.id)) {
        return None;
    }
    Some(reaction.clone())
}

/// Returns the wait of each guest that could be recovered now. A wait goes on only while its conditions hold.
pub(super) fn waits(
    state: &State,
    host: &Host,
    reaction: &Reaction,
    clock: ClusterTime,
) -> BTreeMap<InstanceId, GuestWait> {
    let mut waits = BTreeMap::new();
    if reaction.failure == PartialFailure::Frozen && evidence::sign_of_life(state, host, reaction).is_some() {
        return waits;
    }
    for id in evidence::affected_guests(state, host, reaction.failure) {
        // The host's own check has failed, but the guest's way to its storage works.
        if evidence::disk_use(state, reaction, id) == DiskUse::Active {
            continue;
        }
        if let Some(wait) = wait_of(state, reaction, id, clock) {
            waits.insert(id, wait);
        }
    }
    waits
}

fn wait_of(state: &State, reaction: &Reaction, id: InstanceId, clock: ClusterTime) -> Option<GuestWait> {
    let earlier = reaction.waits.get(&id);
    let Some(guest) = state.instance(&id) else {
        // Nova chooses the target of a server, after the fence.
        return Some(earlier.cloned().unwrap_or(GuestWait { since: clock, targets: BTreeSet::new() }));
    };
    if !evidence::may_leave(state, guest, reaction, clock) {
        return None;
    }
    if let Some(earlier) = earlier {
        let targets = evidence::targets_among(state, guest, earlier.targets.iter().filter_map(|id| state.host(id)));
        if !targets.is_empty() {
            return Some(GuestWait { since: earlier.since, targets });
        }
    }
    let targets = evidence::targets_among(state, guest, state.hosts());
    if targets.is_empty() { None } else { Some(GuestWait { since: clock, targets }) }
}

/// Keeps the witnesses that still report, and adds others. Targets come first, because they reach the guests' storage.
fn witnesses(state: &State, host: &Host, reaction: &Reaction) -> BTreeSet<HostId> {
    let targets = reaction.waits.values().flat_map(|wait| &wait.targets);
    let preferred = reaction.witnesses.iter().chain(targets).filter_map(|id| state.host(id));
    let mut witnesses = BTreeSet::new();
    for candidate in preferred.chain(state.hosts()) {
        if witnesses.len() == WITNESSES {
            break;
        }
        if evidence::can_witness(state, candidate, host) {
            witnesses.insert(candidate.id.clone());
        }
    }
    witnesses
}

/// Returns the stage that follows without a decision of the leader, and drops the chosen guests that are done.
fn next_stage(state: &State, host: &Host, reaction: &mut Reaction, clock: ClusterTime) -> ReactionStage {
    let due = readiness::due_guests(state, host, reaction, clock);
    match reaction.stage.clone() {
        ReactionStage::Stopping(since) => {
            let before = reaction.chosen.len();
            // An agent leaves a guest running that it no longer finds among these.
            reaction.chosen.retain(|id| due.contains(id) && state.instance(id).is_some_and(Instance::is_being_evicted));
            if reaction.chosen.is_empty() {
                ReactionStage::Waiting
            } else if reaction.chosen.len() < before {
                ReactionStage::Stopping(clock)
            } else {
                ReactionStage::Stopping(since)
            }
        }
        ReactionStage::Fencing(_) if host.life.cancelled => {
            ReactionStage::GivenUp("an operator has cancelled its fence".into())
        }
        ReactionStage::Draining(began) if reaction.failure == PartialFailure::Uplink => {
            after_drain(host, reaction, began)
        }
        // A guest that has lost its target, or that has come back to life, must not end with the host.
        ReactionStage::Draining(_) | ReactionStage::Fencing(_) if !reaction.chosen.is_subset(&due) => {
            ReactionStage::Waiting
        }
        // Nor must one that somebody has started there since the drain.
        ReactionStage::Fencing(_)
            if reaction.failure == PartialFailure::Storage && readiness::bystander(state, host, reaction).is_some() =>
        {
            ReactionStage::Waiting
        }
        ReactionStage::Fencing(_) if evidence::unwatched_guest(state, host, reaction).is_some() => {
            ReactionStage::Waiting
        }
        ReactionStage::Draining(began) => after_drain(host, reaction, began),
        stage @ (ReactionStage::Waiting | ReactionStage::Fencing(_) | ReactionStage::GivenUp(_)) => stage,
    }
}

fn after_drain(host: &Host, reaction: &mut Reaction, began: LogIndex) -> ReactionStage {
    let Some(drain) = host.life.relocation.as_deref().filter(|drain| drain.began == began) else {
        // An operator's drain has taken its place.
        return ReactionStage::Waiting;
    };
    match &drain.end {
        Some(RelocationEnd::Done) if reaction.failure == PartialFailure::Uplink => ReactionStage::Waiting,
        None | Some(RelocationEnd::Done) => ReactionStage::Draining(began),
        Some(RelocationEnd::Incomplete(_)) if reaction.failure == PartialFailure::Uplink && !reaction.has_retried => {
            reaction.has_retried = true;
            forget_failed_targets(reaction, drain);
            ReactionStage::Waiting
        }
        Some(end) => ReactionStage::GivenUp(format!("its drain {end}")),
    }
}

/// Makes the next drain choose other targets. A guest that has no other begins its wait again.
fn forget_failed_targets(reaction: &mut Reaction, drain: &Relocation) {
    for failed in drain.guests.iter().filter(|guest| matches!(guest.state, MoveState::Failed(_))) {
        for wait in reaction.waits.values_mut() {
            wait.targets.remove(&failed.to);
        }
    }
    reaction.waits.retain(|_, wait| !wait.targets.is_empty());
}
