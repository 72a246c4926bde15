//! State of libvirt guests from cluster version 4 on: their details, requests, second copies and restarts after a boot.

mod boot;
mod copies;
mod crash;
mod custody;
mod disks;
mod forgotten;
pub(super) mod intent;
mod migration;
mod outage;
pub(super) mod request;
pub(super) mod state_copy;
mod status;
mod storable;
pub(super) mod storage;

use std::collections::BTreeSet;
use std::sync::Arc;

pub(crate) use self::boot::is_readmitted_in_place;
pub(super) use self::boot::{admitted, ended_on_arrival, owner_died};
pub(super) use self::copies::{is_adopted, is_second_copy, may_become_second_copy, second_copies, stopped_copies};
pub(super) use self::crash::{RESTART_WINDOW, failed, restarts_on};
pub use self::forgotten::{FORGOTTEN_MAX, ForgottenGuest};
pub(crate) use self::outage::waits_for_owner;
pub(super) use self::request::{forget, request, request_by_operator};
pub use self::status::{GuestProblem, Presence, ProblemKind};
use super::{Host, HostState, Instance, State};
use crate::{
    AgentReport, Event, GuestAction, GuestEvent, HostId, InstanceId, InstanceReport, InstanceState, LogIndex, Version,
};

impl State {
    /// Returns whether the cluster version in force has the start guard, guests' details and requests.
    pub fn guards_guests(&self) -> bool {
        self.version() >= Version::GUARDS_GUESTS
    }

    /// Returns whether the cluster version in force has state copies, guests' disks and forgotten guests.
    pub fn records_guests(&self) -> bool {
        self.version() >= Version::RECORDS_GUESTS
    }
}

impl InstanceReport {
    /// Returns whether the digest in the details stands for the definition.
    pub fn omits_definition(&self) -> bool {
        self.details.is_some() && self.definition.is_empty()
    }
}

impl Instance {
    /// Returns whether a row may show a definition that is older than the log's: it was listed before the cluster
    /// started the instance there, or the instance died there before it had settled.
    pub(crate) fn is_newer_than(&self, row: &InstanceReport, as_of: Option<LogIndex>) -> bool {
        let may_be_older = as_of < self.started_at || *self.tracking.died_on_arrival;
        row.details.is_some() && !row.state.is_here() && may_be_older
    }

    /// Returns whether the definition and the details of a row are stored already.
    pub(crate) fn has_definition_of(&self, row: &InstanceReport, version: Version) -> bool {
        let is_current = !self.tracking.definition_outdated && *self.definition == *row.definition;
        *self.details == self.details_after(row, version) && (row.omits_definition() || is_current)
    }

    /// Stores the definition and the details of its owner's row.
    pub(super) fn take_definition(&mut self, row: &InstanceReport, version: Version) {
        if row.omits_definition() {
            let [known, listed] = [&self.details, &row.details].map(|details| details.as_ref().map(|all| all.digest));
            self.tracking.definition_outdated |= known != listed;
        } else {
            self.tracking.definition_outdated = false;
            if *self.definition != *row.definition {
                self.definition = Arc::clone(&row.definition);
            }
        }
        let details = self.details_after(row, version);
        if *self.details != details {
            *self.details = details;
        }
    }

    /// Returns whether an open request wants it running or stopped.
    pub fn requested_power(&self) -> Option<bool> {
        self.tracking.requests.iter().find_map(|request| request.action.power())
    }

    /// Returns whether an operator has stopped it while a start order is in flight.
    pub(crate) fn is_start_cancelled(&self) -> bool {
        self.assignment().is_some() && self.requested_power() == Some(false)
    }

    /// Drops an open request about its power or its migration.
    pub(super) fn drop_power_request(&mut self) {
        self.tracking.requests.retain(|request| request.action.is_tag());
    }

    /// Forgets what only mattered until the guest ran again.
    pub(super) fn runs_again(&mut self) {
        let requests = &mut self.tracking.requests;
        requests.retain(|request| request.action.power() != Some(true) && !request.action.is_offline_migration());
        self.tracking.refused_by.clear();
        self.tracking.failure.clear();
        self.tracking.ordered_elsewhere = false;
        self.tracking.undefined = false;
        self.tracking.left_down = false;
        *self.tracking.died_on_arrival = false;
        self.tracking.crashes.is_parked = false;
        *self.tracking.queued_for = None;
        // The answer was given in another run, or to another host.
        if let Some(details) = self.details.as_mut().filter(|details| *details.answers) {
            *Arc::make_mut(details).answers = false;
        }
    }

    pub(super) fn event(&self, what: GuestEvent) -> Event {
        Event::InstanceChanged { instance: self.id, host: self.owner.clone(), what }
    }
}

/// Returns the guests of a host whose `undefined` flag a report changes.
pub(crate) fn definedness_changes(state: &State, host: &HostId, report: &AgentReport) -> Vec<InstanceId> {
    if report.details.is_none() {
        return Vec::new();
    }
    let listed: BTreeSet<InstanceId> = report.instances.iter().map(|row| row.id).collect();
    let settled = state.instances_of(host).filter(|row| row.recovery.is_none());
    let is_gone = |row: &Instance| !listed.contains(&row.id) && row.state != InstanceState::Running;
    settled.filter(|row| row.tracking.undefined != is_gone(row)).map(|row| row.id).collect()
}

/// Compares its owner's row with the stored one, before that is replaced: the guest may run again, or wait for a
/// deferred start.
pub(super) fn listed(state: &mut State, at: LogIndex, row: &InstanceReport, newly_running: bool) -> Option<Event> {
    let details = row.details.as_ref()?;
    let known = state.instances.get_mut(&row.id)?;
    if newly_running || (row.state == InstanceState::Running && known.state != InstanceState::Running) {
        // The list that shows it running may come before the result of the request.
        let start = known.tracking.requests.iter().find(|open| open.action.power() == Some(true));
        let start = start.filter(|open| open.action != GuestAction::Evict);
        let done = start.map(|open| known.event(GuestEvent::Done(open.action.clone())));
        known.runs_again();
        return done;
    }
    if row.state == InstanceState::Stopped && known.state != InstanceState::Stopped {
        // Its owner has stopped it. After a hang or for a move, the agent may have.
        known.tracking.requests.retain(|open| open.action.crash_delay().is_none());
        known.tracking.crashes.is_parked = false;
    }
    let was_deferred = known.details.as_ref().is_some_and(|known| known.start_deferred);
    let is_down = matches!(row.state, InstanceState::Stopped | InstanceState::Crashed);
    let is_wanted = details.start_deferred && !was_deferred && is_down;
    let is_open = known.tracking.requests.iter().any(|open| open.action == GuestAction::Autostart);
    (is_wanted && !is_open).then(|| known.open_request(at, GuestAction::Autostart))
}

/// Takes what an owner's report says besides its rows.
pub(super) fn reported(state: &mut State, at: LogIndex, host: &HostId, report: &AgentReport) -> Vec<Event> {
    for id in definedness_changes(state, host, report) {
        let Some(row) = state.instances.get_mut(&id) else { continue };
        row.tracking.undefined = !row.tracking.undefined;
        // The cluster does not bring back a guest that its owner deleted.
        if row.tracking.undefined && row.details.as_ref().is_some_and(|details| !details.transient) {
            row.tracking.requests.retain(|open| !open.action.is_automatic() && !open.action.is_remedy());
        }
    }
    let results = report.details.iter().flat_map(|details| &details.results);
    let mut events = Vec::new();
    for result in results {
        let owned = state.instance(&result.instance).filter(|row| row.owner == *host);
        let open = owned.and_then(|row| row.tracking.requests.iter().find(|open| open.token == result.token));
        let action = open.map(|open| open.action.clone());
        events.extend(request::finish(state, at, host, result));
        events.extend(action.map(|action| crash::answered(state, at, &action, result)).unwrap_or_default());
    }
    events
}

/// Returns the event that says what a recovery on `target` leaves on the guest's former host.
pub(super) fn state_left_behind(state: &State, id: InstanceId, target: &HostId) -> Option<Event> {
    let row = state.instance(&id).filter(|row| row.owner != *target)?;
    let host = state.host(target)?;
    let segment = state.segment(host.segment()?)?;
    let local = row.details.as_ref()?.files.iter().filter(|file| !segment.placement.is_shared(file));
    let mut kinds: BTreeSet<_> = local.map(|file| file.kind).collect();
    kinds.retain(|kind| row.missing_copy(*kind).is_some() || !host.restores_state());
    let what = (!kinds.is_empty()).then_some(GuestEvent::StateLeftBehind(kinds))?;
    Some(Event::InstanceChanged { instance: id, host: target.clone(), what })
}

/// Returns whether the log takes a host's reports as those of an owner.
fn is_in_service(host: &Host) -> bool {
    matches!(host.state, HostState::New | HostState::Up { .. })
}
