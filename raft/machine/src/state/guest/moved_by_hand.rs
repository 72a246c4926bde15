//! Guests that a migration has taken away which the cluster did not order (rule 90 in deploy/docs/safety.md).
//!
//! libvirt does not name a migration's target, so such a guest may run outside the cluster. Any host's report counts, be
//! that host lost or not the guest's owner. An earlier inventory of another host does not show where the guest went: it may
//! be from an earlier stay. So the guest is noted until a host runs it in an inventory from after that report, or an
//! operator starts it. The hosts that list the guest are asked for such an inventory.
//!
//! Invariant: a guest that is noted has no recovery. If its owner dies, it is down until a host reports it or an operator
//! decides.

use super::leftovers::Group;
use super::unpaired;
use crate::command::{AgentReport, InstanceReport, postdates};
use crate::event::Event;
use crate::id::{HostId, InstanceId};
use crate::outcome::InstanceState;
use crate::state::{AgentFacts, Host, State, may_run_on, recovery};
use crate::token::LogIndex;

impl State {
    /// Returns whether a guest was moved by hand, and no host has run it since.
    pub(super) fn is_moved_by_hand(&self, id: InstanceId) -> bool {
        self.definitions.group(&Group::MovedByHand(id)).next().is_some()
    }

    /// Returns the noted guests that a report shows to run on its sender.
    pub(crate) fn found_again(&self, host: &HostId, report: &AgentReport) -> Vec<InstanceId> {
        let is_leaving =
            |id: &InstanceId| self.definitions_on(host).is_some_and(|row| row.report.leaving.contains_key(id));
        let runs =
            |id: &InstanceId| report.instances.iter().any(|row| row.id == *id && row.state == InstanceState::Running);
        let notes =
            self.moved_by_hand().filter(|(_, id, at)| postdates(report.as_of, *at) && runs(id) && !is_leaving(id));
        notes.map(|(_, id, _)| id).collect()
    }

    /// Returns the hosts that are asked whether they still run such a guest, each with the entry to postdate.
    pub(in crate::state) fn hosts_to_search(&self) -> impl Iterator<Item = (&HostId, LogIndex)> {
        self.moved_by_hand().flat_map(move |(_, id, at)| {
            let runs_it = move |host: &&Host| host.agent.as_ref().is_some_and(|facts| facts.runs(&id));
            may_run_on(self, id).filter(|host| host.up_boot().is_some()).filter(runs_it).map(move |host| (&host.id, at))
        })
    }

    /// Returns each note, with the host whose row has it.
    fn moved_by_hand(&self) -> impl Iterator<Item = (&HostId, InstanceId, LogIndex)> {
        let rows = self.definitions.group(&Group::AnyMovedByHand);
        rows.flat_map(|row| row.unpaired.moved_by_hand.iter().map(move |(id, at)| (&row.host, *id, *at)))
    }
}

/// Notes that a host has migrated a protected guest away, unless the cluster has ordered that.
pub(in crate::state) fn note(state: &mut State, at: LogIndex, id: InstanceId, source: &HostId) {
    if !state.guards_disks() {
        return;
    }
    if let Some(guest) = state.instance(&id).filter(|guest| guest.ha_enabled && !state.is_sent_from(guest, source)) {
        store(state, at, id, &guest.owner.clone());
    }
}

fn store(state: &mut State, at: LogIndex, id: InstanceId, owner: &HostId) {
    end(state, id);
    state.edit_definitions(owner, |row| row.unpaired.moved_by_hand.extend([(id, at)]));
}

/// Drops the note of a guest.
pub(super) fn end(state: &mut State, id: InstanceId) {
    for host in Vec::from_iter(state.definitions.group(&Group::MovedByHand(id)).map(|row| row.host.clone())) {
        state.edit_definitions(&host, |row| row.unpaired.moved_by_hand.retain(|noted, _| *noted != id));
    }
}

/// Notes the guests that have left a host since its former inventory, and drops the notes of those that it runs.
pub(super) fn follow_inventory(
    state: &mut State,
    at: LogIndex,
    host: &HostId,
    report: &AgentReport,
    before: Option<&AgentFacts>,
) {
    for id in state.found_again(host, report) {
        end(state, id);
    }
    let Some(before) = before.filter(|facts| facts.boot == report.boot) else { return };
    let gone = report.instances.iter().filter(|listed| shows_departure(state, host, before, listed));
    for id in Vec::from_iter(gone.map(|listed| listed.id)) {
        note(state, at, id, host);
    }
}

/// Returns whether a host that had a guest lists it as gone. A guest is also listed as moving while it starts, while it
/// arrives, and while a migration switches over.
fn shows_departure(state: &State, host: &HostId, before: &AgentFacts, listed: &InstanceReport) -> bool {
    let is_owner = || state.instance(&listed.id).is_some_and(|guest| guest.owner == *host);
    match listed.state {
        InstanceState::Migrated => before.runs(&listed.id) || (before.running.contains(&listed.id) && is_owner()),
        InstanceState::Moving => before.runs(&listed.id) && !is_owner(),
        InstanceState::Running | InstanceState::Stopped | InstanceState::Crashed => false,
    }
}

/// Ends the recoveries of the noted guests, and keeps each note with the guest's owner. This runs
/// after every entry, because many entries make a guest wait for a target.
pub(in crate::state) fn follow(state: &mut State, at: LogIndex) -> Vec<Event> {
    let mut events = Vec::new();
    for (holder, id, noted_at) in Vec::from_iter(state.moved_by_hand().map(|(host, id, at)| (host.clone(), id, at))) {
        let Some(guest) = state.instance(&id) else {
            end(state, id);
            continue;
        };
        if guest.recovery.is_some() {
            match guest.assignment().map(|order| order.host.clone()) {
                // That start may have taken effect, so the target answers for the guest from now on.
                Some(target) => events.extend(recovery::complete_elsewhere(state, at, id, &target)),
                None => events.extend(recovery::cancel(state, at, id)),
            }
            unpaired::leave_to_a_person(state, at, id);
        }
        if let Some(owner) = state.instance(&id).map(|guest| guest.owner.clone()).filter(|owner| *owner != holder) {
            store(state, noted_at, id, &owner);
        }
    }
    events
}
