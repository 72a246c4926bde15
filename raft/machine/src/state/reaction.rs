//! Reactions to partial failures: a host answers, and yet its guests do not work (rules 70 to 72 in
//! deploy/docs/safety.md).
//!
//! A reaction waits, and then gives a reason to a drain, to evictions or to a fence. The leader proposes each step, and
//! `policy/reaction.rs` chooses it.
//!
//! | stage | step | next stage |
//! | --- | --- | --- |
//! | none | `Update`: the host has a failure that its segment recovers from | `Waiting` |
//! | `Waiting` | `Begin`, for a lost uplink | `Draining`: the guests that are cut off migrate |
//! | `Waiting` | `Begin`, for lost storage that only QEMU talks to | `Stopping`: the stalled guests are evicted |
//! | `Waiting` | `Begin`, for other lost storage | `Draining`: the working guests migrate |
//! | `Waiting` | `Begin`, for a frozen host | `Fencing`: the kernel's answers no longer count in votes |
//! | `Stopping` | `Escalate`: a QEMU does not end | `Draining` |
//! | `Draining` | `Escalate`: only stalled guests are left | `Fencing`: the host is lost |
//! | `Draining` | `Update`: the first drain for a lost uplink has failed | `Waiting`, for the other targets |
//! | `Draining`, `Fencing` | `Update`: any other drain has failed, or an operator has cancelled | `GivenUp` |
//! | any but `GivenUp` | `Update`: a brake holds, a condition has ended, or the work is done | `Waiting` |
//! | any | `Update`: the failure is over, or the host is fenced | none |
//!
//! Invariant (S10): nothing is stopped before a target has said yes for the whole wait, while a brake holds, or while a
//! guest that would end is seen to use its disks.

mod evidence;
mod readiness;
mod record;

use std::collections::BTreeSet;

pub(crate) use self::evidence::{
    affected_guests, has_unseen_disks, is_resting, needs_fence, says_yes, writes_through_kernel,
};
pub(crate) use self::readiness::{STOP_TIME_PER_GUEST, guests_to_recover, is_escalation_due, time_until_reaction};
pub(crate) use self::record::updated;
use super::placement::relocation;
use super::{Host, HostState, State, guest, lifecycle, vote};
use crate::event::Event;
use crate::id::{HostId, InstanceId};
use crate::lifecycle::HostEvent;
use crate::placement::RelocationKind;
use crate::reaction::{
    PartialFailure, PastReaction, Reaction, ReactionEvent, ReactionOrders, ReactionStage, ReactionStep,
};
use crate::reply::Rejected;
use crate::time::{ClusterTime, Millis};
use crate::token::LogIndex;

/// A guest that one reaction has moved is not moved by another for this long.
const REST: Millis = Millis(3_600_000);

impl Host {
    /// Returns the reaction to its present partial failure.
    pub fn reaction(&self) -> Option<&Reaction> {
        self.life.reaction.as_deref()
    }

    /// Returns the entry since which a reaction to this failure wants the host fenced.
    pub fn to_be_fenced_for(&self, failure: PartialFailure) -> Option<LogIndex> {
        let reaction = self.reaction()?;
        let ReactionStage::Fencing(at) = reaction.stage else { return None };
        if reaction.failure == failure { Some(at) } else { None }
    }

    /// Returns whether a reaction is stopping its stalled guests, and their QEMUs are not overdue yet.
    pub(crate) fn is_stopping_stalled_guests(&self, clock: ClusterTime) -> bool {
        let Some(reaction) = self.reaction() else { return false };
        matches!(reaction.stage, ReactionStage::Stopping(since) if clock.since(since) < readiness::stop_time(reaction))
    }

    /// Returns whether its last reaction chose a guest.
    pub(crate) fn has_reacted_for(&self, guest: InstanceId) -> bool {
        self.life.past_reaction.as_ref().is_some_and(|past| past.guests.contains(&guest))
    }

    /// Returns its reaction, if the drain that began at this entry belongs to that.
    pub(crate) fn reaction_behind_drain(&self, began: LogIndex) -> Option<&Reaction> {
        self.reaction().filter(|reaction| reaction.stage == ReactionStage::Draining(began))
    }
}

impl Reaction {
    /// Returns whether its drain takes a guest away. Stalled guests stay, and are recovered after the fence.
    pub(crate) fn drains(&self, guest: InstanceId) -> bool {
        match self.failure {
            PartialFailure::Uplink => self.chosen.contains(&guest),
            PartialFailure::Storage | PartialFailure::Frozen => !self.chosen.contains(&guest),
        }
    }
}

impl State {
    /// Returns an agent's part in the reactions that are under way.
    pub(crate) fn reaction_orders(&self, host: &Host) -> ReactionOrders {
        let mut orders = ReactionOrders::default();
        if let Some(own) = host.reaction()
            && own.failure == PartialFailure::Storage
        {
            orders.stalled_guests.clone_from(&own.chosen);
            orders.watched_guests.extend(affected_guests(self, host, own.failure));
        }
        for watched in self.hosts_witnessed_by(&host.id) {
            orders.watched_guests.extend(evidence::guests_with_process(watched));
            orders.watched_addresses.extend(watched.all_ceph_addresses().cloned());
        }
        orders
    }
}

/// Applies one step of a host's reaction.
pub(super) fn step(
    state: &mut State,
    at: LogIndex,
    name: &HostId,
    step: &ReactionStep,
) -> Result<Vec<Event>, Rejected> {
    if *step == ReactionStep::Hurry {
        return hurry(state, name);
    }
    // Other entries may have come since the leader's decision, so each step begins with the present evidence.
    let mut events = update(state, at, name);
    match step {
        ReactionStep::Begin(guests) => events.extend(begin(state, at, name, guests)),
        ReactionStep::Escalate => events.extend(escalate(state, at, name)),
        ReactionStep::Update | ReactionStep::Hurry => {}
    }
    Ok(events)
}

/// Returns whether a drain belongs to a reaction that the next `Update` would stop.
pub(super) fn is_drain_outdated(state: &State, host: &Host, began: LogIndex) -> bool {
    if host.reaction_behind_drain(began).is_none() {
        return false;
    }
    updated(state, host, state.clock()).is_none_or(|next| next.stage != ReactionStage::Draining(began))
}

fn event(name: &HostId, failure: PartialFailure, what: ReactionEvent) -> Event {
    Event::HostChanged { host: name.clone(), what: HostEvent::Reaction { failure, what } }
}

fn store(state: &mut State, name: &HostId, reaction: Option<Reaction>) {
    if let Some(host) = state.hosts.get_mut(name) {
        *host.life.reaction = reaction.map(Box::new);
    }
}

/// Stores the record that the evidence calls for, and calls off what the old one had begun.
fn update(state: &mut State, at: LogIndex, name: &HostId) -> Vec<Event> {
    let Some(host) = state.host(name) else { return Vec::new() };
    let after = updated(state, host, state.clock());
    if host.reaction() == after.as_ref() {
        return Vec::new();
    }
    let mut events = Vec::from_iter(event_of_update(host, after.as_ref()));
    let was_lost_by_reaction = host.to_be_fenced_for(PartialFailure::Storage).is_some();
    let ends_drain = host.open_relocation().is_some_and(|open| is_drain_outdated(state, host, open.began));
    store(state, name, after);
    if ends_drain {
        events.extend(relocation::cancel(state, name).unwrap_or_default());
    }
    if was_lost_by_reaction {
        // If the reaction no longer wants the fence, the votes alone say whether the host is lost.
        events.extend(vote::recount(state, at, name));
    }
    events
}

fn event_of_update(host: &Host, after: Option<&Reaction>) -> Option<Event> {
    let (failure, what) = match (host.reaction(), after) {
        (Some(old), Some(new)) if old.failure == new.failure => {
            if !matches!(new.stage, ReactionStage::GivenUp(_)) {
                return None;
            }
            (new.failure, ReactionEvent::GaveUp)
        }
        (_, Some(new)) => (new.failure, ReactionEvent::Noticed),
        // The proof of its fence has an event of its own.
        (Some(old), None) if !matches!(host.state, HostState::Fenced { .. }) => (old.failure, ReactionEvent::Ended),
        (_, None) => return None,
    };
    Some(event(&host.id, failure, what))
}

/// Begins to recover those of the proposed guests that are still due.
fn begin(state: &mut State, at: LogIndex, name: &HostId, proposed: &BTreeSet<InstanceId>) -> Vec<Event> {
    let clock = state.clock();
    let Some(host) = state.host(name) else { return Vec::new() };
    let Some(mut reaction) = host.reaction().cloned() else { return Vec::new() };
    let Ok(chosen) = guests_to_recover(state, host, &reaction, clock, &|guest| proposed.contains(&guest)) else {
        return Vec::new();
    };
    let failure = reaction.failure;
    let has_to_fence = chosen.iter().filter_map(|id| state.instance(id)).any(|guest| needs_fence(guest, host));
    reaction.chosen = chosen;
    remember(state, name, &reaction.chosen);

    let mut events = Vec::new();
    match failure {
        PartialFailure::Frozen => {
            reaction.stage = ReactionStage::Fencing(at);
            events.push(event(name, failure, ReactionEvent::Fences));
        }
        PartialFailure::Storage if !has_to_fence => {
            reaction.stage = ReactionStage::Stopping(clock);
            events.push(event(name, failure, ReactionEvent::Began));
            for id in &reaction.chosen {
                events.extend(guest::evict_stalled(state, at, *id));
            }
        }
        PartialFailure::Storage | PartialFailure::Uplink => {
            events.push(event(name, failure, ReactionEvent::Began));
            events.extend(drain(state, at, name, &mut reaction));
        }
    }
    store(state, name, Some(reaction));
    events
}

/// Records that a reaction acts, for the storm limit and for the rest that its guests get.
fn remember(state: &mut State, name: &HostId, guests: &BTreeSet<InstanceId>) {
    let clock = state.clock();
    let Some(host) = state.hosts.get_mut(name) else { return };
    let mut past = PastReaction { at: clock, guests: guests.clone() };
    if let Some(earlier) = host.life.past_reaction.take()
        && clock.since(earlier.at) < REST
    {
        past.guests.extend(earlier.guests);
    }
    *host.life.past_reaction = Some(Box::new(past));
}

/// Begins the reaction's drain.
fn drain(state: &mut State, at: LogIndex, name: &HostId, reaction: &mut Reaction) -> Vec<Event> {
    let Some(segment) = state.segment_of(name) else { return Vec::new() };
    let options = segment.policy.planning.restore_options();
    let mut to = BTreeSet::new();
    if reaction.failure == PartialFailure::Uplink {
        for wait in reaction.chosen.iter().filter_map(|id| reaction.waits.get(id)) {
            to.extend(wait.targets.iter().cloned());
        }
    }
    let kind = RelocationKind::Drain { to, reason: format!("it {}", reaction.failure.predicate()) };
    match relocation::begin(state, at, name, &kind, &options) {
        Ok(events) => {
            reaction.stage = ReactionStage::Draining(at);
            events
        }
        Err(why) => {
            reaction.stage = ReactionStage::GivenUp(why.to_string());
            vec![event(name, reaction.failure, ReactionEvent::GaveUp)]
        }
    }
}

/// Goes from evictions that do not end to a drain, or from a complete drain to the fence.
fn escalate(state: &mut State, at: LogIndex, name: &HostId) -> Vec<Event> {
    let Some(host) = state.host(name) else { return Vec::new() };
    let Some(mut reaction) = host.reaction().cloned() else { return Vec::new() };
    let Some(boot) = host.up_boot() else { return Vec::new() };
    if !is_escalation_due(state, host, &reaction, state.clock()) {
        return Vec::new();
    }
    let mut events = Vec::new();
    if matches!(reaction.stage, ReactionStage::Stopping(_)) {
        reaction.chosen = readiness::due_guests(state, host, &reaction, state.clock());
        remember(state, name, &reaction.chosen);
        events.extend(drain(state, at, name, &mut reaction));
    } else {
        reaction.stage = ReactionStage::Fencing(at);
        if let Some(host) = state.hosts.get_mut(name) {
            host.state = HostState::Lost { boot, at };
        }
        events.push(event(name, reaction.failure, ReactionEvent::Fences));
        events.extend(lifecycle::count_loss(state, name));
    }
    store(state, name, Some(reaction));
    events
}

/// Ends the wait at an operator's request. All other conditions still apply.
fn hurry(state: &mut State, name: &HostId) -> Result<Vec<Event>, Rejected> {
    let host = state.host(name).ok_or_else(|| Rejected::UnknownHost(name.clone()))?;
    let Some(mut reaction) = host.reaction().cloned() else {
        return Err(Rejected::Conflict(format!(
            "host {name} has no failure now, or none that is in its segment's --recover-from"
        )));
    };
    reaction.is_hurried = true;
    if let Some(why) = readiness::why_not_to_hurry(state, host, &reaction) {
        return Err(Rejected::Conflict(format!("nothing is recovered from host {name}, because {why}")));
    }
    if matches!(reaction.stage, ReactionStage::GivenUp(_)) {
        reaction.stage = ReactionStage::Waiting;
    }
    let hurried = event(name, reaction.failure, ReactionEvent::Hurried);
    store(state, name, Some(reaction));
    // This command is later than any that cancelled the host's fence.
    if let Some(host) = state.hosts.get_mut(name) {
        host.life.cancelled = false;
    }
    Ok(vec![hurried])
}
