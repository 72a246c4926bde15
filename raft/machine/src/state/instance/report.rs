//! Applying an agent's inventory to the guests' records.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::state::{AgentFacts, Host, HostState, Instance, State, guest, monitor, recovery};
use crate::{
    Added, AgentReport, Event, FaultKind, HostId, InstanceId, InstanceReport, InstanceState, LogIndex, Token, Tracking,
};

/// Applies an agent's inventory, as far as the log gives the instances to its host.
pub(in crate::state) fn inventory(
    state: &mut State,
    at: LogIndex,
    host: &HostId,
    report: &AgentReport,
    before: Option<&AgentFacts>,
) -> Vec<Event> {
    let running_before = before.map(|facts| facts.running.clone()).unwrap_or_default();
    let may_own = state.hosts.get(host).is_some_and(|row| match row.state {
        HostState::New => true,
        HostState::Up { boot } => boot == report.boot,
        HostState::Lost { .. } | HostState::Fencing { .. } | HostState::Fenced { .. } => false,
    });
    let mut events = Vec::new();
    for row in &report.instances {
        let before = before.filter(|facts| facts.boot == report.boot || !state.guards_guests());
        let newly_running = row.state == InstanceState::Running && !before.is_some_and(|facts| facts.runs(&row.id));
        // A guest that was starting or migrating may have failed there, and may run on another host.
        let ran = before.zip(state.instance(&row.id)).is_some_and(|(facts, known)| {
            let has_arrived = !facts.moving.contains(&row.id) || known.started_at > Some(facts.list_at);
            let was_starting = state.records_guests() && known.was_listed_while_starting(facts);
            known.state == InstanceState::Running && (has_arrived || was_starting)
        });
        let ran = ran || monitor::crashed_in_unreported_run(state, &row.id, report, before);
        events.extend(apply_row(state, at, host, report, row, RowContext { may_own, newly_running, ran }));
    }
    if may_own {
        events.extend(follow_migrations(state, at, host, report, &running_before));
        end_missing(state, host, report, &running_before);
        guest::storage::record_identities(state, host, before);
        events.extend(guest::reported(state, at, host, report));
    }
    events
}

/// Reconciles migrations that happened while this host was away, at its admission or its first inventory after a loss.
/// Instances that it no longer runs go to the admitted host that does, and it gets those that it runs and their owner
/// has released.
pub(in crate::state) fn settle(state: &mut State, at: LogIndex, host: &HostId) -> Vec<Event> {
    let listed = state.hosts.get(host).and_then(|row| row.agent.as_ref()).map(|facts| &facts.running);
    let owned = state.instances_of(host).map(|row| &row.id);
    let concerned: BTreeSet<&InstanceId> = owned.chain(listed.into_iter().flatten()).collect();
    let moved = concerned
        .into_iter()
        .filter_map(|id| state.instances.get(id))
        .filter(|row| row.recovery.is_none() && state.has_released(&row.owner, row.id))
        .filter_map(|row| Some((row.id, recovery::runs_since(state, row)?.id.clone())))
        .collect();
    transfer(state, at, moved)
}

/// Transfers the instances that this host released to the admitted hosts that run them.
///
/// A live migration ends with two reports. When the target's came first, nothing else follows the source's.
fn follow_migrations(
    state: &mut State,
    at: LogIndex,
    host: &HostId,
    report: &AgentReport,
    running_before: &BTreeSet<InstanceId>,
) -> Vec<Event> {
    let Some(up) = state.hosts.get(host).filter(|row| row.up_boot().is_some()) else { return Vec::new() };
    let Some(agent) = up.agent.as_ref().filter(|agent| agent.is_current()) else { return Vec::new() };
    let moved: Vec<(InstanceId, HostId)> = state
        .instances_of(host)
        .filter(|row| row.recovery.is_none())
        .filter(|row| row.could_be_missing(running_before, report) && !agent.running.contains(&row.id))
        .filter_map(|row| Some((row.id, recovery::runs_since(state, row)?.id.clone())))
        .collect();
    transfer(state, at, moved)
}

/// Gives instances to the hosts that run them, or ran them last.
pub(in crate::state) fn transfer(state: &mut State, at: LogIndex, moved: Vec<(InstanceId, HostId)>) -> Vec<Event> {
    let mut events = Vec::new();
    for (id, to) in moved {
        let Some(instance) = state.instances.get_mut(&id) else { continue };
        let from = instance.owner.clone();
        instance.set_owner(to.clone(), Token(at));
        instance.state = InstanceState::Running;
        if from != to {
            events.push(Event::InstanceMoved { instance: id, from, to });
        }
    }
    events
}

/// What one row of a report may change.
struct RowContext {
    may_own: bool,
    newly_running: bool,
    /// Whether it was running, and not in transit.
    ran: bool,
}

fn apply_row(
    state: &mut State,
    at: LogIndex,
    host: &HostId,
    report: &AgentReport,
    row: &InstanceReport,
    context: RowContext,
) -> Vec<Event> {
    let Some(known) = state.instances.get(&row.id) else {
        let is_new = context.may_own && state.registers(row);
        let events = if is_new { register(state, at, host, row) } else { Vec::new() };
        track_presence(state, at, row, report.as_of);
        return events;
    };
    let assigned_here = known
        .assignment()
        .filter(|assignment| assignment.host == *host && assignment.boot == report.boot)
        .map(|assignment| assignment.token);
    if let Some(token) = assigned_here {
        return if row.state == InstanceState::Running && known.is_located_by(report.as_of) {
            recovery::started(state, at, row.id, token)
        } else {
            Vec::new()
        };
    }
    let is_up_here = state.hosts.get(host).is_some_and(|here| here.up_boot() == Some(report.boot));
    if known.assignment().is_some_and(|assignment| assignment.host != *host)
        && row.state == InstanceState::Running
        && known.is_located_by(report.as_of)
        && is_up_here
    {
        // It was not here when its start was ordered, so it was started there and moved since.
        return recovery::moved(state, at, row.id, host);
    }
    if known.owner == *host {
        // An instance that migrated away may be back, although the host is lost by now.
        let is_lost_here = state.hosts.get(host).is_some_and(|here| state.is_lost_in(here, report.boot));
        let is_back = is_lost_here && known.left_at.is_some() && row.state == InstanceState::Running;
        if (context.may_own || is_back) && known.recovery.is_none() && !known.is_newer_than(row, report.as_of) {
            let event = guest::listed(state, at, row, context.newly_running);
            let changes = update(state, at, row, report.as_of);
            track_presence(state, at, row, report.as_of);
            let is_crashed = state.instance(&row.id).is_some_and(|known| known.state == InstanceState::Crashed);
            let crash = (context.ran && is_crashed).then(|| guest::failed(state, at, row.id, FaultKind::Crashed));
            return event.into_iter().chain(changes).chain(crash.into_iter().flatten()).collect();
        }
        return Vec::new();
    }
    let owner = known.owner.clone();
    let may_move = row.state == InstanceState::Running && known.recovery.is_none() && is_up_here;
    let is_last = |here: &Host| {
        here.agent.as_ref().is_some_and(AgentFacts::is_current) && state.is_last_to_list(here, known, report.as_of)
    };
    let is_last = known.is_located_by(report.as_of) && state.hosts.get(host).is_some_and(is_last);
    if may_move && is_last && state.has_released(&owner, row.id) {
        let changes = update(state, at, row, report.as_of);
        if let Some(instance) = state.instances.get_mut(&row.id) {
            instance.set_owner(host.clone(), Token(at));
        }
        track_presence(state, at, row, report.as_of);
        return [vec![Event::InstanceMoved { instance: row.id, from: owner, to: host.clone() }], changes].concat();
    }
    if context.newly_running {
        return vec![Event::InstanceStray { instance: row.id, host: host.clone(), owner }];
    }
    Vec::new()
}

impl State {
    /// Returns whether an owner's inventory lacks an instance, or the owner is proven off. For a lost owner, its last
    /// report that the instance migrated away counts: the host that lists it afterwards has it.
    pub fn has_released(&self, owner: &HostId, id: InstanceId) -> bool {
        self.hosts.get(owner).is_some_and(|owner| match owner.state {
            HostState::Up { .. } if !owner.agent.as_ref().is_none_or(AgentFacts::is_current) => false,
            HostState::Up { .. } | HostState::Fenced { .. } => !recovery::may_run(self, owner, id),
            HostState::Lost { .. } | HostState::Fencing { .. } => {
                let has_left = self.instances.get(&id).is_some_and(|row| row.left_at.is_some());
                // It may have been on its way back to a boot that is over.
                let facts = owner.agent.as_ref();
                let was_back =
                    facts.is_some_and(|facts| facts.ran_before.contains(&id) || facts.came_before.contains(&id));
                has_left && !was_back && !recovery::may_run(self, owner, id)
            }
            HostState::New => false,
        })
    }
}

fn register(state: &mut State, at: LogIndex, host: &HostId, row: &InstanceReport) -> Vec<Event> {
    let instance = Instance {
        id: row.id,
        name: row.name.clone(),
        ha_enabled: row.ha_enabled,
        priority: row.priority,
        memory_mib: row.memory_mib,
        definition: Arc::clone(&row.definition),
        owner: host.clone(),
        token: Token(at),
        state: row.state.of_owner(),
        seen_as_of: None,
        left_at: None,
        started_at: None,
        recovery: None,
        may_have_died: None,
        details: row.details.clone(),
        tracking: Added(Tracking { definition_outdated: row.omits_definition(), ..Tracking::default() }),
    };
    state.forgotten.remove(&row.id);
    state.instances.insert(row.id, instance);
    vec![Event::InstanceRegistered { instance: row.id, name: row.name.clone(), host: host.clone() }]
}

fn update(state: &mut State, at: LogIndex, row: &InstanceReport, as_of: Option<LogIndex>) -> Vec<Event> {
    let version = state.version();
    let events = guest::intent::compare(state, at, row);
    let Some(instance) = state.instances.get_mut(&row.id) else { return events };
    instance.name.clone_from(&row.name);
    instance.ha_enabled = row.ha_enabled;
    instance.priority = row.priority;
    instance.memory_mib = row.memory_mib;
    instance.take_definition(row, version);
    instance.state = instance.state_after(row.state, as_of);
    guest::state_copy::drop_unwanted(state, row.id);
    events
}

/// Records when its owner last listed an instance as running, or first as migrated. An instance that is still migrating
/// back may vanish with its source.
fn track_presence(state: &mut State, at: LogIndex, row: &InstanceReport, as_of: Option<LogIndex>) {
    let Some(instance) = state.instances.get_mut(&row.id) else { return };
    if row.state == InstanceState::Running {
        instance.seen_as_of = instance.seen_as_of.max(as_of);
    }
    instance.left_at = instance.left_at.or(Some(at)).filter(|_| instance.state == InstanceState::Migrated);
}

/// Marks missing instances as stopped: they ended, or died with a migration's target. An inventory from before a start
/// is no evidence, so this covers only instances that were started before it, or that an earlier report showed running
/// or crashed (a crash is always reported after the start).
fn end_missing(state: &mut State, host: &HostId, report: &AgentReport, running_before: &BTreeSet<InstanceId>) {
    let reported: BTreeSet<InstanceId> = report.instances.iter().map(|row| row.id).collect();
    let missing: Vec<InstanceId> = state
        .instances_of(host)
        .filter(|row| row.recovery.is_none() && row.state.dies_with_its_owner())
        .filter(|row| row.could_be_missing(running_before, report))
        .filter(|row| !reported.contains(&row.id))
        .map(|row| row.id)
        .collect();
    for id in missing {
        if let Some(instance) = state.instances.get_mut(&id) {
            instance.state = InstanceState::Stopped;
        }
    }
}
