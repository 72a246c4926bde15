//! Recoveries: from a proven fence to instances that run again.

mod death;

use std::collections::BTreeSet;

pub(crate) use self::death::awaited_inventories;
pub(super) use self::death::{inventories_to_request, keep_unsettled, may_have_died, remember_deaths, settle_deaths};
use super::apply::Effect;
use super::openstack::evacuation;
use super::{
    AgentFacts, Assignment, Fence, Host, HostState, Instance, Recovery, RecoveryStage, Stage, State, guest, instance,
    reserve,
};
use crate::{
    Added, AgentReport, BootId, ClusterTime, Destination, Event, Finding, HostId, InstanceId, InstanceState, LogIndex,
    Move, Outcome, Parking, Refusal, Rejected, Reply, StartWork, StopWork, Stray, Token, Work,
};

/// Opens the recovery of every instance that a fenced host ran or was about to run, including those migrated there
/// whose owner can no longer report. An instance that it had released goes to the host that runs it.
///
/// An assignment to it ends here, also when there is no successor: a kept target would be tried again after its reboot,
/// which is a second copy (rule 39 in deploy/docs/safety.md).
pub(super) fn open(state: &mut State, at: LogIndex, host: &HostId, token: Token) -> Vec<Event> {
    evacuation::open(state, host, token);
    guest::owner_died(state, host);
    let mut events = death::end_with(state, at, host);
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

/// Returns the hosts with a stale inventory, each with the entry that a new one must postdate: a change of owner,
/// another host's inventory, or their own return from being lost.
pub(super) fn stale_inventories(state: &State) -> impl Iterator<Item = (&HostId, LogIndex)> {
    state.hosts.values().flat_map(|host| {
        host.agent.iter().flat_map(|facts| {
            let is_open = |row: &&Instance| row.is_open_on(&host.id) && may_run(state, host, row.id);
            let rows = facts.running.iter().filter_map(|id| state.instances.get(id)).filter(is_open);
            let asked_for = rows.filter_map(|row| list_wanted(state, host, facts, row));
            let heard_again = (host.up_boot().is_some() && !facts.is_current()).then_some(facts.heard_again_at);
            asked_for.chain(heard_again).map(|since| (&host.id, since))
        })
    })
}

/// Returns the entry that a host's inventory must postdate to locate an instance; `None` if this or another host's
/// inventory already does.
fn list_wanted(state: &State, host: &Host, facts: &AgentFacts, row: &Instance) -> Option<LogIndex> {
    if !row.is_located_by(facts.as_of) {
        return Some(row.relocated_at());
    }
    if facts.runs(&row.id) && row.was_seen_since(facts.list_at) {
        return row.seen_as_of;
    }
    let is_last = state.is_last_to_list(host, row, facts.as_of);
    let is_unclear = !is_last && host.up_boot() == Some(facts.boot) && runs_since(state, row).is_none();
    is_unclear.then(|| listed_elsewhere_until(state, host, row))
}

impl State {
    /// Returns whether a report is recent enough to locate an instance, while the stored inventory is not.
    pub fn refreshes_inventory(&self, host: &HostId, report: &AgentReport) -> bool {
        let facts = self.hosts.get(host).and_then(|row| row.agent.as_ref());
        let wanted = |id: &InstanceId, last: &AgentFacts| {
            let row = self.instances.get(id).filter(|row| row.is_open_on(host))?;
            list_wanted(self, self.hosts.get(host)?, last, row)
        };
        facts.is_some_and(|last| {
            let heard_again = (!last.is_current()).then_some(last.heard_again_at);
            let mut wanted = last.running.iter().filter_map(|id| wanted(id, last)).chain(heard_again);
            wanted.any(|since| report.as_of.is_none_or(|as_of| since <= as_of))
        })
    }

    /// Returns whether a host's inventory postdates every other one with the instance; older ones predate its
    /// migration. The owner's inventory is ignored, since the owner had it first.
    pub fn is_last_to_list(&self, host: &Host, row: &Instance, as_of: Option<LogIndex>) -> bool {
        as_of.is_none_or(|as_of| listed_elsewhere_until(self, host, row) <= as_of)
    }

    /// Returns the copies of an instance that are to be stopped.
    pub fn strays(&self, id: &InstanceId) -> Vec<Stray> {
        let copies =
            strays(self).filter(|stop| stop.instance == *id).map(|stop| Stray { host: stop.host, boot: stop.boot });
        copies.collect()
    }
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

/// Returns the admitted host that runs an instance, by an inventory that postdates its last change of location.
///
/// A live migration can finish while its source is being fenced; its target is then the only valid destination. Of
/// several inventories the latest counts, if their order is known and the owner has not listed the instance since.
pub(crate) fn runs_since<'a>(state: &'a State, row: &Instance) -> Option<&'a Host> {
    state.hosts.values().find(|host| {
        lists_running(host, row.id).is_some_and(|agent| {
            let is_last = state.is_last_to_list(host, row, agent.as_of) && !row.was_seen_since(agent.list_at);
            row.is_located_by(agent.as_of) && is_last
        })
    })
}

fn lists_running(host: &Host, id: InstanceId) -> Option<&AgentFacts> {
    let runs = |agent: &&AgentFacts| host.up_boot() == Some(agent.boot) && agent.is_current() && agent.runs(&id);
    host.agent.as_ref().filter(runs)
}

/// Returns an entry that postdates every inventory with the instance, except those of this host and of its owner.
fn listed_elsewhere_until(state: &State, host: &Host, row: &Instance) -> LogIndex {
    let others = state.hosts.values().filter(|other| other.id != host.id && other.id != row.owner);
    let listed = others.filter_map(|other| other.agent.as_ref()?.listed_until(&row.id));
    let died = row.may_have_died.as_ref().filter(|death| death.host != host.id).map(|death| death.proven_at);
    listed.chain(died).max().unwrap_or_default()
}

/// Returns the hosts that an instance may still run on, as their agents listed it in a boot that is not proven over.
///
/// That includes lost hosts and hosts that rebooted with it: a start elsewhere would be a second copy.
pub(crate) fn may_run_on(state: &State, id: InstanceId) -> impl Iterator<Item = &Host> {
    state.hosts.values().filter(move |host| may_run(state, host, id))
}

pub(super) fn may_run(state: &State, host: &Host, id: InstanceId) -> bool {
    host.agent.as_ref().is_some_and(|agent| agent.running.contains(&id) && !is_over(state, host, agent.boot))
}

/// Returns the instances that any host may still run. Nothing else has to be looked for on every host.
pub(crate) fn listed_anywhere(state: &State) -> BTreeSet<InstanceId> {
    let lists = state.hosts.values().filter_map(|host| Some((host, host.agent.as_ref()?)));
    let living = lists.filter(|(host, agent)| !is_over(state, host, agent.boot));
    living.flat_map(|(_, agent)| agent.running.iter().copied()).collect()
}

/// Returns whether a boot of a host is proven over.
pub(super) fn is_over(state: &State, host: &Host, boot: BootId) -> bool {
    match host.state {
        HostState::Fenced { token } => {
            let is_over = host.agent.as_ref().is_some_and(|facts| facts.earlier.contains(&boot));
            is_over
                || state
                    .fences
                    .get(&token)
                    .is_none_or(|fence| fence.boot == Some(boot) && fence.control.heard_again.is_none())
        }
        HostState::New | HostState::Up { .. } | HostState::Lost { .. } | HostState::Fencing { .. } => false,
    }
}

/// Returns whether a host is proven off, so that it cannot report.
fn is_proven_off(state: &State, host: &HostId) -> bool {
    state.hosts.get(host).is_some_and(|host| matches!(host.state, HostState::Fenced { .. }))
}

/// Returns whether a start on this host would be the only copy, as far as agents have listed what runs.
fn is_free_for(state: &State, id: InstanceId, target: &HostId) -> bool {
    may_run_on(state, id).all(|host| host.id == *target)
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

/// Returns the starts that are assigned, and the stray copies to stop on hosts that came back.
pub(super) fn work(state: &State) -> Vec<Work> {
    let mut assigned = state.instances_in_recovery().filter(|row| row.assignment().is_some()).peekable();
    let listed = assigned.peek().map(|_| listed_anywhere(state)).unwrap_or_default();
    let is_free = |row: &Instance, on: &HostId| !listed.contains(&row.id) || is_free_for(state, row.id, on);
    let starts = assigned.filter_map(|row| {
        let assignment = row.assignment()?;
        let up = state.hosts.get(&assignment.host).is_some_and(|host| host.up_boot() == Some(assignment.boot));
        (up && is_free(row, &assignment.host)).then(|| {
            Work::Start(StartWork {
                token: assignment.token,
                instance: row.id,
                host: assignment.host.clone(),
                boot: assignment.boot,
                definition: row.definition.to_string(),
            })
        })
    });
    starts.chain(strays(state).map(Work::Stop)).collect()
}

/// A copy is stray on a host that rebooted or survived its fence, if the log gives the instance to another host.
fn strays(state: &State) -> impl Iterator<Item = StopWork> {
    state.hosts_in_question().flat_map(move |host| {
        let returned = match host.state {
            HostState::Fenced { token } | HostState::Fencing { token } => {
                state.fences.get(&token).map(|fence| fence.boot)
            }
            HostState::New | HostState::Up { .. } | HostState::Lost { .. } => None,
        };
        let survived = state.fenced_but_alive(host).is_some();
        let agent =
            host.agent.as_ref().filter(|agent| survived || returned.is_some_and(|boot| boot != Some(agent.boot)));
        agent.into_iter().flat_map(move |agent| {
            agent.running.iter().filter_map(move |id| {
                let row = state.instances.get(id).filter(|row| guest::is_second_copy(state, row, host))?;
                let token = match (row.holder(), &row.recovery) {
                    (Some((_, token, _)), _) => token,
                    (None, Some(recovery)) => recovery.fence,
                    (None, None) => return None,
                };
                Some(StopWork { token, instance: *id, host: host.id.clone(), boot: agent.boot })
            })
        })
    })
}
