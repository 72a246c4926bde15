//! Recovery drills in the state: a host in maintenance is really fenced, and its one test guest is really recovered.
//!
//! | phase | waits until | next | after a failure or a timeout |
//! | --- | --- | --- | --- |
//! | `Fencing` | the host is proven off | `Recovering` | `Ended`, and the fence is cancelled |
//! | `Recovering` | the guest runs on another host | `Writing` | `Returning` |
//! | `Writing` | that host sees the guest write to a disk | `Returning` | `Returning` |
//! | `Returning` | the drilled host is admitted again | `Ended`, or `Touring` if that was asked for | `Ended` |
//! | `Touring` | the guest has been tried on [every other target](tour) | `Ended` | the next target |
//!
//! The fence is an operator's order and the recovery is the usual one. The drill only watches and times them.
//!
//! Invariant: a drill that has seen its host proven off ends through `Returning`, which powers the host on.

mod tour;

use std::collections::BTreeSet;

use super::order;
use super::power::{self, RequestedBy};
use crate::added::Added;
use crate::command::Change;
use crate::drill::{RecoveryDrill, RecoveryDrillPhase as Phase, Tour};
use crate::event::Event;
use crate::id::{HostId, InstanceId};
use crate::lifecycle::{HostEvent, HostStep};
use crate::reply::Rejected;
use crate::state::fence::access::VoteCount;
use crate::state::{EvacuationStage, Fence, Host, HostState, RecoveryStage, Stage, State, recovery};
use crate::time::{ClusterTime, Millis, WallMillis, span};
use crate::token::LogIndex;
use crate::version::Version;

/// Time for each phase. The host's return has its segment's stop grace besides.
const PHASE_TIMEOUT: Millis = Millis(600_000);

/// The progress of what a phase waits for.
enum Progress {
    /// It has not happened yet.
    Pending,
    /// The host is proven off.
    HostFenced,
    /// The guest runs on this other host.
    GuestStarted(HostId),
    /// The guest has written to a disk.
    GuestWrote,
    /// The host is admitted again.
    HostBack,
    /// It will not happen, for this reason.
    Failed(String),
}

impl Host {
    /// Returns its recovery drill, if one is under way.
    pub fn open_recovery_drill(&self) -> Option<&RecoveryDrill> {
        self.life.recovery_drill.as_deref().filter(|drill| drill.is_open())
    }
}

impl State {
    /// Returns the test guests whose first write a host's agent is to report.
    pub(crate) fn drilled_guests(&self, host: &HostId) -> BTreeSet<InstanceId> {
        let drills = self.hosts_in_recovery_drill().filter_map(Host::open_recovery_drill);
        let here = drills.filter(|drill| awaited_writer(drill) == Some(host));
        here.map(|drill| drill.guest).collect()
    }
}

/// Returns the host on which a drill waits for its guest's first write.
fn awaited_writer(drill: &RecoveryDrill) -> Option<&HostId> {
    match drill.phase {
        Phase::Writing => drill.target.as_ref(),
        Phase::Touring => drill.tour.as_ref()?.remaining.first(),
        Phase::Fencing | Phase::Recovering | Phase::Returning | Phase::Ended => None,
    }
}

/// Refuses a change that would pull a host away from under its drill.
pub(in crate::state) fn check_undisturbed(state: &State, change: &Change) -> Result<(), Rejected> {
    let (Change::HostRelease { host }
    | Change::HostMaintenance { host, reason: None }
    | Change::Host {
        host,
        step: HostStep::Remove | HostStep::Drill { .. } | HostStep::RecoveryDrill { .. } | HostStep::RecoveryTour { .. },
    }) = change
    else {
        return Ok(());
    };
    if state.host(host).and_then(Host::open_recovery_drill).is_none() {
        return Ok(());
    }
    Err(Rejected::Conflict(format!(
        "host {host} is in a recovery drill; wait until that has ended, or stop it with 'quorumfence fence cancel {host}'"
    )))
}

/// Starts a drill with a test guest, and orders the host's fence.
pub(super) fn start(
    state: &mut State,
    at: LogIndex,
    date: WallMillis,
    mut host: Host,
    guest: InstanceId,
    tour: Option<Tour>,
) -> Result<Vec<Event>, Rejected> {
    if tour.is_some() && state.platform(&host.id).is_nova() {
        return Err(Rejected::Conflict("Nova chooses the target itself; leave out --every-target".into()));
    }
    let name = state.guest_name(&guest);
    check_start(state, &host, guest, &name)
        .map_err(|why| Rejected::Conflict(format!("host {} cannot be drilled: {why}", host.id)))?;
    let drill = RecoveryDrill {
        guest,
        name,
        date,
        began: state.clock(),
        phase: Phase::Fencing,
        since: state.clock(),
        target: None,
        fenced_after: None,
        started_after: None,
        wrote_after: None,
        back_after: None,
        failure: None,
        tour: Added(tour),
    };
    let mut events = vec![host.event(HostEvent::RecoveryDrill(drill.clone().into()))];
    *host.life.recovery_drill = Some(drill.into());
    let boot = host.up_boot();
    // The host is sending heartbeats, so the order needs force. It stores the host, and the drill with it.
    let force = true;
    events.extend(order::fence(state, at, host, "recovery drill", boot, force)?);
    Ok(events)
}

/// Refuses a drill unless the host is healthy, is in maintenance, and runs nothing but the protected test guest.
fn check_start(state: &State, host: &Host, guest: InstanceId, name: &str) -> Result<(), String> {
    let id = &host.id;
    if host.maintenance.is_none() {
        return Err(format!("it is not in maintenance; run 'quorumfence host drain {id}' first"));
    }
    let is_idle = host.life.power.is_none() && host.life.drill.is_none() && host.up_boot().is_some();
    let is_heard = VoteCount::of(state, host, state.clock()).is_heard();
    let agent = match &host.agent {
        Some(agent) if is_idle && is_heard && agent.is_current() => agent,
        Some(_) | None => return Err("it must be up and sending heartbeats, and in no other drill".into()),
    };
    let mut present: BTreeSet<InstanceId> = agent.running.union(&agent.moving).copied().collect();
    if state.platform(id).is_nova() {
        let servers = agent.details.as_ref().and_then(|details| details.servers.as_ref());
        let servers = servers.ok_or("its agent does not list Nova's servers; upgrade it")?;
        present.extend(servers.running.union(&servers.moving));
    }
    if !present.remove(&guest) {
        return Err(format!(
            "{name} does not run there; start it there, or migrate it there with the hypervisor's tools"
        ));
    }
    if let Some(other) = present.first() {
        return Err(format!(
            "it also runs {} other guest(s), such as {}; move or stop them, also unprotected ones",
            present.len(),
            state.guest_name(other)
        ));
    }
    if let Some(unprotected) = state.instance(&guest).filter(|guest| !guest.ha_enabled) {
        let argument = state.guest_in_commands(unprotected);
        return Err(format!("{name} is not protected; run 'quorumfence instance set {argument} --protection on'"));
    }
    Ok(())
}

/// Returns a host's drill in its next phase, if this one is over.
pub(crate) fn next(state: &State, host: &Host, clock: ClusterTime) -> Option<RecoveryDrill> {
    let drill = host.open_recovery_drill()?;
    if drill.phase == Phase::Touring {
        return tour::next(state, drill, clock);
    }
    let elapsed = Some(clock.since(drill.began));
    let next = RecoveryDrill { since: clock, ..drill.clone() };
    match progress(state, host, drill) {
        Progress::HostFenced => Some(RecoveryDrill { phase: Phase::Recovering, fenced_after: elapsed, ..next }),
        Progress::GuestStarted(target) => {
            Some(RecoveryDrill { phase: Phase::Writing, target: Some(target), started_after: elapsed, ..next })
        }
        Progress::GuestWrote => Some(RecoveryDrill { phase: Phase::Returning, wrote_after: elapsed, ..next }),
        Progress::HostBack => Some(tour::begin_or_end(state, host, RecoveryDrill { back_after: elapsed, ..next })),
        Progress::Failed(why) => Some(failed(next, why)),
        Progress::Pending => {
            let grace = if drill.phase == Phase::Returning { state.stop_grace(host) } else { Millis::ZERO };
            let timeout = PHASE_TIMEOUT + grace;
            if clock.since(drill.since) < timeout {
                return None;
            }
            Some(failed(next, format!("{} within {}", describe_timeout(drill), span(timeout))))
        }
    }
}

fn progress(state: &State, host: &Host, drill: &RecoveryDrill) -> Progress {
    let fence = host.fence().and_then(|token| state.fence(&token));
    match drill.phase {
        Phase::Fencing => fence_progress(host, fence),
        Phase::Recovering => recovery_progress(state, host, fence, drill.guest),
        Phase::Writing if has_written(state, drill) => Progress::GuestWrote,
        Phase::Returning if host.up_boot().is_some() => Progress::HostBack,
        Phase::Writing | Phase::Returning | Phase::Touring | Phase::Ended => Progress::Pending,
    }
}

/// Says what has not happened in a phase that timed out.
fn describe_timeout(drill: &RecoveryDrill) -> String {
    match drill.phase {
        Phase::Fencing => "the host was not proven off".into(),
        Phase::Recovering => format!("{} was not started", drill.name),
        Phase::Writing => format!("{} was started, but was not seen to write to a disk", drill.name),
        Phase::Returning | Phase::Touring | Phase::Ended => "the host may be off: it was not admitted again".into(),
    }
}

/// Returns the drill after a failure, of which it keeps the first. A host that was proven off is still powered on.
fn failed(mut drill: RecoveryDrill, why: String) -> RecoveryDrill {
    drill.phase = match drill.phase {
        Phase::Recovering | Phase::Writing => Phase::Returning,
        Phase::Fencing | Phase::Returning | Phase::Touring | Phase::Ended => Phase::Ended,
    };
    drill.failure.get_or_insert(why);
    drill
}

fn fence_progress(host: &Host, fence: Option<&Fence>) -> Progress {
    match fence.map(|fence| &fence.stage) {
        Some(Stage::Proven { .. }) => Progress::HostFenced,
        Some(Stage::NeedsHuman) => Progress::Failed("no fencing level proved the host off".into()),
        // The order has lapsed, or its fence was withdrawn.
        None if host.life.order.is_none() => Progress::Failed("its fence was held back".into()),
        Some(Stage::Working) | None => Progress::Pending,
    }
}

fn recovery_progress(state: &State, host: &Host, fence: Option<&Fence>, id: InstanceId) -> Progress {
    // A recovery has no totals until it has ended.
    if let Some(fence) = fence
        && recovery::totals(state, fence).is_none()
    {
        return Progress::Pending;
    }
    let Some(guest) = state.instance(&id) else { return evacuation_progress(state, host, fence, id) };
    match guest.recovery.as_ref().map(|recovery| &recovery.stage) {
        Some(RecoveryStage::Parked(why)) => Progress::Failed(format!("{} was parked: {why}", guest.name)),
        Some(RecoveryStage::Waiting | RecoveryStage::Assigned(_) | RecoveryStage::Refused { .. }) => Progress::Pending,
        None if guest.owner == host.id => Progress::Failed(format!("{} was not started on another host", guest.name)),
        None => Progress::GuestStarted(guest.owner.clone()),
    }
}

/// Follows a guest that Nova manages. It has no record of its own, so the agents' lists say where it runs.
fn evacuation_progress(state: &State, host: &Host, fence: Option<&Fence>, guest: InstanceId) -> Progress {
    let Some(fence) = fence else { return Progress::Pending };
    if let Some(evacuee) = state.evacuee(&fence.token, &guest)
        && let EvacuationStage::Stays(why) = &evacuee.stage
    {
        return Progress::Failed(format!("Nova did not move {guest}: {why}"));
    }
    match state.hosts_running(guest).find(|other| **other != host.id) {
        Some(target) => Progress::GuestStarted(target.clone()),
        None => Progress::Pending,
    }
}

/// Returns whether the agent of the guest's new host has seen it write to a disk.
fn has_written(state: &State, drill: &RecoveryDrill) -> bool {
    let Some(target) = awaited_writer(drill).and_then(|name| state.host(name)) else { return false };
    let Some(agent) = &target.agent else { return false };
    agent.details.as_ref().is_some_and(|details| details.writing.contains(&drill.guest))
}

/// Ends the phase of a host's drill, if that is due.
pub(super) fn advance(state: &mut State, at: LogIndex, host: Host) -> Vec<Event> {
    let Some(mut drill) = next(state, &host, state.clock()) else { return Vec::new() };
    let requests = tour::request_step(state, at, &mut drill);
    let name = host.id.clone();
    let has_failed_to_fence = drill.phase == Phase::Ended && drill.fenced_after.is_none();
    let mut events = enter(state, at, host, drill);
    events.extend(requests);
    // The fence would go on trying, and power the healthy host off when nobody watches any more.
    if has_failed_to_fence
        && state.version() >= Version::CANCELS_FAILED_DRILLS
        && let Some(host) = state.host(&name).cloned()
        && host.life.order.is_some()
    {
        // That is refused only if no fence is left to cancel.
        events.extend(order::cancel(state, at, host, "its recovery drill has failed").unwrap_or_default());
    }
    events
}

/// Applies `fence cancel`: fails the host's recovery drill, and cancels the drill's fence unless that is proven.
/// A host without such a drill is left to [`order::cancel`].
pub(super) fn cancel(state: &mut State, at: LogIndex, host: Host, reason: &str) -> Result<Vec<Event>, Rejected> {
    let Some(mut drill) = host.open_recovery_drill().cloned() else { return order::cancel(state, at, host, reason) };
    let name = host.id.clone();
    let mut events = Vec::new();
    match host.state {
        HostState::Lost { .. } | HostState::Fencing { .. } => events = order::cancel(state, at, host, reason)?,
        // The drill has not seen the proof yet. It must fail from a later phase, or the host would stay off.
        HostState::Fenced { .. } if drill.phase == Phase::Fencing => drill.phase = Phase::Recovering,
        HostState::Fenced { .. } | HostState::New | HostState::Up { .. } => {}
    }
    // Cancelling the fence may have changed the stored host.
    let host = state.host(&name).cloned().ok_or(Rejected::UnknownHost(name))?;
    let drill = failed(RecoveryDrill { since: state.clock(), ..drill }, "an operator cancelled it".into());
    events.extend(enter(state, at, host, drill));
    Ok(events)
}

/// Stores a drill in its new phase, and powers the host on if that phase is `Returning`.
fn enter(state: &mut State, at: LogIndex, mut host: Host, drill: RecoveryDrill) -> Vec<Event> {
    let mut events = vec![host.event(HostEvent::RecoveryDrill(drill.clone().into()))];
    let powers_on = drill.phase == Phase::Returning && host.up_boot().is_none();
    *host.life.recovery_drill = Some(drill.into());
    state.hosts.insert(host.id.clone(), host.clone());
    if powers_on {
        // If that is refused, the host is on its way already, or the phase times out and says so.
        events.extend(power::request_on(state, at, &host, RequestedBy::Operator).unwrap_or_default());
    }
    events
}
