//! Desired states of Nova's servers (rule 75 in deploy/docs/safety.md).
//!
//! A server has a record while it should run. The log does not know its tags, so it has one whether or not it is protected.
//! The reconciler asks Nova's list about that once the server is down.
//!
//! | what its agent reports | its record |
//! | --- | --- |
//! | It runs. | says that it should run |
//! | It has crashed. | has an outage |
//! | It has ended with its host's announced shutdown, or with a boot that needs no fence. | has an outage, and is restarted |
//! | It has ended while libvirt or the agent did not run, so nothing says why. | has an outage, and is left to a person |
//! | It has ended otherwise: its user has stopped, moved or deleted it. | is dropped |
//!
//! A fence hands all servers of its host over to the evacuation, which keeps its own list of those that are down.

use super::Group;
use super::evidence::may_have_missed_events;
use super::evidence::{follow_announcement, has_ended_with_shutdown, has_rebooted, record_run};
use crate::desired::{DesiredState, GuestOutage, Intent, OutageCause, ReconcileStep};
use crate::event::Event;
use crate::guest::GuestEvent;
use crate::id::{HostId, InstanceId};
use crate::monitor::{Failure, FaultKind};
use crate::openstack::evacuation::Stay;
use crate::openstack::servers::DownServer;
use crate::outcome::InstanceState;
use crate::state::guest::is_in_service;
use crate::state::openstack::{restart, servers};
use crate::state::{Host, HostState, State, monitor};
use crate::time::WallMillis;

impl State {
    /// Returns the host on which a server should run.
    pub(crate) fn host_of_server(&self, desired: &DesiredState) -> Option<&Host> {
        self.host(&desired.last_run.as_ref()?.host)
    }

    /// Returns whether the restart of a server is queued or under way.
    pub(crate) fn is_restarting_server(&self, host: &Host, id: InstanceId) -> bool {
        let mut queued = host.life.monitors.unnotified.iter();
        queued.any(|(_, failure)| matches!(failure, Failure::Guest(guest, _) if *guest == id))
            || restart::is_open(self, id)
    }

    /// Returns whether a server is down, and its last run began between two reports of a crash.
    pub(in crate::state) fn has_run_between(&self, id: InstanceId, earlier: WallMillis, later: WallMillis) -> bool {
        let Some(desired) = self.desired.get(&id).filter(|desired| desired.outage.is_some()) else { return false };
        desired.last_run.as_ref().is_some_and(|run| earlier < run.began && run.began <= later)
    }

    fn servers_of(&self, host: &HostId) -> Vec<InstanceId> {
        self.desired.group(&Group::ServerOf(host.clone())).map(|desired| desired.instance).collect()
    }
}

/// Compares a compute host's last list of servers with their records.
pub(in crate::state) fn follow_host(state: &mut State, name: &HostId) {
    let Some(host) = state.host(name).filter(|_| state.keeps_desired_states()) else { return };
    if matches!(host.state, HostState::Fenced { .. }) {
        return hand_over_to_evacuation(state, name);
    }
    let Some(facts) = host.agent.as_ref().filter(|_| is_in_service(host) && state.platform(name).is_nova()) else {
        return;
    };
    let Some(listed) = facts.servers() else { return };

    let mut changed = Vec::new();
    let mut dropped = Vec::new();
    for id in listed.running.iter().filter(|id| state.instance(id).is_none()) {
        let mut desired = state.desired.get(id).cloned().unwrap_or_else(|| new_record(state, *id));
        record_run(state, host, facts, &mut desired);
        desired.outage = None;
        follow_announcement(state, host, facts, &mut desired);
        changed.push(desired);
    }
    for desired in state.desired.group(&Group::ServerOf(name.clone())) {
        if desired.outage.is_some() || listed.has(&desired.instance) {
            continue;
        }
        let fault = host.monitors().and_then(|report| report.guests.get(&desired.instance));
        let has_ended_with_host = has_rebooted(facts, desired) || has_ended_with_shutdown(host, facts, desired);
        let cause = if has_ended_with_host && host.up_boot().is_some() {
            OutageCause::HostBoot
        } else if fault.is_some_and(|fault| fault.kind == FaultKind::Crashed) {
            if state.restarts_on(name) { OutageCause::Crash } else { OutageCause::NotRestarted }
        } else if may_have_missed_events(host, desired) {
            OutageCause::Unexplained
        } else {
            dropped.push(desired.instance);
            continue;
        };
        let mut desired = DesiredState { seen: InstanceState::Stopped, ..desired.clone() };
        desired.set_outage(state, cause);
        desired.announced_stop = None;
        changed.push(desired);
    }

    for desired in changed {
        state.store_desired(desired);
    }
    for id in dropped {
        state.desired.remove(&id);
    }
}

fn new_record(state: &State, instance: InstanceId) -> DesiredState {
    DesiredState {
        instance,
        is_server: true,
        intent: Intent::FoundRunning,
        since: state.entry_wall(),
        seen: InstanceState::Stopped,
        last_run: None,
        announced_stop: None,
        outage: None,
    }
}

fn hand_over_to_evacuation(state: &mut State, name: &HostId) {
    for id in state.servers_of(name) {
        // Nova may have a server as stopped that was waiting for its restart. It still counts as one that ran.
        let was_down = state.desired.remove(&id).is_some_and(|desired| desired.outage.is_some());
        if was_down && let Some(host) = state.hosts.get_mut(name) {
            host.service.servers.ran_before.insert(id);
        }
    }
}

/// Drops the records on hosts that the entry has removed, or has taken out of Nova's segments.
pub(super) fn drop_those_of_former_hosts(state: &mut State) {
    let has_servers = |name: &&HostId| state.desired.count(&Group::ServerOf((*name).clone())) > 0;
    let former = state.hosts.written().filter(has_servers).filter(|name| !state.platform(name).is_nova());
    for id in Vec::from_iter(former.flat_map(|name| state.servers_of(name))) {
        state.desired.remove(&id);
    }
}

/// Drops the record of a server that is down, because nobody wants it started.
pub(in crate::state) fn dismiss(state: &mut State, id: InstanceId) {
    if state.desired.get(&id).is_some_and(|desired| desired.is_server && desired.outage.is_some()) {
        state.desired.remove(&id);
    }
}

/// Returns `None` if the step is not valid.
pub(super) fn apply_step(
    state: &mut State,
    id: InstanceId,
    outage: &GuestOutage,
    step: &ReconcileStep,
) -> Option<Vec<Event>> {
    let host = state.host_of_server(state.desired.get(&id)?)?;
    let name = host.id.clone();
    let is_listed = host.service.servers.down.contains_key(&id);
    let is_after_boot = outage.cause == OutageCause::HostBoot;
    match step {
        ReconcileStep::DismissServer => {
            let event = servers::dismiss(state, id);
            dismiss(state, id);
            Some(Vec::from_iter(event))
        }
        ReconcileStep::ListServer(server_name) if !is_listed => {
            // This reason lets the rules of evacuation decide about its restart, and not those of crashes.
            let why = is_after_boot.then_some(Stay::HostIsBack);
            let down = DownServer { name: server_name.clone(), why, ..DownServer::default() };
            state.hosts.get_mut(&name)?.service.servers.down.insert(id, down);
            Some(Vec::new())
        }
        ReconcileStep::Report if is_listed && state.incident_of_guest(id).is_none() => {
            Some(vec![Event::InstanceChanged { instance: id, host: name, what: GuestEvent::Down(outage.cause) }])
        }
        ReconcileStep::Start
            if is_listed && state.may_restart(&name, is_after_boot) && !state.is_restarting_server(host, id) =>
        {
            monitor::queue_notification(state, &name, Failure::Guest(id, FaultKind::Crashed));
            state.edit_outage(id, |state, outage| {
                outage.attempts.asked = outage.attempts.asked.saturating_add(1);
                outage.attempts.last = state.clock();
            });
            Some(Vec::new())
        }
        ReconcileStep::Start
        | ReconcileStep::Evict
        | ReconcileStep::Park
        | ReconcileStep::GiveUp(_)
        | ReconcileStep::Report
        | ReconcileStep::ListServer(_) => None,
    }
}
