//! Operators' orders to fence and to cancel, and the withdrawal of fences.

use super::{drill, power, store_with_event};
use crate::policy::access::{self, VoteCount};
use crate::state::{Host, HostState, State, fallback, vote};
use crate::{
    BootId, ClusterTime, DrillFailure, Event, FenceOrder, HostEvent, LogIndex, ORDER_LIFE, Power, PowerJob, Rejected,
    Version,
};

/// Makes a host lost by an operator's order. The leader then decides its fence like any other.
pub(super) fn fence(
    state: &mut State,
    at: LogIndex,
    mut host: Host,
    reason: &str,
    boot: Option<BootId>,
    force: bool,
) -> Result<Vec<Event>, Rejected> {
    let name = host.id.clone();
    let has_fallback = state.has_fallback(&host) && !matches!(host.state, HostState::Fenced { .. });
    let levels = if has_fallback { host.levels().len() } else { power::level_count(&host)? };
    access::check_armed(state, &host).map_err(Rejected::Held)?;
    if host.agent.as_ref().zip(boot).is_some_and(|(agent, boot)| agent.boot != boot) {
        return Err(Rejected::Conflict(format!(
            "host {name} has rebooted meanwhile; look at 'quorumfence host show {name}' first"
        )));
    }
    if !force && VoteCount::of(state, &host, state.clock()).is_heard() {
        return Err(Rejected::Conflict(format!(
            "host {name} is sending heartbeats, and a fence cuts the power of its guests; move them with 'quorumfence host \
             drain {name}', or add --force"
        )));
    }
    let ordered = HostEvent::FenceOrdered { reason: reason.into(), force };
    let was_up = host.up_boot().is_some() || host.life.order.is_some_and(|order| order.was_up);
    match host.state {
        HostState::New => {
            return Err(Rejected::Conflict(format!(
                "host {name} was never admitted, so it cannot be fenced; use its BMC"
            )));
        }
        HostState::Fenced { .. } => {
            host.life.cancelled = false;
            let mut events = store_with_event(state, host, ordered);
            events.extend(power::open(state, at, &name, Power::Off, true));
            return Ok(events);
        }
        HostState::Up { boot } => host.state = HostState::Lost { boot, at },
        HostState::Lost { .. } => {}
        HostState::Fencing { token } => {
            if let Some(fence) = state.fences.get_mut(&token) {
                fence.control.read_only = false;
                fence.levels_changed(levels);
            }
        }
    }
    host.life.order = Some(FenceOrder { at, given: state.clock(), force, was_up });
    (host.life.cancelled, host.life.power) = (false, None);
    Ok(store_with_event(state, host, ordered))
}

pub(super) fn cancel(state: &mut State, at: LogIndex, mut host: Host, reason: &str) -> Result<Vec<Event>, Rejected> {
    let (name, cancelled) = (host.id.clone(), HostEvent::FenceCancelled { reason: reason.into() });
    if let Some(running) = host.life.drill {
        // The drill has switched it off. When its maintenance ends, a fence would switch it off again while it boots.
        host.life.cancelled |= state.version() >= Version::HOLDS_AFTER_DRILLS && state.lost_at(&host).is_some();
        return Ok(
            [vec![host.event(cancelled)], drill::abort(state, at, host, running, DrillFailure::Cancelled)].concat()
        );
    }
    if host.watchdog_drill().is_some() {
        return Ok(fallback::watchdog_drill::fail(state, &name, "an operator cancelled it"));
    }
    if host.life.power.take_if(|job| job.power == Power::Off).is_some() {
        host.life.cancelled = state.may_have_survived(&host);
        return Ok(store_with_event(state, host, cancelled));
    }
    match host.state {
        HostState::Lost { .. } | HostState::Fencing { .. } if host.life.cancelled => Ok(Vec::new()),
        HostState::Lost { .. } => {
            host.life.cancelled = true;
            Ok(end_order(state, at, host, cancelled))
        }
        HostState::Fencing { .. } => {
            host.life.cancelled = true;
            Ok(store_with_event(state, host, cancelled))
        }
        HostState::Fenced { .. } => Err(Rejected::Conflict(format!(
            "host {name} is fenced already; 'quorumfence host power on {name}' brings it back"
        ))),
        HostState::New | HostState::Up { .. } => Err(Rejected::Conflict(format!(
            "host {name} has no fence to cancel; to prevent one, put the host into maintenance"
        ))),
    }
}

/// Returns what a withdrawal at `clock` would end; `None` if nothing is due.
pub(crate) fn withdrawal(state: &State, host: &Host, clock: ClusterTime) -> Option<HostEvent> {
    let given = match host.state {
        HostState::Fencing { token } => {
            let fence = state.fence(&token)?;
            let why = state.fence_hold(fence)?;
            // Another boot that has reported is about to prove this fence.
            let is_over = fence.is_outlived(host, &state.settings());
            // An entry in the blocklist would keep the host from its disks.
            return (!is_over && !fallback::blocklist::may_be_listed(host) && fence.quiet(clock, &state.settings()))
                .then_some(HostEvent::FenceWithdrawn { token, why });
        }
        HostState::Lost { .. } => host.life.order?.given,
        HostState::Fenced { .. } => host.life.power.filter(|job| job.by_operator && job.power == Power::Off)?.opened,
        HostState::New | HostState::Up { .. } => return None,
    };
    (clock.since(given) >= ORDER_LIFE).then_some(HostEvent::OrderLapsed)
}

pub(super) fn withdraw(state: &mut State, at: LogIndex, mut host: Host) -> Vec<Event> {
    let Some(what) = withdrawal(state, &host, state.clock()) else { return Vec::new() };
    if let Some(job) = host.life.power.take_if(|job| job.power == Power::Off)
        && state.may_have_survived(&host)
    {
        // The order had replaced the automatic power-off, which is still due.
        host.life.power = Some(PowerJob { by_operator: false, ..job });
    }
    if let HostState::Fencing { token } = host.state {
        let Some((boot, lost_at)) = state.fence(&token).and_then(|fence| Some((fence.boot?, fence.lost_at))) else {
            return Vec::new();
        };
        // A retained fence would mark its boot as over.
        state.fences.remove(&token);
        host.state = HostState::Lost { boot, at: lost_at };
    }
    end_order(state, at, host, what)
}

/// Drops a host's order, and lets the votes alone say whether it is lost.
fn end_order(state: &mut State, at: LogIndex, mut host: Host, what: HostEvent) -> Vec<Event> {
    let name = host.id.clone();
    let was_up = host.life.order.take().is_some_and(|order| order.was_up);
    // A cancelled host stays lost until it is voted alive, or its silence would fence it a moment later.
    let is_up = was_up && !host.life.cancelled;
    let mut events = store_with_event(state, host, what);
    if is_up {
        events.extend(vote::regain(state, at, &name));
    }
    events.extend(vote::recount(state, at, &name));
    events
}
