//! Locating a guest by the hosts' inventories.

use std::collections::BTreeSet;

use crate::state::{AgentFacts, Host, HostState, Instance, State};
use crate::{AgentReport, BootId, HostId, InstanceId, LogIndex};

/// Returns the hosts with a stale inventory, each with the entry that a new one must postdate: a change of owner,
/// another host's inventory, or their own return from being lost.
pub(in crate::state) fn stale_inventories(state: &State) -> impl Iterator<Item = (&HostId, LogIndex)> {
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

pub(in crate::state) fn may_run(state: &State, host: &Host, id: InstanceId) -> bool {
    host.agent.as_ref().is_some_and(|agent| agent.running.contains(&id) && !is_over(state, host, agent.boot))
}

/// Returns the instances that any host may still run. Nothing else has to be looked for on every host.
pub(crate) fn listed_anywhere(state: &State) -> BTreeSet<InstanceId> {
    let lists = state.hosts.values().filter_map(|host| Some((host, host.agent.as_ref()?)));
    let living = lists.filter(|(host, agent)| !is_over(state, host, agent.boot));
    living.flat_map(|(_, agent)| agent.running.iter().copied()).collect()
}

/// Returns whether a boot of a host is proven over.
pub(in crate::state) fn is_over(state: &State, host: &Host, boot: BootId) -> bool {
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
pub(super) fn is_proven_off(state: &State, host: &HostId) -> bool {
    state.hosts.get(host).is_some_and(|host| matches!(host.state, HostState::Fenced { .. }))
}

/// Returns whether a start on this host would be the only copy, as far as agents have listed what runs.
pub(super) fn is_free_for(state: &State, id: InstanceId, target: &HostId) -> bool {
    may_run_on(state, id).all(|host| host.id == *target)
}
