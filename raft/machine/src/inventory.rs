//! Inventory comparison: whether an agent's report would change the state, and so has to be proposed.

use std::collections::BTreeSet;

use crate::state::definedness_changes;
use crate::{
    AgentReport, BootId, Host, HostId, HostState, Instance, InstanceId, InstanceReport, InstanceState, LogIndex,
    Millis, State, SystemUuid, Version,
};

/// Returns whether applying a report would change the state. It mirrors what the machine does with one.
pub fn differs(state: &State, id: &HostId, report: &AgentReport) -> bool {
    let Some(host) = state.host(id) else { return false };
    let report = &*state.storable(report);
    let report = &*state.applicable_report(id, report);
    let machine = host.agent.as_ref().and_then(|facts| facts.system_uuid);
    if host.state != HostState::New && contradict(machine, report.system_uuid) {
        // The machine refuses the whole report, each time.
        return false;
    }
    if host.agent.as_ref().is_some_and(|facts| facts.is_newer_than(report) || facts.earlier.contains(&report.boot)) {
        return false;
    }
    if let Some(since) = state.new_boot_since(id, report.boot) {
        // The agent is asked for an inventory that proves this boot to be the later one.
        return report.as_of >= Some(since);
    }
    let running: BTreeSet<InstanceId> = listed(report, InstanceState::is_here).collect();
    let moving: BTreeSet<InstanceId> = listed(report, |state| state == InstanceState::Moving).collect();
    let facts_agree = host.agent.as_ref().is_some_and(|facts| {
        facts.boot == report.boot
            && (report.system_uuid.is_none() || facts.system_uuid == report.system_uuid)
            && facts.memory_mib == report.memory_mib
            && facts.cannot_refuse == report.cannot_refuse
            && facts.running == running
            && facts.moving == moving
            && facts.details == report.details
    });
    if !facts_agree {
        return true;
    }
    let may_own = match host.state {
        HostState::New => true,
        HostState::Up { boot } => boot == report.boot,
        HostState::Lost { .. } | HostState::Fencing { .. } | HostState::Fenced { .. } => false,
    };
    report.instances.iter().any(|row| row_differs(state, host, report, row, may_own))
        || state.refreshes_inventory(id, report)
        || (may_own && some_are_missing(state, id, &running, report))
        || state.advances_claim(id, report)
        || state.answers_for_target(id, report)
        || (may_own && !definedness_changes(state, id, report).is_empty())
        || (may_own && answers_a_request(state, id, report))
}

/// Returns when the stored inventory of a host was taken, if it is from this boot.
pub fn listed_in(state: &State, host: &HostId, boot: BootId) -> Option<Millis> {
    let facts = state.host(host).and_then(|host| host.agent.as_ref()).filter(|facts| facts.boot == boot);
    facts.map(|facts| facts.listed)
}

fn listed(report: &AgentReport, is_in: impl Fn(InstanceState) -> bool) -> impl Iterator<Item = InstanceId> {
    report.instances.iter().filter(move |row| is_in(row.state)).map(|row| row.id)
}

/// Returns whether two system UUIDs are both known and differ.
pub fn contradict(known: Option<SystemUuid>, reported: Option<SystemUuid>) -> bool {
    known.zip(reported).is_some_and(|(known, reported)| known != reported)
}

fn row_differs(state: &State, host: &Host, report: &AgentReport, row: &InstanceReport, may_own: bool) -> bool {
    let Some(known) = state.instance(&row.id) else { return may_own && state.registers(row) };
    let is_running = row.state == InstanceState::Running;
    if known.assignment().is_some_and(|to| to.host == host.id && to.boot == report.boot) {
        return is_running && known.is_located_by(report.as_of);
    }
    if known.owner == host.id {
        return may_own && known.recovery.is_none() && !agrees(known, row, report.as_of, state.version());
    }
    let may_move = is_running && known.recovery.is_none() && host.up_boot() == Some(report.boot);
    let is_last = known.is_located_by(report.as_of) && state.is_last_to_list(host, known, report.as_of);
    may_move && is_last && is_current(host, report) && state.has_released(&known.owner, row.id)
}

/// Returns whether a report was made after its host last came back from being lost.
fn is_current(host: &Host, report: &AgentReport) -> bool {
    let heard_again = host.agent.as_ref().map(|facts| facts.heard_again_at);
    report.as_of.is_none_or(|as_of| heard_again.is_none_or(|since| since <= as_of))
}

fn agrees(known: &Instance, row: &InstanceReport, as_of: Option<LogIndex>, version: Version) -> bool {
    if known.is_newer_than(row, as_of) {
        return true;
    }
    known.name == row.name
        && known.ha_enabled == row.ha_enabled
        && known.priority == row.priority
        && known.memory_mib == row.memory_mib
        && known.state == known.state_after(row.state, as_of)
        && known.has_definition_of(row, version)
}

fn answers_a_request(state: &State, host: &HostId, report: &AgentReport) -> bool {
    report.details.iter().flat_map(|details| &details.results).any(|result| {
        let Some(row) = state.instance(&result.instance) else { return false };
        let open = row.tracking.requests.iter().find(|open| open.token == result.token && row.addressee(open) == host);
        open.is_some_and(|open| result.failure.is_empty() || !open.action.is_automatic())
    })
}

fn some_are_missing(state: &State, id: &HostId, running: &BTreeSet<InstanceId>, report: &AgentReport) -> bool {
    let mut reported: Option<BTreeSet<InstanceId>> = None;
    state
        .instances_of(id)
        .filter(|row| row.recovery.is_none() && row.state.dies_with_its_owner())
        .filter(|row| row.could_be_missing(running, report))
        .any(|row| {
            let reported = reported.get_or_insert_with(|| report.instances.iter().map(|row| row.id).collect());
            !reported.contains(&row.id)
        })
}

#[cfg(test)]
mod tests;
