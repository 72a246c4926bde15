//! Libvirt guests in the replicated state, from cluster version 4 on.
//!
//! Each guest has one *owner*, the only host that may run it. The owner's agent reports an inventory, which has one
//! *listing* ([`InstanceReport`]) for each guest. This file updates a stored guest ([`Instance`]) from those reports.
//!
//! | module | subject |
//! | --- | --- |
//! | `request`, `migration` | requests to start, stop, tag or move a guest |
//! | `record`, `targets` | the text that is started, and whether other hosts could start it |
//! | `crash` | guests that fail on a healthy host |
//! | `restarts`, `until_version_6` | how each cluster version restarts guests |
//! | `boot`, `outage`, `copies` | guests of a host that reboots or returns from a fence |
//! | `storage`, `segment_storage`, `disks`, `state_copy` | disks, TPM state and UEFI variables |
//! | `lost_settings`, `forgotten` | old definitions that turn up again |
//! | `leftovers` | definitions on former hosts, stale records, and snapshot records |
//! | `moved_by_hand` | guests that were moved by hand, and that no host has run since |
//! | `unpaired` | migrations of which the log knows only one end |
//! | `protect_all` | segments that protect all their guests |
//! | `restored` | guests after a restore of the cluster |
//! | `presence` | whether a guest really runs |
//! | `storable` | reports under older cluster versions |

mod boot;
mod copies;
pub(crate) mod crash;
pub(crate) mod disks;
mod forgotten;
pub(crate) mod leftovers;
pub(super) mod lost_settings;
pub(crate) mod migration;
pub(super) mod moved_by_hand;
mod outage;
mod presence;
pub(super) mod protect_all;
pub(super) mod record;
pub(super) mod request;
pub(super) mod restarts;
mod restored;
pub(super) mod segment_storage;
pub(super) mod state_copy;
mod storable;
pub(super) mod storage;
pub(super) mod targets;
pub(super) mod unpaired;
mod unprotected;
mod until_version_6;

use std::collections::BTreeSet;
use std::sync::Arc;

pub(crate) use self::boot::{boot_holds_guests, is_readmitted_in_place};
pub(super) use self::boot::{request_starts_after_boot, resolve_requests_of_fenced_host, restart_arrived_guest};
pub(super) use self::copies::{is_adopted, is_second_copy, may_become_second_copy, second_copies, stopped_copies};
pub(super) use self::crash::{RESTART_WINDOW, evict_stalled, may_restart_on, record_failure};
pub use self::forgotten::{FORGOTTEN_MAX, ForgottenGuest};
pub(crate) use self::outage::waits_for_owner;
pub use self::presence::Presence;
pub(crate) use self::record::RecordRules;
pub(super) use self::request::{forget, request, request_by_operator};
use super::{Host, HostState, Instance, State};
use crate::command::{AgentReport, InstanceReport};
use crate::event::Event;
use crate::guest::{GuestAction, GuestEvent, GuestRequest};
use crate::id::{HostId, InstanceId};
use crate::outcome::InstanceState;
use crate::token::LogIndex;
use crate::version::Version;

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

impl Host {
    /// Returns whether the host's agent is new enough to report details and to carry out requests.
    pub(crate) fn takes_guest_requests(&self) -> bool {
        self.agent.as_ref().is_some_and(|agent| agent.details.is_some())
    }

    /// Returns whether the host's agent has reported that libvirt runs the start guard.
    pub(crate) fn runs_start_guard(&self) -> bool {
        let Some(agent) = &self.agent else { return false };
        agent.details.as_ref().is_some_and(|details| !details.guard_missing)
    }
}

impl InstanceReport {
    /// Returns whether the agent left the definition out, and sent only its digest in the details.
    pub fn omits_definition(&self) -> bool {
        self.details.is_some() && self.definition.is_empty()
    }
}

impl Instance {
    /// Returns whether a listing may show an older definition than the log has. `as_of` is the last entry that the
    /// agent knew before it took the inventory.
    pub(crate) fn is_newer_than(&self, listing: &InstanceReport, as_of: Option<LogIndex>) -> bool {
        if listing.details.is_none() || listing.state.is_here() {
            return false;
        }
        // In both cases the host may still have the definition from an earlier stay of the guest.
        let was_listed_before_start = as_of < self.started_at;
        was_listed_before_start || *self.tracking.died_on_arrival
    }

    /// Returns whether the definition and the details of a listing are stored already.
    pub(crate) fn has_definition_of(&self, listing: &InstanceReport, rules: RecordRules) -> bool {
        if *self.details != self.details_after(listing, rules) {
            return false;
        }
        if listing.omits_definition() || self.keeps_record(listing, rules) {
            return true;
        }
        !self.tracking.definition_outdated && *self.definition == *listing.definition
    }

    /// Stores the definition, the memory and the details that the guest's owner has listed.
    pub(super) fn store_definition(&mut self, listing: &InstanceReport, rules: RecordRules) {
        self.forget_refusals_after_edit(listing);
        let details = self.details_after(listing, rules);
        if self.keeps_record(listing, rules) {
            *self.details = details;
            return;
        }
        self.memory_mib = listing.memory_mib;
        if listing.omits_definition() {
            let stored_digest = self.details.as_ref().map(|details| details.digest);
            let listed_digest = listing.details.as_ref().map(|details| details.digest);
            // Equal digests must not clear the flag: the new digest is stored below, even without its definition.
            if stored_digest != listed_digest {
                self.tracking.definition_outdated = true;
            }
        } else {
            self.tracking.definition_outdated = false;
            if *self.definition != *listing.definition {
                self.definition = Arc::clone(&listing.definition);
            }
        }
        if *self.details != details {
            *self.details = details;
        }
    }

    /// Returns `Some(true)` if an open request wants the guest running, and `Some(false)` if one wants it stopped.
    pub fn requested_power(&self) -> Option<bool> {
        self.tracking.requests.iter().find_map(|request| request.action.power())
    }

    pub(crate) fn is_requested_to_run(&self) -> bool {
        self.requested_power() == Some(true)
    }

    pub(crate) fn is_requested_to_stop(&self) -> bool {
        self.requested_power() == Some(false)
    }

    /// Returns the open request that wants the guest running.
    pub(crate) fn request_to_run(&self) -> Option<&GuestRequest> {
        self.tracking.requests.iter().find(|request| request.action.wants_running())
    }

    fn has_open_request(&self, action: &GuestAction) -> bool {
        self.tracking.requests.iter().any(|request| request.action == *action)
    }

    /// Returns whether an operator has asked to stop the guest while a recovery's order to start it is in flight.
    pub(crate) fn is_start_cancelled(&self) -> bool {
        self.assignment().is_some() && self.is_requested_to_stop()
    }

    /// Drops an open request to start, stop or migrate the guest. A request to change its tag stays.
    pub(super) fn drop_power_request(&mut self) {
        self.tracking.requests.retain(|request| request.action.is_tag());
    }

    /// Clears the requests, failures and flags that apply only while the guest is down.
    pub(super) fn clear_downtime_records(&mut self) {
        let requests = &mut self.tracking.requests;
        requests.retain(|request| !request.action.wants_running() && !request.action.is_offline_migration());
        self.tracking.refused_by.clear();
        self.tracking.refusals.remove(&self.owner);
        *self.tracking.tries_every_host = false;
        self.tracking.dead_sessions.clear();
        self.tracking.failure.clear();
        self.tracking.ordered_elsewhere = false;
        self.tracking.undefined = false;
        self.tracking.left_down = false;
        *self.tracking.died_on_arrival = false;
        self.tracking.crashes.is_parked = false;
        *self.tracking.queued_for = None;
        // The guest agent's last answer was given in another run, or to another host.
        if let Some(details) = self.details.as_mut()
            && *details.answers
        {
            *Arc::make_mut(details).answers = false;
        }
    }

    pub(super) fn event(&self, what: GuestEvent) -> Event {
        Event::InstanceChanged { instance: self.id, host: self.owner.clone(), what }
    }
}

/// Returns the guests of a host whose `undefined` flag a report flips: they have vanished from the host's inventory, or
/// are back in it.
pub(crate) fn definedness_changes(state: &State, host: &HostId, report: &AgentReport) -> Vec<InstanceId> {
    if report.details.is_none() {
        return Vec::new();
    }
    let listed: BTreeSet<InstanceId> = report.instances.iter().map(|listing| listing.id).collect();
    let mut changed = Vec::new();
    for guest in state.instances_of(host).filter(|guest| guest.recovery.is_none()) {
        // A guest that the log has as running may have been started after the inventory was taken.
        let is_undefined = !listed.contains(&guest.id) && guest.state != InstanceState::Running;
        if guest.tracking.undefined != is_undefined {
            changed.push(guest.id);
        }
    }
    changed
}

/// Closes or opens a guest's requests when its owner lists it as started, as stopped, or with a deferred start.
///
/// It compares the listing with the stored guest, so it must run before the listing is stored. `newly_running` means
/// that the guest runs in this inventory and did not in the host's previous one.
pub(super) fn update_requests_from_listing(
    state: &mut State,
    at: LogIndex,
    listing: &InstanceReport,
    newly_running: bool,
) -> Option<Event> {
    let details = listing.details.as_ref()?;
    let restarts = state.restarts();
    let guest = state.instances.get_mut(&listing.id)?;
    let has_new_state = listing.state != guest.state;

    if newly_running || (has_new_state && listing.state == InstanceState::Running) {
        // The inventory may arrive before the request's result, so it completes the request. An eviction is the
        // exception, because it asks this host to stop the guest.
        let done = match guest.request_to_run() {
            Some(start) if start.action != GuestAction::Evict => {
                Some(guest.event(GuestEvent::Done(start.action.clone())))
            }
            Some(_) | None => None,
        };
        guest.clear_downtime_records();
        return done;
    }

    if has_new_state && listing.state == InstanceState::Stopped {
        restarts.listed_as_stopped(guest);
    }

    // The start guard defers a start on a host that is not admitted yet. The cluster then owes the guest that start.
    let was_deferred = guest.details.as_ref().is_some_and(|stored| stored.start_deferred);
    let is_newly_deferred = details.start_deferred && !was_deferred;
    let is_down = matches!(listing.state, InstanceState::Stopped | InstanceState::Crashed);
    if is_newly_deferred && is_down { restarts.start_deferred(state, at, listing.id) } else { None }
}

/// Applies the rest of a report, after its listings: the guests that it lacks, and the results of requests.
pub(super) fn apply_absences_and_results(
    state: &mut State,
    at: LogIndex,
    host: &HostId,
    report: &AgentReport,
) -> Vec<Event> {
    update_undefined_flags(state, host, report);
    remove_short_lived_guests(state, host);

    let Some(details) = report.details.as_ref() else { return Vec::new() };
    let mut events = Vec::new();
    for result in &details.results {
        events.extend(state.restarts().request_answered(state, at, host, result));
    }
    events
}

fn update_undefined_flags(state: &mut State, host: &HostId, report: &AgentReport) {
    for id in definedness_changes(state, host, report) {
        let Some(guest) = state.instances.get_mut(&id) else { continue };
        guest.tracking.undefined = !guest.tracking.undefined;
        // A persistent guest vanishes when somebody deletes it, and the cluster does not bring it back. A transient
        // guest vanishes whenever it stops.
        let is_persistent = guest.details.as_ref().is_some_and(|details| !details.transient);
        if guest.tracking.undefined && is_persistent {
            guest.tracking.requests.retain(|request| !request.action.is_automatic() && !request.action.is_remedy());
            state.restarts().definition_vanished(state, id);
        }
    }
}

/// Removes the unprotected transient guests that have ended. Tools such as libguestfs make one for each call.
fn remove_short_lived_guests(state: &mut State, host: &HostId) {
    let is_over = |guest: &&Instance| {
        let is_transient = guest.details.as_ref().is_some_and(|details| details.transient);
        let is_of_interest = guest.ha_enabled || *guest.tracking.lost_protection || !guest.tracking.requests.is_empty();
        is_transient && guest.tracking.undefined && guest.state == InstanceState::Stopped && !is_of_interest
    };
    if !state.guards_disks() {
        return;
    }
    for id in Vec::from_iter(state.instances_of(host).filter(is_over).map(|guest| guest.id)) {
        // A guest in a rule or in an incident is one that somebody cares about.
        if state.incident_of_guest(id).is_none() && !state.is_in_a_rule(id) {
            state.remove_instance(id);
        }
    }
}

/// Returns the event that says what a recovery on `target` leaves on the guest's former host.
pub(super) fn state_left_behind(state: &State, id: InstanceId, target: &HostId) -> Option<Event> {
    let guest = state.instance(&id)?;
    if guest.owner == *target {
        return None;
    }
    let target_host = state.host(target)?;
    let segment = state.segment_of(target)?;
    let mut left_behind = BTreeSet::new();
    for file in &guest.details.as_ref()?.files {
        let is_restored_from_copy = guest.missing_copy(file.kind).is_none() && target_host.restores_state();
        if !segment.placement.is_shared(file) && !is_restored_from_copy {
            left_behind.insert(file.kind);
        }
    }
    if left_behind.is_empty() {
        return None;
    }
    Some(Event::InstanceChanged { instance: id, host: target.clone(), what: GuestEvent::StateLeftBehind(left_behind) })
}

/// Returns whether a host is neither lost nor in a fence, so that its reports update its guests.
pub(crate) fn is_in_service(host: &Host) -> bool {
    matches!(host.state, HostState::New | HostState::Up { .. })
}
