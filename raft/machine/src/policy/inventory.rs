//! Inventory comparison: deciding whether an agent's report has to go into the log.
//!
//! A report holds an inventory, the list of the guests on a host. Most reports repeat what the log knows, so a
//! controller proposes only those for which [`differs`] is true. The checks here mirror the code that applies a report
//! (`state/host.rs` and `state/instance/report.rs`), and must change with it.

use std::collections::BTreeSet;

use crate::command::{AgentReport, InstanceReport, moving_guests, postdates, predates, present_guests};
use crate::id::{BootId, HostId, InstanceId, SystemUuid};
use crate::outcome::InstanceState;
use crate::state::guest::RecordRules;
use crate::state::{AgentFacts, Host, HostState, Instance, State, definedness_changes};
use crate::time::Millis;
use crate::token::LogIndex;

/// Returns whether applying a host's report would change the state.
pub fn differs(state: &State, id: &HostId, report: &AgentReport) -> bool {
    let Some(host) = state.host(id) else { return false };
    // A host's first report is always news.
    let Some(stored) = &host.agent else { return true };
    // Parts that the log would not store must not count, or the report would differ for ever.
    let report = &*state.storable(report);
    let report = &*state.applicable_report(id, report);

    // A report from another machine would be rejected each time.
    if host.state != HostState::New && contradict(stored.system_uuid, report.system_uuid) {
        return false;
    }
    // The report was delayed, and the log has a later one.
    if stored.is_newer_than(report) || stored.earlier.contains(&report.boot) {
        return false;
    }
    // Another boot counts only if its report proves it to be the later one. The agent is asked for such a report.
    if let Some(since) = state.new_boot_since(id, report.boot) {
        return postdates(report.as_of, since);
    }

    if !matches_facts(stored, report) || state.has_news_of_definitions(id, report) {
        return true;
    }
    if state.has_news_of_arrivals(id, report) || !state.found_again(id, report).is_empty() {
        return true;
    }
    if report.instances.iter().any(|listed| guest_differs(state, host, stored, report, listed)) {
        return true;
    }
    // The same list of guests is news if a decision waits for an inventory as recent as this one.
    if state.refreshes_inventory(id, report) || state.advances_claim(id, report) || state.answers_for_target(id, report)
    {
        return true;
    }
    if !host.may_own_guests_in(report.boot) {
        return false;
    }
    lacks_an_expected_guest(state, id, stored, report)
        || !definedness_changes(state, id, report).is_empty()
        || answers_a_request(state, id, report)
}

/// Returns whether a report says the same about its host, and about which guests are there, as the stored facts.
fn matches_facts(stored: &AgentFacts, report: &AgentReport) -> bool {
    stored.boot == report.boot
        && (report.system_uuid.is_none() || stored.system_uuid == report.system_uuid)
        && stored.memory_mib == report.memory_mib
        && stored.cannot_refuse == report.cannot_refuse
        && stored.running == present_guests(report)
        && stored.moving == moving_guests(report)
        && stored.details == report.details
}

/// Returns whether a listed guest would be registered, complete its recovery, be updated, or change its owner.
fn guest_differs(
    state: &State,
    host: &Host,
    stored: &AgentFacts,
    report: &AgentReport,
    listed: &InstanceReport,
) -> bool {
    let may_own = host.may_own_guests_in(report.boot);
    let Some(known) = state.instance(&listed.id) else { return may_own && state.registers(listed) };
    if known.is_unconfirmed() && listed.state == InstanceState::Running {
        return may_own;
    }
    let runs_here = listed.state == InstanceState::Running && known.is_located_by(report.as_of);
    if let Some(assignment) = known.assignment()
        && assignment.host == host.id
        && assignment.boot == report.boot
    {
        return runs_here;
    }
    if known.recovery.is_some() {
        return false;
    }
    if known.owner == host.id {
        return may_own && !is_up_to_date(known, listed, report.as_of, state.record_rules(known));
    }
    // The guest belongs to another host, and changes its owner if it has migrated here.
    runs_here
        && host.up_boot() == Some(report.boot)
        && !predates(report.as_of, stored.heard_again_at)
        && state.is_last_to_list(host, known, report.as_of)
        && state.has_released(&known.owner, listed.id)
}

/// Returns whether a guest's record has nothing to learn from what its owner lists.
fn is_up_to_date(known: &Instance, listed: &InstanceReport, as_of: Option<LogIndex>, rules: RecordRules) -> bool {
    if known.is_newer_than(listed, as_of) {
        return true;
    }
    known.name == listed.name
        && known.ha_enabled == listed.ha_enabled
        && known.priority == listed.priority
        && (known.memory_mib == listed.memory_mib || known.keeps_record(listed, rules))
        && known.state == known.state_by(listed, as_of, rules)
        && known.has_definition_of(listed, rules)
}

/// Returns whether a report lacks one of its host's guests, which would then be marked as stopped.
fn lacks_an_expected_guest(state: &State, host: &HostId, stored: &AgentFacts, report: &AgentReport) -> bool {
    let listed: BTreeSet<InstanceId> = report.instances.iter().map(|listed| listed.id).collect();
    state.instances_of(host).any(|guest| guest.is_expected_in(report, &stored.running) && !listed.contains(&guest.id))
}

/// Returns whether a report carries a result that would close an open request to this host.
fn answers_a_request(state: &State, host: &HostId, report: &AgentReport) -> bool {
    let Some(details) = report.details.as_ref() else { return false };
    for result in &details.results {
        let Some(guest) = state.instance(&result.instance) else { continue };
        let mut to_this_host = guest.tracking.requests.iter().filter(|request| guest.addressee(request) == host);
        let Some(request) = to_this_host.find(|request| request.token == result.token) else { continue };
        if result.failure.is_empty() || !state.restarts().is_retried_by_agent(&request.action) {
            return true;
        }
    }
    false
}

/// Returns when the stored inventory of a host was taken, if it is from this boot.
pub fn listed_in(state: &State, host: &HostId, boot: BootId) -> Option<Millis> {
    let facts = state.host(host)?.agent.as_ref()?;
    if facts.boot == boot { Some(facts.listed) } else { None }
}

/// Returns whether two system UUIDs are both known and differ.
pub fn contradict(known: Option<SystemUuid>, reported: Option<SystemUuid>) -> bool {
    known.is_some() && reported.is_some() && known != reported
}

#[cfg(test)]
mod tests;
