//! Whether a reaction may take its next step, and what it waits for otherwise.
//!
//! Each reason is a clause that can follow "because".

use std::collections::BTreeSet;

use super::evidence::{self, DiskUse, needs_fence};
use super::record;
use crate::id::InstanceId;
use crate::placement::RelocationEnd;
use crate::reaction::{GuestWait, PartialFailure, Reaction, ReactionStage};
use crate::state::fence::limits;
use crate::state::{Host, State, pinned};
use crate::time::{ClusterTime, Millis};

/// libvirt kills a QEMU 10 s after it has asked it to end. One that outlasts this time hangs in the kernel.
const STOP_TIME: Millis = Millis(25_000);

/// An agent stops three stalled guests at a time, and libvirt may list none of its guests meanwhile.
pub(crate) const STOP_TIME_PER_GUEST: Millis = Millis(4000);

/// Ceph drops the watch of a silent client after 30 s. Until then, a stalled guest seems to use its disks.
const EVIDENCE_TIME: Millis = Millis(60_000);

/// Returns why a host gets no reaction at present. The wait does not run meanwhile.
pub(super) fn brake(state: &State, host: &Host, failure: PartialFailure) -> Option<String> {
    if !state.is_armed_for(&host.id) {
        return Some("the cluster is disarmed, or HA is off for its segment".into());
    }
    if host.maintenance.is_some() {
        return Some("the host is in maintenance".into());
    }
    if host.announced_stop().is_some() {
        return Some("the host has announced a stop".into());
    }
    if state.segment_of(&host.id).is_some_and(|segment| !segment.evacuation_enabled) {
        return Some("evacuation is off for its segment".into());
    }
    let other = evidence::other_host_with(state, host, failure)?;
    Some(format!("{other} has the same trouble, which points to a common cause"))
}

/// Returns why a reaction whose wait is over has to wait for something else.
fn delay(state: &State, host: &Host, clock: ClusterTime) -> Option<String> {
    let mut others = state.hosts_with_partial_failures().filter(|other| other.id != host.id);
    if let Some(other) = others.find(|other| other.reaction().is_some_and(Reaction::is_acting)) {
        return Some(format!("{} is handled first", other.id));
    }
    if is_being_drained(host) {
        return Some("a drain of the host is under way".into());
    }
    // Reactions count against what the fences have left of the storm limit, but never use it up for a fence.
    let window = state.settings().storm_window;
    let others = state.hosts_that_have_reacted().filter(|other| other.id != host.id);
    let earlier = others.filter_map(|other| other.life.past_reaction.as_deref());
    if earlier.filter(|past| clock.since(past.at) < window).count() >= limits::power_offs_left(state, clock) {
        return Some("the storm limit is reached".into());
    }
    None
}

fn is_being_drained(host: &Host) -> bool {
    host.open_relocation().is_some_and(|open| open.kind.is_drain())
}

fn time_left(state: &State, host: &Host, reaction: &Reaction, wait: &GuestWait, clock: ClusterTime) -> Millis {
    match state.segment_of(&host.id) {
        Some(segment) if !reaction.is_hurried => segment.policy.reactions.wait - clock.since(wait.since),
        Some(_) | None => Millis::ZERO,
    }
}

/// Returns the guests whose wait is over. Those that would be ended must be known to leave their disks alone.
pub(super) fn due_guests(state: &State, host: &Host, reaction: &Reaction, clock: ClusterTime) -> BTreeSet<InstanceId> {
    let mut due = BTreeSet::new();
    for (id, wait) in &reaction.waits {
        let is_harmless =
            reaction.failure == PartialFailure::Uplink || evidence::disk_use(state, reaction, *id) == DiskUse::Still;
        if is_harmless && time_left(state, host, reaction, wait, clock) == Millis::ZERO {
            due.insert(*id);
        }
    }
    due
}

/// Returns the guests that a `Begin` would recover now, or why there are none. `has_place` is the planner's word.
pub(crate) fn guests_to_recover(
    state: &State,
    host: &Host,
    reaction: &Reaction,
    clock: ClusterTime,
    has_place: &dyn Fn(InstanceId) -> bool,
) -> Result<BTreeSet<InstanceId>, String> {
    if reaction.stage != ReactionStage::Waiting {
        return Err("it has begun already".into());
    }
    let mut due = due_guests(state, host, reaction, clock);
    if due.is_empty() {
        return Err("no other host has been able to watch the disks of its guests".into());
    }
    if let Some(guest) = evidence::unwatched_guest(state, host, reaction) {
        return Err(format!("no other host has been able to watch the disks of {}", state.guest_name(&guest)));
    }
    if let Some(why) = delay(state, host, clock) {
        return Err(why);
    }
    due.retain(|id| has_place(*id));
    if due.is_empty() {
        return Err("the other hosts have no room for its guests".into());
    }
    if reaction.failure != PartialFailure::Storage {
        return Ok(due);
    }

    // The gentlest means comes first: the guests that need no fence are evicted.
    let mut evictable = BTreeSet::new();
    let mut has_to_fence = false;
    for guest in due.iter().filter_map(|id| state.instance(id)) {
        if needs_fence(guest, host) {
            has_to_fence = true;
        } else if !guest.has_power_request() || guest.is_being_evicted() {
            evictable.insert(guest.id);
        }
    }
    if !evictable.is_empty() {
        return Ok(evictable);
    }
    if !has_to_fence {
        return Err("other requests about its guests are pending".into());
    }
    match why_not_to_fence(state, host, &due) {
        Some(why) => Err(why),
        None => Ok(due),
    }
}

/// Returns why a host that has lost its storage cannot be emptied and fenced. `stalled` are the guests that may end.
fn why_not_to_fence(state: &State, host: &Host, stalled: &BTreeSet<InstanceId>) -> Option<String> {
    let affected = evidence::affected_guests(state, host, PartialFailure::Storage);
    for id in evidence::guests_with_process(host).filter(|id| !stalled.contains(id)) {
        let is_protected = state.instance(&id).is_some_and(|guest| guest.ha_enabled);
        if !is_protected || affected.contains(&id) {
            let name = state.guest_name(&id);
            return Some(format!("that needs a fence of the host, which would end {name}; move or stop {name} first"));
        }
    }
    let reason = limits::reason_to_hold_if_dead(state, host, &[host.id.clone()].into())?;
    Some(format!("that needs a fence of the host, and {reason}"))
}

/// Returns a guest that a fence of the host would end, although the reaction has not chosen it.
pub(super) fn bystander(state: &State, host: &Host, reaction: &Reaction) -> Option<InstanceId> {
    let arriving = state.bound_for(&host.id).map(|guest| guest.id);
    evidence::guests_with_process(host).chain(arriving).find(|id| !reaction.chosen.contains(id))
}

/// Returns how long a host may take to end the next of the chosen guests.
pub(super) fn stop_time(reaction: &Reaction) -> Millis {
    let further_guests = reaction.chosen.len().saturating_sub(1) as u64;
    STOP_TIME + STOP_TIME_PER_GUEST.times(further_guests)
}

/// Returns `Ok(true)` if the next stronger means is due, `Ok(false)` if the present one is at work, or what hinders it.
fn escalation(state: &State, host: &Host, reaction: &Reaction, clock: ClusterTime) -> Result<bool, String> {
    match reaction.stage {
        ReactionStage::Stopping(since) if clock.since(since) >= stop_time(reaction) => {
            match why_not_to_fence(state, host, &due_guests(state, host, reaction, clock)) {
                Some(why) => Err(format!("a QEMU does not end; {why}")),
                None => Ok(!is_being_drained(host)),
            }
        }
        ReactionStage::Draining(_) if reaction.failure == PartialFailure::Storage => {
            if host.life.relocation.as_deref().is_none_or(|drain| drain.end != Some(RelocationEnd::Done)) {
                return Ok(false);
            }
            match bystander(state, host, reaction) {
                Some(id) => Err(format!("a fence of the host would end {}", state.guest_name(&id))),
                None => Ok(true),
            }
        }
        ReactionStage::Waiting
        | ReactionStage::Stopping(_)
        | ReactionStage::Draining(_)
        | ReactionStage::Fencing(_)
        | ReactionStage::GivenUp(_) => Ok(false),
    }
}

pub(crate) fn is_escalation_due(state: &State, host: &Host, reaction: &Reaction, clock: ClusterTime) -> bool {
    escalation(state, host, reaction, clock) == Ok(true)
}

/// Returns the time until a reaction acts, which is zero while it does, or why it will not as things stand.
pub(crate) fn time_until_reaction(
    state: &State,
    host: &Host,
    reaction: &Reaction,
    clock: ClusterTime,
    has_place: &dyn Fn(InstanceId) -> bool,
) -> Result<Millis, String> {
    if let ReactionStage::GivenUp(why) = &reaction.stage {
        return Err(why.clone());
    }
    if let Some(why) = brake(state, host, reaction.failure) {
        return Err(why);
    }
    if reaction.is_acting() {
        return escalation(state, host, reaction, clock).map(|_| Millis::ZERO);
    }
    let Some(left) = reaction.waits.values().map(|wait| time_left(state, host, reaction, wait, clock)).min() else {
        return time_without_a_wait(state, host, reaction, clock);
    };
    if left == Millis::ZERO {
        guests_to_recover(state, host, reaction, clock, has_place)?;
    } else if reaction.failure == PartialFailure::Storage {
        // The operator should not learn only after the wait that nothing can be done.
        let waiting = BTreeSet::from_iter(reaction.waits.keys().copied());
        if waiting.iter().filter_map(|id| state.instance(id)).all(|guest| needs_fence(guest, host))
            && let Some(why) = why_not_to_fence(state, host, &waiting)
        {
            return Err(why);
        }
    }
    Ok(left)
}

/// Returns why it would change nothing to end a reaction's wait.
pub(super) fn why_not_to_hurry(state: &State, host: &Host, hurried: &Reaction) -> Option<String> {
    if let Some(why) = brake(state, host, hurried.failure) {
        return Some(why);
    }
    if !record::waits(state, host, hurried, state.clock()).is_empty() {
        return None;
    }
    time_without_a_wait(state, host, hurried, state.clock()).err()
}

/// Explains a reaction in which no guest's wait is running.
fn time_without_a_wait(state: &State, host: &Host, reaction: &Reaction, clock: ClusterTime) -> Result<Millis, String> {
    let Some(segment) = state.segment_of(&host.id) else { return Err("the host is in no segment".into()) };
    let whole_wait = segment.policy.reactions.wait;
    let affected = evidence::affected_guests(state, host, reaction.failure);
    let active = affected.iter().find(|id| evidence::disk_use(state, reaction, **id) == DiskUse::Active);
    let life = match reaction.failure {
        PartialFailure::Frozen => evidence::sign_of_life(state, host, reaction),
        PartialFailure::Storage => active.map(|id| format!("{} still uses its disks", state.guest_name(id))),
        PartialFailure::Uplink => None,
    };
    if let Some(life) = life {
        let may_be_stale = active.is_some() && clock.since(reaction.noticed) < EVIDENCE_TIME;
        return if may_be_stale { Ok(whole_wait) } else { Err(life) };
    }
    let Some(guest) = affected.iter().find_map(|id| state.instance(id)) else { return Ok(whole_wait) };
    if !reaction.is_hurried && evidence::is_resting(state, guest, reaction.failure, clock) {
        return Err(format!("{} was moved for such a failure within the last hour", guest.name));
    }
    match pinned(guest, &segment.placement) {
        Some(obstacle) if reaction.failure != PartialFailure::Uplink => {
            Err(format!("{} cannot leave the host: {obstacle}", guest.name))
        }
        Some(_) | None => Err(format!("no other host says that it could run {}", guest.name)),
    }
}
