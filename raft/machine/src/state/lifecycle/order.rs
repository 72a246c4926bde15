//! Operators' orders to fence and to cancel, and the withdrawal of fences.
//!
//! | host | `host fence` | `fence cancel` | withdrawal by the leader |
//! | --- | --- | --- | --- |
//! | `Up` | makes it `Lost` | is refused | |
//! | `Lost` | records the order | holds its fence back | drops an order that has lapsed |
//! | `Fencing` | restarts the fence | pauses the fence | deletes a paused fence; the host is `Lost` again |
//! | `Fenced` | starts another power-off | drops that power-off | drops an operator's power-off that has lapsed |
//!
//! An order lapses after [`ORDER_LIFE`]. [`State::fence_hold`] says whether a fence is paused.
//!
//! Invariant: a fence is withdrawn only when none of its power-offs can arrive any more (rules 18 and 42 in
//! deploy/docs/safety.md).

use super::power::{self, RequestedBy};
use super::{drill, store_with_event};
use crate::drill::DrillFailure;
use crate::event::Event;
use crate::id::BootId;
use crate::lifecycle::{FenceOrder, HostEvent, ORDER_LIFE, PowerJob};
use crate::outcome::Power;
use crate::reply::Rejected;
use crate::state::fence::access::{self, VoteCount};
use crate::state::{Fence, Host, HostState, State, fallback, vote};
use crate::time::ClusterTime;
use crate::token::LogIndex;
use crate::version::Version;

/// Makes a host lost by an operator's order. The leader then decides its fence like any other.
///
/// `seen_boot` is the boot that the operator saw. `force` allows the fence of a host that is sending heartbeats.
pub(super) fn fence(
    state: &mut State,
    at: LogIndex,
    mut host: Host,
    reason: &str,
    seen_boot: Option<BootId>,
    force: bool,
) -> Result<Vec<Event>, Rejected> {
    let name = host.id.clone();
    // Ceph's blocklist or a watchdog can fence a host that has no device, but only a device can power it off again.
    let has_fallback = state.has_fallback(&host) && !matches!(host.state, HostState::Fenced { .. });
    let levels = if has_fallback { host.levels().len() } else { power::level_count(&host)? };
    access::check_armed(state, &host).map_err(Rejected::Held)?;
    if let Some(boot) = seen_boot
        && host.reports_another_boot_than(boot)
    {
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
    // A repeated order finds the host lost by the first one, and must remember that no vote made it so.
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
            events.extend(power::start_job(state, at, &name, Power::Off, RequestedBy::Operator));
            return Ok(events);
        }
        HostState::Up { boot } => host.state = HostState::Lost { boot, at },
        HostState::Lost { .. } => {}
        HostState::Fencing { token } => {
            if let Some(fence) = state.fences.get_mut(&token) {
                // The fence begins again at its first level, and may now send a power-off even if the host read Off.
                fence.control.read_only = false;
                fence.levels_changed(levels);
            }
        }
    }
    host.life.order = Some(FenceOrder { at, given: state.clock(), force, was_up });
    host.life.cancelled = false;
    host.life.power = None;
    Ok(store_with_event(state, host, ordered))
}

/// Stops whatever is about to cut a host's power: a drill, the power-off of a fenced host, or a fence.
pub(super) fn cancel(state: &mut State, at: LogIndex, mut host: Host, reason: &str) -> Result<Vec<Event>, Rejected> {
    let name = host.id.clone();
    let cancelled = HostEvent::FenceCancelled { reason: reason.into() };
    if let Some(running) = host.life.drill {
        // The drill may have switched the host off. When its maintenance ends, a fence would switch it off again while
        // it boots.
        if state.version() >= Version::HOLDS_AFTER_DRILLS && state.lost_at(&host).is_some() {
            host.life.cancelled = true;
        }
        let mut events = vec![host.event(cancelled)];
        events.extend(drill::abort(state, at, host, running, DrillFailure::Cancelled));
        return Ok(events);
    }
    if host.watchdog_drill().is_some() {
        return Ok(fallback::watchdog_drill::fail(state, &name, "an operator cancelled it"));
    }
    if host.life.power.is_some_and(|job| job.power == Power::Off) {
        host.life.power = None;
        // Without this mark, a change of its devices would start the power-off of a surviving host again.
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
            // This only pauses the fence, because a power-off may be on its way. The leader withdraws it later.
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

/// Returns the event of the withdrawal that is due at `clock`, either of a paused fence or of an order that has lapsed.
pub(crate) fn withdrawal(state: &State, host: &Host, clock: ClusterTime) -> Option<HostEvent> {
    let ordered = match host.state {
        HostState::Fencing { token } => return fence_withdrawal(state, host, state.fence(&token)?, clock),
        HostState::Lost { .. } => host.life.order?.given,
        HostState::Fenced { .. } => host.life.power.filter(|job| job.by_operator && job.power == Power::Off)?.opened,
        HostState::New | HostState::Up { .. } => return None,
    };
    if clock.since(ordered) >= ORDER_LIFE { Some(HostEvent::OrderLapsed) } else { None }
}

/// Returns the event of a fence's withdrawal, if the fence is paused and can have no further effect.
fn fence_withdrawal(state: &State, host: &Host, fence: &Fence, clock: ClusterTime) -> Option<HostEvent> {
    let why = state.fence_hold(fence)?;
    let settings = state.settings();
    // Another boot that has reported is about to prove this fence.
    if fence.is_outlived(host, &settings) {
        return None;
    }
    // An entry in the blocklist would keep the host from its disks.
    if fallback::blocklist::may_be_listed(host) {
        return None;
    }
    // A late power-off would hit a host that is in use again.
    if !fence.quiet(clock, &settings) {
        return None;
    }
    Some(HostEvent::FenceWithdrawn { token: fence.token, why })
}

/// Carries out a withdrawal, if it is still due now that the leader's proposal is applied.
pub(super) fn withdraw(state: &mut State, at: LogIndex, mut host: Host) -> Vec<Event> {
    let Some(what) = withdrawal(state, &host, state.clock()) else { return Vec::new() };
    if let Some(job) = host.life.power
        && job.power == Power::Off
    {
        host.life.power = None;
        if state.may_have_survived(&host) {
            // The order had replaced the automatic power-off, which is still due.
            host.life.power = Some(PowerJob { by_operator: false, ..job });
        }
    }
    if let HostState::Fencing { token } = host.state {
        let Some(fence) = state.fence(&token) else { return Vec::new() };
        let Some(boot) = fence.boot else { return Vec::new() };
        host.state = HostState::Lost { boot, at: fence.lost_at };
        // A retained fence would mark its boot as over.
        state.fences.remove(&token);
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
