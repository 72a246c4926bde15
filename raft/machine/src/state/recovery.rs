//! Recoveries: from a proven fence to instances that run again.

mod claim;
mod locate;
mod orders;

pub(crate) use self::claim::resolution::awaited_inventories;
pub(super) use self::claim::resolution::{inventories_to_request, settle_deaths};
pub(super) use self::claim::{keep_unsettled, may_have_died, remember_deaths};
use self::locate::is_free_for;
pub(super) use self::locate::{is_over, may_run, stale_inventories};
pub(crate) use self::locate::{listed_anywhere, may_run_on, runs_since};
pub(super) use self::orders::work;
use super::apply::Effect;
use super::openstack::evacuation;
use super::{
    Assignment, Fence, Host, HostState, Instance, Recovery, RecoveryStage, Stage, State, guest, instance, reserve,
};
use crate::{
    Added, ClusterTime, Destination, Event, Finding, HostId, InstanceId, InstanceState, LogIndex, Move, Outcome,
    Parking, Refusal, Rejected, Reply, Token,
};

/// Opens the recovery of every instance that a fenced host ran or was about to run, including those migrated there
/// whose owner can no longer report. An instance that it had released goes to the host that runs it.
///
/// An assignment to it ends here, also when there is no successor: a kept target would be tried again after its reboot,
/// which is a second copy (rule 39 in deploy/docs/safety.md).
pub(super) fn open(state: &mut State, at: LogIndex, host: &HostId, token: Token) -> Vec<Event> {
    evacuation::open(state, host, token);
    guest::owner_died(state, host);
    let mut events = claim::resolution::end_with(state, at, host);
    events.extend(evacuation::retry_stranded(state));
    let touched: Vec<InstanceId> = state
        .instances
        .values()
        .filter(|row| {
            let assigned_here = row.assignment().is_some_and(|assignment| assignment.host == *host);
            let ran_here =
                row.owner == *host && row.recovery.is_none() && row.ha_enabled && row.state.dies_with_its_owner();
            assigned_here || ran_here
        })
        .map(|row| row.id)
        .collect();
    for id in touched {
        match guest::request::end_cancelled_start(state, id) {
            Some(ended) => events.extend(ended),
            None => wait(state, id, token),
        }
    }
    let left = state.instances_of(host).filter(|row| row.recovery.is_none());
    let left = left.filter_map(|row| Some((row.id, runs_since(state, row)?.id.clone()))).collect();
    events.extend(instance::transfer(state, at, left));
    events
}

/// Lets an instance wait for another host, under the fence that proved its last one dead.
pub(super) fn wait(state: &mut State, id: InstanceId, fence: Token) {
    let Some(instance) = state.instances.get_mut(&id) else { return };
    let refusals = instance.recovery.as_ref().map_or(0, |recovery| recovery.refusals);
    let stage = RecoveryStage::Waiting;
    instance.recovery = Some(Recovery { fence, stage, refusals, not_before: ClusterTime::default() });
    instance.may_have_died = None;
    instance.drop_power_request();
}

/// Gives a host that returns its own instances back, stopped, where evacuation is off: no other host waits for them,
/// and its former boot is proven over.
pub(super) fn end_where_evacuation_is_off(state: &mut State, at: LogIndex, host: &HostId) {
    let segment = state.hosts.get(host).and_then(Host::segment).and_then(|segment| state.segments.get(segment));
    if segment.is_none_or(|segment| segment.evacuation_enabled) {
        return;
    }
    let may_run_somewhere = |id: InstanceId| {
        let not_fenced = state.hosts.values().filter(|row| !matches!(row.state, HostState::Fenced { .. }));
        not_fenced.filter_map(|row| row.agent.as_ref()).any(|agent| agent.running.contains(&id))
    };
    let returned: Vec<InstanceId> = state
        .instances_of(host)
        .filter(|row| row.recovery.is_some() && row.assignment().is_none())
        .filter(|row| !may_run_somewhere(row.id))
        .map(|row| row.id)
        .collect();
    for id in returned {
        let Some(instance) = state.instances.get_mut(&id) else { continue };
        instance.recovery = None;
        instance.state = InstanceState::Stopped;
        instance.token = Token(at);
        instance.tracking.left_down = instance.details.is_some();
    }
}

pub(super) fn plan(state: &mut State, at: LogIndex, token: Token, moves: &[Move]) -> Effect {
    let proven = state.fences.get(&token).is_some_and(|fence| matches!(fence.stage, Stage::Proven { .. }));
    if !proven
        && !state.instances_in_recovery().any(|row| row.is_relocated() && row.tracking.crashes.stopped == Some(token))
    {
        return Err(Rejected::NoParent(token.0));
    }
    // One move that is out of date does not keep the others waiting.
    let (moves, refused): (Vec<&Move>, Vec<&Move>) =
        moves.iter().partition(|step| check_move(state, token, step).is_ok());
    if let (true, Some(step)) = (moves.is_empty(), refused.first()) {
        check_move(state, token, step)?;
    }
    let clock = state.cluster().ok_or(Rejected::NoCluster)?.clock;
    let round_pause = state.settings().human_retry_pause;
    let is_tracked = state.guards_guests();
    let mut events = Vec::new();
    for step in moves {
        let Some(instance) = state.instances.get_mut(&step.instance) else { continue };
        let from = instance.owner.clone();
        let Some(recovery) = &mut instance.recovery else { continue };
        let stage = match &step.to {
            Destination::Host { host, boot } => {
                RecoveryStage::Assigned(Assignment { token: Token(at), host: host.clone(), boot: *boot })
            }
            Destination::Parked(why) => RecoveryStage::Parked(*why),
        };
        if recovery.stage != stage {
            if matches!(step.to, Destination::Parked(Parking::Refused(_))) {
                recovery.refusals = 0;
                instance.tracking.refused_by.clear();
                recovery.not_before = clock.after(round_pause);
            }
            recovery.stage = stage;
            events.push(Event::RecoveryPlanned {
                instance: step.instance,
                from: from.clone(),
                to: step.to.clone(),
                token: Token(at),
            });
        }
        if let Destination::Host { host, .. } = &step.to {
            *instance.tracking.queued_for = None;
            instance.tracking.ordered_elsewhere |= is_tracked && *host != from;
            events.extend(reserve::consume(state, at, host, &from));
        }
    }
    events.extend(finished(state, token));
    Ok((Reply::Done, events))
}

fn check_move(state: &State, token: Token, step: &Move) -> Result<(), Rejected> {
    let free = state
        .instances
        .get(&step.instance)
        .and_then(|row| row.recovery.as_ref())
        .is_some_and(|recovery| recovery.fence == token && !matches!(recovery.stage, RecoveryStage::Assigned(_)));
    if !free {
        return Err(Rejected::NoAssignment(step.instance));
    }
    match &step.to {
        Destination::Parked(_) => Ok(()),
        Destination::Host { host, boot } => {
            let target = state.hosts.get(host).ok_or_else(|| Rejected::UnknownHost(host.clone()))?;
            if target.up_boot() != Some(*boot) {
                return Err(Rejected::WrongBoot(host.clone()));
            }
            // Nothing starts on a host that is in maintenance or not enrolled. An instance that migrated there runs
            // already.
            let row = state.instances.get(&step.instance);
            match row.and_then(|row| runs_since(state, row)) {
                _ if !is_free_for(state, step.instance, host) => Err(Rejected::NoAssignment(step.instance)),
                None if row.is_some_and(|row| state.may_still_write(row).is_some()) => {
                    Err(Rejected::NoAssignment(step.instance))
                }
                None if target.maintenance.is_some() || target.enrolment.is_none() => {
                    Err(Rejected::WrongBoot(host.clone()))
                }
                Some(_) | None => Ok(()),
            }
        }
    }
}

pub(super) fn result(
    state: &mut State,
    at: LogIndex,
    id: InstanceId,
    token: Token,
    outcome: &Outcome<InstanceState>,
    reason: &str,
) -> Effect {
    let instance = state.instances.get(&id).ok_or(Rejected::NoAssignment(id))?;
    let assignment = instance.assignment().filter(|assignment| assignment.token == token).cloned();
    let assignment = assignment.ok_or(Rejected::NoAssignment(id))?;
    let events = match outcome {
        Outcome::Observed(InstanceState::Running) => started(state, at, id, token),
        Outcome::Observed(InstanceState::Stopped | InstanceState::Crashed) => {
            refused(state, id, &assignment, Refusal::Hypervisor, reason)
        }
        Outcome::Refused(refusal) => refused(state, id, &assignment, *refusal, reason),
        Outcome::Observed(InstanceState::Moving | InstanceState::Migrated) | Outcome::Unknown(_) => Vec::new(),
    };
    Ok((Reply::Done, events))
}

/// Completes the recovery of an instance that has migrated from its assigned host to another.
pub(super) fn moved(state: &mut State, at: LogIndex, id: InstanceId, to: &HostId) -> Vec<Event> {
    let Some(instance) = state.instances.get_mut(&id) else { return Vec::new() };
    let Some(recovery) = instance.recovery.take() else { return Vec::new() };
    let from = instance.owner.clone();
    instance.set_owner(to.clone(), Token(at));
    instance.state = InstanceState::Running;
    if let Some(fence) = state.fences.get_mut(&recovery.fence) {
        fence.started += 1;
    }
    let mut events = vec![Event::InstanceMoved { instance: id, from, to: to.clone() }];
    events.extend(finished(state, recovery.fence));
    events
}

/// Completes the recovery of an instance on its assigned host.
pub(super) fn started(state: &mut State, at: LogIndex, id: InstanceId, token: Token) -> Vec<Event> {
    let target = state.instance(&id).and_then(Instance::assignment);
    let left_behind = target.and_then(|target| guest::state_left_behind(state, id, &target.host));
    let keeps_homes = state.plans_placement();
    let Some(instance) = state.instances.get_mut(&id) else { return Vec::new() };
    let Some(assignment) = instance.assignment().filter(|assignment| assignment.token == token).cloned() else {
        return Vec::new();
    };
    // A guest that kept crashing on its host is not taken back there.
    if keeps_homes && !instance.is_relocated() && instance.tracking.home.is_none() {
        *instance.tracking.home = Some(instance.owner.clone());
    }
    let with_stop = instance.is_start_cancelled().then(|| instance.tracking.requests.clone());
    let Some(recovery) = instance.recovery.take() else { return Vec::new() };
    instance.set_owner(assignment.host.clone(), token);
    if let Some(requests) = with_stop {
        // The stop came too late to prevent the start, so the new owner carries it out.
        instance.tracking.requests = requests;
    }
    instance.state = InstanceState::Running;
    instance.started_at = Some(at);
    if let Some(fence) = state.fences.get_mut(&recovery.fence) {
        fence.started += 1;
    }
    let mut events = vec![Event::InstanceStarted { instance: id, host: assignment.host, token }];
    events.extend(left_behind);
    events.extend(finished(state, recovery.fence));
    events
}

pub(super) fn refused(
    state: &mut State,
    id: InstanceId,
    assignment: &Assignment,
    refusal: Refusal,
    reason: &str,
) -> Vec<Event> {
    if let Some(events) = guest::request::end_cancelled_start(state, id) {
        return events;
    }
    let is_tracked = state.guards_guests();
    let settings = state.settings();
    let clock = state.cluster().map_or(ClusterTime::default(), |cluster| cluster.clock);
    let Some(instance) = state.instances.get_mut(&id) else { return Vec::new() };
    if let Some(recovery) = &mut instance.recovery {
        if is_tracked {
            instance.tracking.refused_by.insert(assignment.host.clone());
            let reason = if reason.is_empty() { refusal.to_string() } else { reason.into() };
            instance.tracking.failure = format!("{}: {reason}", assignment.host);
        }
        // A round tries every eligible host, so the pause stops growing with the usual number of attempts.
        let doublings = recovery.refusals.min(if is_tracked { settings.max_restart_attempts.min(10) } else { 10 });
        recovery.refusals += 1;
        recovery.not_before = clock.after(settings.retry_pause.times(1 << doublings));
        recovery.stage = RecoveryStage::Refused { host: assignment.host.clone(), refusal };
    }
    vec![Event::StartRefused {
        instance: id,
        host: assignment.host.clone(),
        token: assignment.token,
        refusal,
        reason: Added(reason.into()),
    }]
}

/// The totals of a finished recovery.
pub(super) struct RecoveryTotals {
    started: u32,
    parked: u32,
}

impl RecoveryTotals {
    pub(super) fn finding(&self) -> Finding {
        match *self {
            Self { started, parked: 0 } => Finding::Recovered { started },
            Self { parked, .. } => Finding::Parked { parked },
        }
    }
}

/// Returns the `RecoveryFinished` event of a fence, if none of its instances is pending.
pub(super) fn finished(state: &State, fence: Token) -> Option<Event> {
    let row = state.fences.get(&fence)?;
    let RecoveryTotals { started, parked } = totals(state, row)?;
    Some(Event::RecoveryFinished { host: row.host.clone(), token: fence, started, parked })
}

/// Returns the recovery totals of a proven fence; `None` while an instance is pending.
pub(super) fn totals(state: &State, fence: &Fence) -> Option<RecoveryTotals> {
    let mut parked = evacuation::parked(state, &fence.token)?;
    for recovery in state.instances_in_recovery().filter_map(|instance| instance.recovery.as_ref()) {
        match recovery.stage {
            _ if recovery.fence != fence.token => {}
            RecoveryStage::Parked(_) => parked += 1,
            RecoveryStage::Waiting | RecoveryStage::Assigned(_) | RecoveryStage::Refused { .. } => return None,
        }
    }
    let is_proven = matches!(fence.stage, Stage::Proven { .. });
    is_proven.then_some(RecoveryTotals { started: fence.started, parked })
}
