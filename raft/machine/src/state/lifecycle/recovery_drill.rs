//! Recovery drills in the state. [`crate::RecoveryDrill`] has the phases.

use std::collections::BTreeSet;

use super::{order, power};
use crate::policy::access::VoteCount;
use crate::state::{EvacuationStage, Fence, Host, HostState, RecoveryStage, Stage, State, recovery};
use crate::{
    Change, ClusterTime, Event, HostEvent, HostId, HostStep, InstanceId, LogIndex, Millis, RecoveryDrill,
    RecoveryDrillPhase as Phase, Rejected, WallMillis, span,
};

/// Time for each phase. The host's return has its segment's stop grace besides.
const PHASE_TIMEOUT: Millis = Millis(600_000);

impl Host {
    /// Returns its recovery drill, if one is under way.
    pub fn open_recovery_drill(&self) -> Option<&RecoveryDrill> {
        self.life.recovery_drill.as_deref().filter(|drill| drill.is_open())
    }
}

impl State {
    /// Returns the test guests whose first write a host's agent is to report.
    pub(in crate::state) fn drilled_guests(&self, host: &HostId) -> BTreeSet<InstanceId> {
        let drills = self.hosts_in_recovery_drill().filter_map(Host::open_recovery_drill);
        let here = drills.filter(|drill| drill.phase == Phase::Writing && drill.target.as_ref() == Some(host));
        here.map(|drill| drill.guest).collect()
    }
}

/// Refuses a change that would pull a host away from under its drill.
pub(in crate::state) fn check_undisturbed(state: &State, change: &Change) -> Result<(), Rejected> {
    let (Change::HostRelease { host }
    | Change::HostMaintenance { host, reason: None }
    | Change::Host { host, step: HostStep::Remove | HostStep::Drill { .. } | HostStep::RecoveryDrill { .. } }) = change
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

pub(super) fn start(
    state: &mut State,
    at: LogIndex,
    date: WallMillis,
    mut host: Host,
    guest: InstanceId,
) -> Result<Vec<Event>, Rejected> {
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
    };
    let mut events = vec![host.event(HostEvent::RecoveryDrill(drill.clone().into()))];
    *host.life.recovery_drill = Some(drill.into());
    let boot = host.up_boot();
    events.extend(order::fence(state, at, host, "recovery drill", boot, true)?);
    Ok(events)
}

fn check_start(state: &State, host: &Host, guest: InstanceId, name: &str) -> Result<(), String> {
    let id = &host.id;
    if host.maintenance.is_none() {
        return Err(format!("it is not in maintenance; run 'quorumfence host drain {id}' first"));
    }
    let is_idle = host.life.power.is_none() && host.life.drill.is_none() && host.up_boot().is_some();
    let is_heard = VoteCount::of(state, host, state.clock()).is_heard();
    let agent = host.agent.as_ref().filter(|agent| is_idle && is_heard && agent.is_current());
    let agent = agent.ok_or("it must be up and sending heartbeats, and in no other drill")?;
    let mut processes = &agent.running | &agent.moving;
    if state.platform(id).is_nova() {
        let servers = agent.details.as_ref().and_then(|details| details.servers.as_ref());
        let servers = servers.ok_or("its agent does not list Nova's servers; upgrade it")?;
        processes.extend(servers.running.union(&servers.moving));
    }
    if !processes.remove(&guest) {
        return Err(format!(
            "{name} does not run there; start it there, or migrate it there with the hypervisor's tools"
        ));
    }
    if let Some(other) = processes.first() {
        return Err(format!(
            "it also runs {} other guest(s), such as {}; move or stop them, also unprotected ones",
            processes.len(),
            state.guest_name(other)
        ));
    }
    if state.instance(&guest).is_some_and(|row| !row.ha_enabled) {
        return Err(format!("{name} is not protected; run 'quorumfence instance set {name} --protection on'"));
    }
    Ok(())
}

/// Returns a host's drill in its next phase, if this one is over.
pub(crate) fn next(state: &State, host: &Host, clock: ClusterTime) -> Option<RecoveryDrill> {
    let drill = host.open_recovery_drill()?;
    let fence = host.fence().and_then(|token| state.fence(&token));
    let elapsed = Some(clock.since(drill.began));
    let grace = if drill.phase == Phase::Returning { state.stop_grace(host) } else { Millis::ZERO };
    let timeout = PHASE_TIMEOUT + grace;
    let mut next = RecoveryDrill { since: clock, ..drill.clone() };
    let step = match drill.phase {
        Phase::Fencing => fence_result(host, fence).map(|result| {
            result.map(|()| {
                next.fenced_after = elapsed;
                Phase::Recovering
            })
        }),
        Phase::Recovering => recovery_result(state, host, fence, drill.guest).map(|result| {
            result.map(|target| {
                next.target = Some(target);
                next.started_after = elapsed;
                Phase::Writing
            })
        }),
        Phase::Writing => has_written(state, drill).then(|| {
            next.wrote_after = elapsed;
            Ok(Phase::Returning)
        }),
        Phase::Returning => host.up_boot().map(|_| {
            next.back_after = elapsed;
            Ok(Phase::Ended)
        }),
        Phase::Ended => None,
    };
    let timed_out = || Err(format!("{} within {}", overdue(drill), span(timeout)));
    match step.or_else(|| (clock.since(drill.since) >= timeout).then(timed_out))? {
        Ok(phase) => Some(RecoveryDrill { phase, ..next }),
        Err(why) => Some(failed(next, why)),
    }
}

fn overdue(drill: &RecoveryDrill) -> String {
    match drill.phase {
        Phase::Fencing => "the host was not proven off".into(),
        Phase::Recovering => format!("{} was not started", drill.name),
        Phase::Writing => format!("{} was started, but was not seen to write to a disk", drill.name),
        Phase::Returning | Phase::Ended => "the host may be off: it was not admitted again".into(),
    }
}

/// A host that was proven off is still powered on again.
fn failed(drill: RecoveryDrill, why: String) -> RecoveryDrill {
    let is_off = matches!(drill.phase, Phase::Recovering | Phase::Writing);
    let phase = if is_off { Phase::Returning } else { Phase::Ended };
    RecoveryDrill { phase, failure: drill.failure.clone().or(Some(why)), ..drill }
}

/// `None` while the fence is under way.
fn fence_result(host: &Host, fence: Option<&Fence>) -> Option<Result<(), String>> {
    match fence.map(|fence| &fence.stage) {
        Some(Stage::Proven { .. }) => Some(Ok(())),
        Some(Stage::NeedsHuman) => Some(Err("no fencing level proved the host off".into())),
        None if host.life.order.is_none() => Some(Err("its fence was held back".into())),
        Some(Stage::Working) | None => None,
    }
}

/// Returns the host that runs the guest; `None` while its recovery is under way.
fn recovery_result(
    state: &State,
    host: &Host,
    fence: Option<&Fence>,
    guest: InstanceId,
) -> Option<Result<HostId, String>> {
    if let Some(fence) = fence {
        recovery::totals(state, fence)?;
    }
    if let Some(row) = state.instance(&guest) {
        return match row.recovery.as_ref().map(|recovery| &recovery.stage) {
            Some(RecoveryStage::Parked(why)) => Some(Err(format!("{} was parked: {why}", row.name))),
            Some(RecoveryStage::Waiting | RecoveryStage::Assigned(_) | RecoveryStage::Refused { .. }) => None,
            None if row.owner == host.id => Some(Err(format!("{} was not started on another host", row.name))),
            None => Some(Ok(row.owner.clone())),
        };
    }
    if let Some(EvacuationStage::Stays(why)) = state.evacuee(&fence?.token, &guest).map(|evacuee| &evacuee.stage) {
        return Some(Err(format!("Nova did not move {guest}: {why}")));
    }
    state.hosts_running(guest).find(|other| **other != host.id).cloned().map(Ok)
}

fn has_written(state: &State, drill: &RecoveryDrill) -> bool {
    let agent = drill.target.as_ref().and_then(|target| state.host(target)?.agent.as_ref());
    agent.and_then(|agent| agent.details.as_ref()).is_some_and(|details| details.writing.contains(&drill.guest))
}

/// Ends the phase of a host's drill, if that is due.
pub(super) fn advance(state: &mut State, at: LogIndex, host: Host) -> Vec<Event> {
    next(state, &host, state.clock()).map(|drill| enter(state, at, host, drill)).unwrap_or_default()
}

/// Ends a drill early, like any other fence while its host is not proven off.
pub(super) fn cancel(state: &mut State, at: LogIndex, host: Host, reason: &str) -> Result<Vec<Event>, Rejected> {
    let Some(mut drill) = host.open_recovery_drill().cloned() else { return order::cancel(state, at, host, reason) };
    let name = host.id.clone();
    let mut events = Vec::new();
    match host.state {
        HostState::Lost { .. } | HostState::Fencing { .. } => events = order::cancel(state, at, host, reason)?,
        HostState::Fenced { .. } if drill.phase == Phase::Fencing => drill.phase = Phase::Recovering,
        HostState::Fenced { .. } | HostState::New | HostState::Up { .. } => {}
    }
    let host = state.host(&name).cloned().ok_or(Rejected::UnknownHost(name))?;
    let drill = failed(RecoveryDrill { since: state.clock(), ..drill }, "an operator cancelled it".into());
    events.extend(enter(state, at, host, drill));
    Ok(events)
}

fn enter(state: &mut State, at: LogIndex, mut host: Host, drill: RecoveryDrill) -> Vec<Event> {
    let mut events = vec![host.event(HostEvent::RecoveryDrill(drill.clone().into()))];
    let powers_on = drill.phase == Phase::Returning && host.up_boot().is_none();
    *host.life.recovery_drill = Some(drill.into());
    state.hosts.insert(host.id.clone(), host.clone());
    if powers_on {
        // If that is refused, the host is on its way already, or the phase times out and says so.
        events.extend(power::request_on(state, at, &host, true).unwrap_or_default());
    }
    events
}
