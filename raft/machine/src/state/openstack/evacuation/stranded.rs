//! Servers that may run on another host: their evacuation failed there, that host died meanwhile, or a migration
//! between the two hosts was cut off.
//!
//! Nova reports a failure also for a guest that has booted there. So the server is evacuated only once the other host
//! is proven dead, or has ended its part and lists no process of the server.

use serde::{Deserialize, Serialize};

use super::{EvacuationStage, Evacuee, and_finished, down};
use crate::command::AgentReport;
use crate::event::Event;
use crate::guest::GuestEvent;
use crate::id::{HostId, InstanceId};
use crate::openstack::evacuation::{CutOffMove, NovaInstance, Stay, TargetAttempt};
use crate::state::openstack::servers;
use crate::state::{HostState, State, vote};
use crate::token::{LogIndex, Token};
use crate::version::Version;

/// A server is left to an operator after this many failures on targets. With the backoff they take about 15 minutes.
const FAILURES_MAX: u32 = 5;

/// The evacuations of one server that failed on a target.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct TargetFailures {
    /// How many there were.
    pub count: u32,
    /// The last one with the entry that recorded it, while the guest may run there.
    pub open: Option<(LogIndex, TargetAttempt)>,
}

impl State {
    /// Returns whether a host is proven dead, and is not known to have booted since.
    pub fn is_proven_dead(&self, name: &HostId) -> bool {
        let Some(host) = self.host(name) else { return false };
        matches!(host.state, HostState::Fenced { .. })
            && self.fenced_but_alive(host).is_none()
            && !vote::is_back(self, name)
    }

    /// Returns whether a host is proven dead and cannot write a server's disks. A blocklisting stops only some servers.
    pub fn is_proven_dead_for(&self, name: &HostId, server: InstanceId) -> bool {
        self.is_proven_dead(name) && self.host(name).is_some_and(|host| !host.may_write_server(server))
    }

    fn stranded(&self) -> impl Iterator<Item = (Token, &Evacuee, &(LogIndex, TargetAttempt))> {
        let evacuees = self.evacuations().flat_map(|row| row.evacuees.values().map(|evacuee| (row.fence, evacuee)));
        evacuees.filter_map(|(token, evacuee)| Some((token, evacuee, evacuee.target_failures.open.as_ref()?)))
    }

    /// Returns the targets that owe an inventory, each with the entry that it must cover.
    pub(in crate::state) fn targets_to_list(&self) -> impl Iterator<Item = (&HostId, LogIndex)> {
        self.stranded().filter_map(|(_, _, (at, attempt))| {
            let agent = self.host(&attempt.target)?.agent.as_ref()?;
            (attempt.has_failed && agent.as_of < Some(*at)).then_some((&attempt.target, *at))
        })
    }

    /// Returns whether a report is such an inventory.
    pub(crate) fn answers_for_target(&self, host: &HostId, report: &AgentReport) -> bool {
        self.targets_to_list().any(|(target, since)| target == host && report.as_of >= Some(since))
    }
}

/// Records the failure of a server that has just been parked, and returns all events of that result.
pub(super) fn open(
    state: &mut State,
    at: LogIndex,
    token: Token,
    id: InstanceId,
    attempt: &TargetAttempt,
) -> Vec<Event> {
    let Some(row) = state.evacuations.get_mut(&token) else { return Vec::new() };
    let Some(evacuee) = row.evacuees.get_mut(&id) else { return Vec::new() };
    evacuee.target_failures.count += 1;
    evacuee.target_failures.open = Some((at, attempt.clone()));
    let source = row.host.clone();
    let names_target = state.version() >= Version::FINISHES_EVACUATIONS && !attempt.fault.is_empty();
    if let Some(server) = state.hosts.get_mut(&source).and_then(|host| host.service.servers.down.get_mut(&id)) {
        server.fault =
            if names_target { format!("{}, on {}", attempt.fault, attempt.target) } else { attempt.fault.clone() };
    }
    let why = match (attempt.has_failed, attempt.fault.as_str()) {
        (false, _) => "the host died",
        (true, "") => "Nova gives no reason",
        (true, fault) => fault,
    };
    let what = GuestEvent::EvacuationFailed(why.into());
    let mut events = vec![Event::InstanceChanged { instance: id, host: attempt.target.clone(), what }];
    events.extend(retry_stranded(state));
    if state.evacuee(&token, &id).is_some_and(|evacuee| evacuee.target_failures.open.is_some()) {
        events.extend(and_finished(
            state,
            token,
            Event::InstanceStays { instance: id, host: source, token, why: Stay::Unclear },
        ));
    }
    events
}

/// Records a migration that was cut off, and has the host at its other end list what runs there.
pub(super) fn open_cut_off(
    state: &mut State,
    at: LogIndex,
    token: Token,
    id: InstanceId,
    cut_off: &CutOffMove,
) -> Vec<Event> {
    let Some(row) = state.evacuations.get_mut(&token) else { return Vec::new() };
    let Some(evacuee) = row.evacuees.get_mut(&id) else { return Vec::new() };
    let NovaInstance { state: nova_state, has_local_disk, restore, tags_unread, .. } = cut_off.instance;
    evacuee.instance =
        NovaInstance { state: nova_state, has_local_disk, restore, tags_unread, ..evacuee.instance.clone() };
    // The other host starts nothing more: each step that is left would need an order from the dead one.
    let attempt =
        TargetAttempt { migration: 0, target: cut_off.other_host.clone(), has_failed: true, fault: String::new() };
    evacuee.target_failures.open = Some((at, attempt));
    retry_stranded(state)
}

/// Schedules an evacuation of each server that is now known not to run on the other host.
pub(in crate::state) fn retry_stranded(state: &mut State) -> Vec<Event> {
    let mut cleared = Vec::new();
    for (token, evacuee, (at, attempt)) in state.stranded() {
        let id = evacuee.instance.id;
        let is_absent = attempt.has_failed && servers::is_shown_absent(state, &attempt.target, id, *at);
        if is_absent || state.is_proven_dead_for(&attempt.target, id) {
            cleared.push((token, id));
        }
    }
    let mut events = Vec::new();
    for (token, id) in cleared {
        events.extend(retry(state, token, id));
        down::result(state, token, id);
    }
    events
}

fn retry(state: &mut State, token: Token, id: InstanceId) -> Option<Event> {
    let clock = state.clock();
    let host = state.evacuations.get(&token)?.host.clone();
    let platform = state.platform(&host);
    let evacuee = state.evacuations.get_mut(&token)?.evacuees.get_mut(&id)?;
    let (_, attempt) = evacuee.target_failures.open.take()?;
    if evacuee.target_failures.count == 0 {
        // Its migration was cut off. It now gets the treatment of any other server, in which it may have to stay.
        *evacuee = Evacuee { not_before: clock, ..Evacuee::of(&evacuee.instance, platform) };
        return Some(Event::InstanceStays { instance: id, host, token, why: evacuee.stays()? });
    }
    evacuee.instance.last_migration = evacuee.instance.last_migration.max(attempt.migration);
    evacuee.instance.harmless_to = evacuee.instance.last_migration;
    if !attempt.has_failed {
        // The server is not at fault, so there is nothing to wait out.
        evacuee.not_before = clock;
    }
    let why = if evacuee.target_failures.count < FAILURES_MAX { Stay::Failed } else { Stay::FailedTooOften };
    evacuee.stage = EvacuationStage::Stays(why);
    evacuee.told = Some(why);
    Some(Event::InstanceStays { instance: id, host, token, why })
}
