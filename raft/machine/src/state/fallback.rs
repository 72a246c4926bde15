//! Fallbacks in the state: when they begin, and what they have in common. The submodules have each of them.

pub(crate) mod blocklist;
mod coverage;
pub(crate) mod lease;
pub(crate) mod watchdog_drill;

use super::apply::Effect;
use super::{AgentFacts, Fence, Host, HostState, Stage, State};
use crate::policy::access;
use crate::{
    Actor, BlocklistStage, ClusterTime, Command, Event, FallbackEvent, FallbackStep, Fallbacks, FencingOptions,
    HostEvent, HostId, LogIndex, Rejected, Reply,
};

impl Host {
    /// Returns the state of its fallbacks, if it has any.
    pub fn fallbacks(&self) -> Option<&Fallbacks> {
        self.life.fallbacks.as_deref()
    }

    /// Returns whether it is fenced by Ceph's blocklist alone, so that it may be running.
    pub fn is_only_blocklisted(&self) -> bool {
        self.blocklisting().is_some_and(crate::Blocklisting::is_only_proof)
    }

    fn fallback_event(&self, what: FallbackEvent) -> Event {
        self.event(HostEvent::Fallback(what))
    }
}

impl State {
    /// Returns what a host's segment has opted in to; `None` if that is nothing.
    pub fn fencing_options(&self, host: &Host) -> Option<&FencingOptions> {
        let options = &self.segment(host.segment()?)?.policy.fencing;
        (!options.is_unset()).then_some(&options.0)
    }

    /// Returns whether a fallback could prove the boot that a host is in.
    pub(crate) fn has_fallback(&self, host: &Host) -> bool {
        self.blockable_addresses(host).is_ok() || lease::is_usable(host)
    }

    /// Returns whether a fallback may still prove a host, so that no person is called yet.
    pub(super) fn awaits_fallback(&self, host: &Host, clock: ClusterTime) -> bool {
        blocklist::is_pending(self, host) || lease::is_pending(host, clock)
    }
}

/// Changes a host's fallbacks, and keeps no record of a host that has none.
fn update(state: &mut State, name: &HostId, change: impl FnOnce(&mut Fallbacks)) {
    let Some(host) = state.hosts.get_mut(name) else { return };
    let mut fallbacks = host.life.fallbacks.take().unwrap_or_default();
    change(&mut fallbacks);
    *host.life.fallbacks = (*fallbacks != Fallbacks::default()).then_some(fallbacks);
}

fn event(state: &State, name: &HostId, what: FallbackEvent) -> Vec<Event> {
    Vec::from_iter(state.host(name).map(|host| host.fallback_event(what)))
}

/// Returns a host's fence, unless that is proven or its agent reports another boot.
fn open_fence<'a>(state: &'a State, host: &Host) -> Option<&'a Fence> {
    let HostState::Fencing { token } = host.state else { return None };
    state.fence(&token).filter(|fence| fence.boot == host.agent.as_ref().map(|agent| agent.boot))
}

/// Returns whether the fallbacks of a host may act: every level has failed, and nothing holds its fence back.
fn is_due(state: &State, host: &Host) -> bool {
    if host.is_only_blocklisted() {
        return state.is_armed_for(&host.id) && host.maintenance.is_none() && !host.life.cancelled;
    }
    open_fence(state, host).is_some_and(|fence| {
        let has_tried = host.levels().is_empty() || fence.stage == Stage::NeedsHuman || *fence.devices.is_exhausted;
        has_tried && access::to_host(state, host, state.clock()).is_ok() && access::of_fence(state, fence).is_ok()
    })
}

/// Returns whether a fence has neither a level nor a fallback left, and has not called a person yet.
fn needs_person(state: &State, host: &Host, clock: ClusterTime) -> bool {
    open_fence(state, host).is_some_and(|fence| {
        let has_no_level = host.levels().is_empty() || (*fence.devices.is_exhausted && fence.skips(fence.level));
        fence.stage == Stage::Working && has_no_level && !state.awaits_fallback(host, clock)
    })
}

/// Returns whether [`FallbackStep::Advance`] would change anything. `may_reset` says that a quorum would survive a drill.
pub(crate) fn can_advance(state: &State, host: &Host, clock: ClusterTime, may_reset: impl FnOnce() -> bool) -> bool {
    watchdog_drill::ending(state, host, clock).is_some()
        || blocklist::is_moot(state, host)
        || needs_person(state, host, clock)
        || lease::next(state, host)
            .is_some_and(|next| next != lease::Next::Revoke || host.watchdog_drill().is_none() || may_reset())
}

fn advance(state: &mut State, at: LogIndex, command: &Command, host: &Host) -> Vec<Event> {
    if let Some(ending) = watchdog_drill::ending(state, host, state.clock()) {
        return watchdog_drill::end(state, command.wall, host, ending);
    }
    if blocklist::is_moot(state, host) {
        update(state, &host.id, |fallbacks| fallbacks.blocklisting = None);
        return Vec::new();
    }
    if needs_person(state, host, state.clock())
        && let Some(fence) = host.fence().and_then(|token| state.fences.get_mut(&token))
    {
        fence.stage = Stage::NeedsHuman;
        return vec![Event::FenceNeedsHuman { host: host.id.clone(), token: fence.token }];
    }
    lease::next(state, host).map(|next| lease::take(state, at, host, next)).unwrap_or_default()
}

pub(super) fn step(state: &mut State, at: LogIndex, command: &Command, host: &Host, step: &FallbackStep) -> Effect {
    let events = match step {
        FallbackStep::Advance => advance(state, at, command, host),
        FallbackStep::Expire { epoch } => lease::expire(state, at, host, *epoch)?,
        FallbackStep::Refute { epoch } => lease::refute(state, host, *epoch)?,
        FallbackStep::Permit { as_of, goal, executor, life } => {
            let request = super::fence::Request { executor: *executor, level: 0, life: *life };
            return blocklist::grant(state, at, host, (*as_of, *goal), &request);
        }
        FallbackStep::Read { as_of, reading } => blocklist::read(state, at, host, *as_of, reading)?,
        FallbackStep::Drill if matches!(command.by, Actor::Operator(_)) => watchdog_drill::start(state, at, host)?,
        FallbackStep::Drill => return Err(Rejected::Invalid("only an operator can ask for this".into())),
    };
    Ok((Reply::Done, events))
}

/// Takes in what the report that a host has just stored means for fallbacks.
pub(super) fn reported(state: &mut State, name: &HostId, before: Option<&AgentFacts>) -> Vec<Event> {
    blocklist::remember_clients(state, name, before);
    let has_rebooted = state.host(name).is_some_and(|host| {
        host.blocklisting()
            .zip(host.agent.as_ref())
            .is_some_and(|(blocklisting, agent)| blocklisting.boot != agent.boot)
    });
    let mut events = if has_rebooted { boot_ended(state, name) } else { Vec::new() };
    events.extend(lease::reported(state, name));
    events
}

/// Records that the boot of a host which was only blocklisted is over. Its other guests may start elsewhere now.
pub(super) fn boot_ended(state: &mut State, name: &HostId) -> Vec<Event> {
    if !state.host(name).is_some_and(Host::is_only_blocklisted) {
        return Vec::new();
    }
    update(state, name, |fallbacks| {
        if let Some(blocklisting) = &mut fallbacks.blocklisting {
            blocklisting.stage = BlocklistStage::Obsolete;
            blocklisting.not_before = ClusterTime::default();
        }
    });
    if let Some(host) = state.hosts.get_mut(name) {
        host.life.power.take_if(|job| job.power == crate::Power::Off && !job.by_operator);
    }
    let mut events = event(state, name, FallbackEvent::BootEnded);
    events.extend(super::openstack::evacuation::retry_stranded(state));
    events
}
