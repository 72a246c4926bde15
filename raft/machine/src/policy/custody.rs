//! Views of the state for one host's agent: which guests it may start, and which requests it is to carry out.
//!
//! | view | covers | use |
//! | --- | --- | --- |
//! | [`Custody`] | all guests of the host | Controllers send it. The start guard falls back on it without a quorum. |
//! | [`GuestRecord`] | one guest | The agent reads it through a quorum before it acts on the guest. |
//!
//! Invariant: a registered libvirt guest is [`Location::Here`] only on its owner, in a boot that holds the owner's
//! guests, and never while it is being recovered, evicted or moved offline (rule 34 in deploy/docs/safety.md).

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::added::Added;
use crate::agent::{Custody, CustodyMode, GuestRecord, Location, Ownership};
use crate::guest::{GuestAction, GuestDetails, GuestRequest};
use crate::id::{BootId, HostId, InstanceId};
use crate::monitor::GuestCheckTiming;
use crate::outcome::InstanceState;
use crate::state::guest::{boot_holds_guests, crash, is_in_service};
use crate::state::{Cluster, Host, HostState, Instance, State, may_run_on, monitor, vote};
use crate::token::Token;

impl State {
    /// Returns what a controller sends to an agent that lists these guests.
    ///
    /// It looks at other hosts only during an evacuation or a migration. It therefore leaves out the
    /// [storage of the segment](Self::segment_storage) and the [questions](Self::start_questions), which depend on every guest.
    pub fn custody(&self, name: &HostId, boot: BootId, listed: &[InstanceId]) -> Custody {
        let Some(host) = self.host(name) else { return Custody::default() };
        if self.platform(name).is_nova() {
            nova_custody(self, host, boot, listed)
        } else {
            libvirt_custody(self, host, boot, listed)
        }
    }

    /// Returns what the agent of a host reads about one guest. Unlike [`Self::custody`], it considers the inventories
    /// of all other hosts.
    pub fn guest_record(&self, name: &HostId, id: InstanceId) -> Option<GuestRecord> {
        let host = self.host(name)?;
        let boot = host.agent.as_ref()?.boot;
        let mut record = GuestRecord {
            boot,
            ownership: ownership_for_record(self, host, boot, id),
            is_owner: false,
            details: None,
            requests: Vec::new(),
            definition: String::new(),
            conditions: Added::default(),
            restores: Added::default(),
            died_on_arrival: Added(false),
            seen_at: Added(None),
        };
        if let Some(guest) = self.instance(&id) {
            fill_record(self, host, guest, &mut record);
        } else if let Some((details, conditions)) = self.stale_locks_of(id) {
            // This is a server of Nova that died with its host. The agent asks in order to remove its RBD locks.
            record.details = Some(details);
            *record.conditions = conditions;
        } else {
            record.details = self.watched_server(name, id);
        }
        Some(record)
    }

    /// Returns the images of a server on a frozen host, if this witness is to watch them.
    fn watched_server(&self, witness: &HostId, id: InstanceId) -> Option<Arc<GuestDetails>> {
        let mut lists = self.hosts_witnessed_by(witness).filter_map(|watched| watched.agent.as_ref()?.servers());
        let servers = lists.find(|list| list.has(&id))?;
        Some(Arc::new(GuestDetails { network_disks: Added(servers.disks_of(id)), ..GuestDetails::default() }))
    }
}

fn libvirt_custody(state: &State, host: &Host, boot: BootId, listed: &[InstanceId]) -> Custody {
    let mode = if !may_change_host(state, host) {
        CustodyMode::Observe
    } else if state.guards_guests() {
        CustodyMode::Guard
    } else {
        CustodyMode::AutostartOff
    };
    if !state.guards_guests() {
        return Custody { mode, ..Custody::default() };
    }
    let outdated = state.instances_of(&host.id).filter(|guest| guest.tracking.definition_outdated);
    // An agent that has just started must know which guests are protected before it lists any. And the start guard must
    // know whose disks are this host's, also once their definition is gone.
    let own = state.instances_of(&host.id).filter(|guest| guest.ha_enabled && state.guards_disks());
    let guests = BTreeSet::from_iter(own.map(|guest| guest.id).chain(listed.iter().copied()));
    Custody {
        mode,
        takes_details: true,
        guests: guests.into_iter().map(|id| (id, ownership_for_custody(state, host, boot, id))).collect(),
        requests: due_requests_by_priority(state, host, boot),
        definitions_wanted: outdated.map(|guest| guest.id).collect(),
        unit_restarts: monitor::ordered_restarts(state, host),
        storage: None,
        watched_state: state.watched_state(host, boot),
        stale_locks: BTreeSet::new(),
        awaited: listed.iter().copied().filter(|id| state.is_agent_awaited(*id)).collect(),
        drilled: state.drilled_guests(&host.id),
        feeder: state.feeder_orders(host),
        behind_blocklist: state.guests_behind_blocklist(host, listed),
        guest_checks: guest_check_timing(state, host),
        start_questions: BTreeMap::new(),
        reactions: state.reaction_orders(host),
    }
}

fn nova_custody(state: &State, host: &Host, boot: BootId, listed: &[InstanceId]) -> Custody {
    let mut custody = Custody {
        takes_details: state.guards_guests(),
        unit_restarts: monitor::ordered_restarts(state, host),
        feeder: state.feeder_orders(host),
        behind_blocklist: state.guests_behind_blocklist(host, listed),
        guest_checks: guest_check_timing(state, host),
        reactions: state.reaction_orders(host),
        ..Custody::default()
    };
    if may_change_host(state, host) && state.follows_servers() {
        custody.mode = CustodyMode::Guard;
        // Evacuated servers are guarded even if the host no longer lists them, because nova-compute undefines them
        // before it takes the orders that start them.
        let servers = listed.iter().chain(state.departed(host));
        custody.guests = servers.map(|id| (*id, state.server_ownership(host, boot, *id))).collect();
        custody.stale_locks = state.stale_locks_for(host);
        custody.drilled = state.drilled_guests(&host.id);
    }
    custody
}

/// The cluster only observes a host until it has admitted that host and has been armed once (S11).
fn may_change_host(state: &State, host: &Host) -> bool {
    host.state != HostState::New && state.cluster().is_some_and(Cluster::was_armed)
}

fn guest_check_timing(state: &State, host: &Host) -> GuestCheckTiming {
    match state.segment_of(&host.id) {
        Some(segment) => *segment.policy.guest_checks,
        None => GuestCheckTiming::default(),
    }
}

/// Adds what the log knows about a registered guest to the record that `host` has asked for.
fn fill_record(state: &State, host: &Host, guest: &Instance, record: &mut GuestRecord) {
    record.is_owner = guest.owner == host.id;
    record.details = guest.details.0.clone();
    record.died_on_arrival = guest.tracking.died_on_arrival;
    if state.identifies_storage() {
        *record.conditions = state.start_conditions(guest);
    }

    record.requests = due_requests(state, host, record.boot, guest).into_iter().cloned().collect();
    for request in &mut record.requests {
        if let GuestAction::Migrate(migration) = &mut request.action {
            // The agent does not have the cluster's clock, so it is told how much time is left.
            migration.timeout = migration.time_left(state.clock());
        }
    }

    let is_asked_to_start = record.requests.iter().any(|request| request.action.wants_running());
    let is_asked_to_migrate = record.requests.iter().any(|request| request.action.migration().is_some());
    if (is_asked_to_start || is_asked_to_migrate || state.may_check(host, guest)) && !guest.tracking.definition_outdated
    {
        record.definition = guest.definition.to_string();
    }

    // State copies hold a guest's keys, so only a host that is to start it or take it over gets them.
    let is_recovery_target = guest.assignment().is_some_and(|order| order.host == host.id);
    let is_offline_target =
        !record.is_owner && record.requests.iter().any(|request| request.action.is_offline_migration());
    if is_asked_to_start || is_recovery_target || is_offline_target {
        *record.restores = state.copies_to_restore(guest, &host.id);
    }

    if is_recovery_target {
        let given_to_owner_at = Some(guest.token.0);
        *record.seen_at = guest.seen_as_of.max(guest.started_at).max(given_to_owner_at);
    }
}

/// Returns the requests that a host is to carry out now, those of the guests with the highest priority first.
fn due_requests_by_priority(state: &State, host: &Host, boot: BootId) -> Vec<(InstanceId, Token)> {
    let mut due = Vec::new();
    for guest in state.instances_of(&host.id).chain(state.instances_migrating_to(&host.id)) {
        for request in due_requests(state, host, boot, guest) {
            due.push((guest, request.token));
        }
    }
    due.sort_by_key(|(guest, _)| Reverse(guest.priority));
    due.into_iter().map(|(guest, token)| (guest.id, token)).collect()
}

/// Returns the requests about one guest that a host is to carry out now. The others stay open.
fn due_requests<'a>(state: &State, host: &Host, boot: BootId, guest: &'a Instance) -> Vec<&'a GuestRequest> {
    if guest.recovery.is_some() || !is_in_service(host) || !boot_holds_guests(host, boot) {
        return Vec::new();
    }
    let addressed = guest.tracking.requests.iter().filter(|request| *guest.addressee(request) == host.id);
    addressed.filter(|request| !is_held_back(state, host, guest, &request.action)).collect()
}

/// Returns whether an action has to wait for a brake, such as disarming, or for the guests that a rule starts first.
fn is_held_back(state: &State, host: &Host, guest: &Instance, action: &GuestAction) -> bool {
    if guest.is_unconfirmed() && action.wants_running() {
        return true;
    }
    match action {
        GuestAction::Autostart => state.holding_rule(guest).is_some(),
        GuestAction::Restart => !state.is_armed_for(&host.id) || state.holding_rule(guest).is_some(),
        // A brake comes too late for a guest that a reaction has stopped. It would only keep that guest down.
        GuestAction::Evict if host.has_reacted_for(guest.id) && guest.state != InstanceState::Running => false,
        GuestAction::AfterCrash(_) | GuestAction::Reset | GuestAction::Evict => !crash::may_restart_on(state, host),
        GuestAction::Start
        | GuestAction::Shutdown
        | GuestAction::Destroy
        | GuestAction::Tag(_)
        | GuestAction::ConfirmDisks
        | GuestAction::Correct(_)
        | GuestAction::Migrate(_) => false,
    }
}

/// Returns the ownership that an agent reads through a quorum. A copy on any other host forbids a start here.
fn ownership_for_record(state: &State, host: &Host, boot: BootId, id: InstanceId) -> Ownership {
    let mut ownership = ownership_in_log(state, host, boot, id);
    if !state.guards_guests() {
        // Older cluster versions do not record where starts were ordered.
        ownership.stale = true;
    }
    if let Some(other) = may_run_on(state, id).find(|other| other.id != host.id) {
        ownership.location = Location::Elsewhere(other.id.clone());
        // That host may be the source of the migration, and alive.
        *ownership.is_abandoned = false;
    } else if matches!(ownership.location, Location::Here | Location::Migrated) && state.may_be_recovered(id) {
        ownership.location = Location::Undecided;
    }
    ownership
}

/// Returns the ownership that the start guard decides by while it reaches no quorum.
fn ownership_for_custody(state: &State, host: &Host, boot: BootId, id: InstanceId) -> Ownership {
    let mut ownership = ownership_in_log(state, host, boot, id);
    // After a reboot, the source of a migration lists the guest as stopped instead of migrated. The guest may still run
    // on a target that has not become its owner, because that is silent or being fenced.
    let is_stopped = state.instance(&id).is_some_and(|guest| guest.state == InstanceState::Stopped);
    if is_stopped
        && ownership.location == Location::Here
        && let Some(target) = may_run_on(state, id).find(|target| target.id != host.id)
    {
        ownership.location = Location::Elsewhere(target.id.clone());
    }
    ownership
}

/// Returns the ownership as the log has decided it. The callers add what other hosts list.
fn ownership_in_log(state: &State, host: &Host, boot: BootId, id: InstanceId) -> Ownership {
    if state.follows_servers() && state.platform(&host.id).is_nova() {
        return state.server_ownership(host, boot, id);
    }
    if let Some(guest) = state.instance(&id) {
        return ownership_of_registered(state, host, boot, guest);
    }
    if let Some(forgotten) = state.forgotten_guest(&id) {
        return Ownership {
            protected: forgotten.was_protected,
            // Older agents do not know `is_forgotten`, but all agents refuse to start a migrated guest.
            location: Location::Migrated,
            stale: true,
            is_forgotten: Added(true),
            ..Ownership::default()
        };
    }
    let location = if boot_holds_guests(host, boot) { Location::Unregistered } else { Location::Undecided };
    Ownership { location, ..Ownership::default() }
}

fn ownership_of_registered(state: &State, host: &Host, boot: BootId, guest: &Instance) -> Ownership {
    let is_arriving = host.agent.as_ref().is_some_and(|agent| agent.boot == boot && agent.moving.contains(&guest.id));
    let waits_for_target = guest.recovery.is_some() && guest.assignment().is_none();
    let mut ownership = Ownership {
        protected: guest.is_guarded_on(state, host),
        location: location_of_registered(state, host, boot, guest),
        stale: guest.tracking.ordered_elsewhere,
        is_abandoned: Added(is_arriving && guest.owner != host.id && waits_for_target),
        ..Ownership::default()
    };
    // After a restore, this host's definition may be the newer one. An operator's override must be able to start it.
    if !guest.is_newest_on(&host.id) && !guest.is_unconfirmed() {
        // Whatever this host has of the guest may be from an earlier stay, and must not start unchecked (rule 53).
        ownership.stale = true;
        *ownership.disks_digest = guest.details.as_ref().and_then(|details| *details.disks_digest);
        *ownership.has_newer_state = !guest.tracking.state_copies.is_empty();
    }
    ownership
}

fn location_of_registered(state: &State, host: &Host, boot: BootId, guest: &Instance) -> Location {
    let holder = match guest.assignment() {
        Some(order) => &order.host,
        None => &guest.owner,
    };
    if *holder != host.id {
        return Location::Elsewhere(holder.clone());
    }
    let is_changing_hands = guest.recovery.is_some() || guest.is_being_evicted() || guest.is_migrating_offline();
    if is_changing_hands || guest.is_unconfirmed() || !boot_holds_guests(host, boot) {
        return Location::Undecided;
    }
    let may_be_away = guest.state != InstanceState::Running && state.may_have_left(guest);
    if guest.state == InstanceState::Migrated || may_be_away {
        return Location::Migrated;
    }
    Location::Here
}

impl State {
    /// Returns whether a server may start in a boot of a compute host, as far as the log can say.
    fn server_ownership(&self, host: &Host, boot: BootId, server: InstanceId) -> Ownership {
        let is_admitted = host.state == HostState::New || host.admitted_boot() == Some(boot);
        // No evacuation begins once the log has a later boot than the one that died.
        let is_back = || host.agent.as_ref().is_some_and(|agent| agent.boot == boot) && vote::is_back(self, &host.id);
        let location = if host.service.servers.departed.contains(&server) && !self.is_queue_empty(host) {
            Location::Migrated
        } else if is_admitted || is_back() {
            Location::Unregistered
        } else {
            Location::Undecided
        };
        Ownership { protected: true, location, belongs_to_nova: Added(true), ..Ownership::default() }
    }
}
