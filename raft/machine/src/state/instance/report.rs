//! Applying an agent's inventory to the guests' records.
//!
//! An inventory is an agent's list of the guests on its host, the *sender*. Its effect on each listed guest depends on
//! what the log knows of that guest:
//!
//! | in the log, the guest is | effect                                                                          |
//! | ------------------------ | ------------------------------------------------------------------------------- |
//! | unknown                  | It is registered, with the sender as its owner.                                 |
//! | restored, unconfirmed    | If it runs, the sender becomes its owner.                                       |
//! | assigned to a target     | If it runs, its recovery is complete.                                           |
//! | owned by the sender      | Its record is updated.                                                          |
//! | owned by another host    | If it has migrated, the sender becomes its owner. Otherwise it is a stray copy. |
//!
//! A guest of the sender that is not listed goes to the host that runs it, or else counts as stopped.
//!
//! The invariant: outside a recovery, an inventory changes a guest's owner only if the old owner has released the guest
//! and the new one is the last to list it. The two reports of a migration may arrive in either order.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::added::Added;
use crate::command::{AgentReport, InstanceReport};
use crate::event::Event;
use crate::guest::{GuestEvent, Tracking};
use crate::id::{HostId, InstanceId};
use crate::monitor::FaultKind;
use crate::outcome::InstanceState;
use crate::state::{AgentFacts, Host, HostState, Instance, State, guest, may_run_on, monitor, recovery};
use crate::token::{LogIndex, Token};
use crate::version::Version;

/// The host whose report is being applied.
struct Sender<'a> {
    id: &'a HostId,
    report: &'a AgentReport,
    /// The inventory that the report is compared with, to find the guests that have started or crashed since.
    previous: Option<&'a AgentFacts>,
    /// Whether the host is up in the reporting boot, or new. A lost or fenced host does not speak for its guests.
    may_own_guests: bool,
}

impl Sender<'_> {
    fn is_up(&self, state: &State) -> bool {
        state.host(self.id).and_then(Host::up_boot) == Some(self.report.boot)
    }

    fn is_lost(&self, state: &State) -> bool {
        state.host(self.id).is_some_and(|host| state.is_lost_in(host, self.report.boot))
    }

    /// Returns whether a guest runs on the sender, and did not in the previous inventory.
    fn newly_runs(&self, listed: &InstanceReport) -> bool {
        let ran_before = self.previous.is_some_and(|previous| previous.runs(&listed.id));
        listed.state == InstanceState::Running && !ran_before
    }
}

/// Applies the inventory in a host's report. The host's facts are updated already, and `before` holds the former ones.
pub(in crate::state) fn apply_inventory(
    state: &mut State,
    at: LogIndex,
    host: &HostId,
    report: &AgentReport,
    before: Option<&AgentFacts>,
) -> Vec<Event> {
    let previous = match before {
        // No guest runs on across a reboot. Older cluster versions compare across boots, and must replay unchanged.
        Some(facts) if facts.boot != report.boot && state.guards_guests() => None,
        Some(_) | None => before,
    };
    let may_own_guests = state.host(host).is_some_and(|host| host.may_own_guests_in(report.boot));
    let sender = Sender { id: host, report, previous, may_own_guests };
    let mut events = Vec::new();
    for listed in &report.instances {
        events.extend(apply_listed_guest(state, at, &sender, listed));
    }
    if sender.may_own_guests {
        let running_before = before.map(|facts| facts.running.clone()).unwrap_or_default();
        // Migrations come first, so that only the missing guests that run nowhere else count as stopped.
        events.extend(transfer_departed_guests(state, at, &sender, &running_before));
        mark_missing_guests_stopped(state, &sender, &running_before);
        guest::storage::record_identities(state, host, before);
        // This comes before the results. An opt-out that has just ended may not show in this report's listing yet.
        events.extend(guest::protect_all::tag_guests_of(state, at, host));
        events.extend(guest::apply_absences_and_results(state, at, host, report));
    }
    events
}

fn apply_listed_guest(state: &mut State, at: LogIndex, sender: &Sender<'_>, listed: &InstanceReport) -> Vec<Event> {
    let Some(known) = state.instances.get(&listed.id) else {
        if sender.may_own_guests && state.registers(listed) {
            return vec![register(state, at, sender.id, listed, sender.report.as_of)];
        }
        return Vec::new();
    };

    if known.is_unconfirmed() && listed.state == InstanceState::Running {
        return adopt(state, at, sender, listed);
    }

    if let Some(assignment) = known.assignment().cloned() {
        // An inventory from before the assignment says nothing about the start that it ordered.
        let has_started = listed.state == InstanceState::Running && known.is_located_by(sender.report.as_of);
        if assignment.host == *sender.id && assignment.boot == sender.report.boot {
            if has_started {
                return recovery::complete_on_target(state, at, listed.id, assignment);
            }
            return Vec::new();
        }
        if assignment.host != *sender.id && has_started && sender.is_up(state) {
            // The guest was not here when its start was ordered, so it started on its target and has migrated since.
            return recovery::complete_elsewhere(state, at, listed.id, sender.id);
        }
    }

    if known.owner == *sender.id {
        return apply_own_guest(state, at, sender, listed);
    }
    let owner = known.owner.clone();
    if has_migrated_to_sender(state, sender, known, listed) {
        let mut events = vec![Event::InstanceMoved { instance: listed.id, from: owner, to: sender.id.clone() }];
        guest::unpaired::hand_over(state, at, listed.id, sender.id);
        events.extend(update_record(state, at, listed, sender.report.as_of));
        if let Some(guest) = state.instances.get_mut(&listed.id) {
            guest.set_owner(sender.id.clone(), Token(at));
        }
        // This follows the change of owner, which erases the former owner's sightings.
        record_sighting(state, at, listed, sender.report.as_of);
        return events;
    }
    if !sender.newly_runs(listed) {
        return Vec::new();
    }
    let mut events = vec![Event::InstanceStray { instance: listed.id, host: sender.id.clone(), owner }];
    if is_started_twice(state, sender, listed) {
        events.push(Event::InstanceChanged {
            instance: listed.id,
            host: sender.id.clone(),
            what: GuestEvent::StartedTwice,
        });
    }
    events
}

/// Gives a restored guest to the host that runs it.
fn adopt(state: &mut State, at: LogIndex, sender: &Sender<'_>, listed: &InstanceReport) -> Vec<Event> {
    if !sender.may_own_guests {
        return Vec::new();
    }
    // Nothing of the old record stays, so its state copies count only once this host has uploaded them again.
    vec![register(state, at, sender.id, listed, sender.report.as_of)]
}

/// Returns whether a stray copy was started beside another. Most strays come from a live migration instead, whose
/// target has reported a moment before its source.
fn is_started_twice(state: &State, sender: &Sender<'_>, listed: &InstanceReport) -> bool {
    if state.version() < Version::NAMES_SECOND_STARTS {
        return false;
    }
    let was_booted = listed.details.as_ref().is_some_and(|details| details.booted);
    was_booted && may_run_on(state, listed.id).any(|host| host.id != *sender.id)
}

/// Updates the record of a guest that the sender owns, and reacts if the guest has crashed.
fn apply_own_guest(state: &mut State, at: LogIndex, sender: &Sender<'_>, listed: &InstanceReport) -> Vec<Event> {
    let Some(known) = state.instances.get(&listed.id) else { return Vec::new() };
    let as_of = sender.report.as_of;
    // A lost host is believed in one thing: that a guest which had migrated away is back. Otherwise that guest would
    // not be recovered with the host's others.
    let is_back_on_lost_owner =
        known.left_at.is_some() && listed.state == InstanceState::Running && sender.is_lost(state);
    if !sender.may_own_guests && !is_back_on_lost_owner {
        return Vec::new();
    }
    if known.recovery.is_some() || known.is_newer_than(listed, as_of) {
        return Vec::new();
    }

    // These two steps compare the report with the old record, so they come before its update.
    let was_running = was_running_on_sender(state, sender, known)
        || monitor::crashed_in_unreported_run(state, &listed.id, sender.report, sender.previous);
    let mut events = Vec::from_iter(guest::update_requests_from_listing(state, at, listed, sender.newly_runs(listed)));
    events.extend(update_record(state, at, listed, as_of));
    record_sighting(state, at, listed, as_of);

    let is_crashed = state.instance(&listed.id).is_some_and(|guest| guest.state == InstanceState::Crashed);
    if was_running && is_crashed {
        events.extend(guest::record_failure(state, at, listed.id, FaultKind::Crashed));
    }
    events
}

/// Returns whether a guest was running on the sender before this report, and was not in the middle of a migration.
/// Only then does a crash call for a restart: after a failed migration, the guest may run on another host.
fn was_running_on_sender(state: &State, sender: &Sender<'_>, guest: &Instance) -> bool {
    let Some(previous) = sender.previous else { return false };
    if guest.state != InstanceState::Running {
        return false;
    }
    if !previous.moving.contains(&guest.id) {
        return true;
    }
    // libvirt shows a start like a migration. It was a start if the log has the result of one from that time.
    let has_started_since = guest.started_at > Some(previous.list_at);
    has_started_since || (state.records_guests() && guest.was_listed_while_starting(previous))
}

/// Returns whether a live migration has taken another host's guest to the sender.
fn has_migrated_to_sender(state: &State, sender: &Sender<'_>, known: &Instance, listed: &InstanceReport) -> bool {
    if listed.state != InstanceState::Running || known.recovery.is_some() || !sender.is_up(state) {
        return false;
    }
    let Some(host) = state.host(sender.id) else { return false };
    let Some(facts) = &host.agent else { return false };
    let as_of = sender.report.as_of;
    let is_latest_news = facts.is_current() && known.is_located_by(as_of) && state.is_last_to_list(host, known, as_of);
    is_latest_news && state.has_released(&known.owner, known.id)
}

impl State {
    /// Returns whether an owner is known not to run its guest, so that a host which does run it may become its owner.
    pub fn has_released(&self, owner: &HostId, id: InstanceId) -> bool {
        let Some(owner) = self.hosts.get(owner) else { return false };
        if recovery::may_run(self, owner, id) {
            return false;
        }
        match owner.state {
            HostState::New => false,
            // An inventory from before the owner was lost does not count: the guest may have come back meanwhile.
            HostState::Up { .. } => owner.agent.as_ref().is_none_or(AgentFacts::is_current),
            HostState::Fenced { .. } => true,
            // A lost owner cannot be asked, so its last report must have said that the guest migrated away.
            HostState::Lost { .. } | HostState::Fencing { .. } => {
                // The guest may have come back since, to a boot of the owner that has ended.
                if let Some(facts) = &owner.agent
                    && (facts.ran_before.contains(&id) || facts.came_before.contains(&id))
                {
                    return false;
                }
                self.instances.get(&id).is_some_and(|guest| guest.left_at.is_some())
            }
        }
    }
}

/// Adds a guest to the registry, as its owner has listed it after the entry `as_of`.
pub(in crate::state) fn register(
    state: &mut State,
    at: LogIndex,
    owner: &HostId,
    listed: &InstanceReport,
    as_of: Option<LogIndex>,
) -> Event {
    let guest = Instance {
        id: listed.id,
        name: listed.name.clone(),
        ha_enabled: listed.ha_enabled,
        priority: listed.priority,
        memory_mib: listed.memory_mib,
        definition: Arc::clone(&listed.definition),
        owner: owner.clone(),
        token: Token(at),
        state: listed.state.of_owner(),
        seen_as_of: None,
        left_at: None,
        started_at: None,
        recovery: None,
        may_have_died: None,
        details: listed.details.clone(),
        tracking: Added(Tracking { definition_outdated: listed.omits_definition(), ..Tracking::default() }),
    };
    state.forgotten.remove(&listed.id);
    state.instances.insert(listed.id, guest);
    record_sighting(state, at, listed, as_of);
    Event::InstanceRegistered { instance: listed.id, name: listed.name.clone(), host: owner.clone() }
}

fn update_record(state: &mut State, at: LogIndex, listed: &InstanceReport, as_of: Option<LogIndex>) -> Vec<Event> {
    let events = guest::lost_settings::report_and_repair(state, at, listed);
    let Some(rules) = state.instance(&listed.id).map(|guest| state.record_rules(guest)) else { return events };
    let Some(guest) = state.instances.get_mut(&listed.id) else { return events };
    guest.name.clone_from(&listed.name);
    guest.ha_enabled = listed.ha_enabled;
    guest.priority = listed.priority;
    guest.store_definition(listed, rules);
    guest.state = guest.state_by(listed, as_of, rules);
    guest::state_copy::drop_unwanted(state, listed.id);
    events
}

/// Records when its owner last listed a guest as running, and when it first listed the guest as migrated away.
fn record_sighting(state: &mut State, at: LogIndex, listed: &InstanceReport, as_of: Option<LogIndex>) {
    let Some(guest) = state.instances.get_mut(&listed.id) else { return };
    // A guest that is still migrating back does not count as seen: it may vanish with the migration's source.
    if listed.state == InstanceState::Running {
        guest.seen_as_of = guest.seen_as_of.max(as_of);
    }
    if guest.state != InstanceState::Migrated {
        guest.left_at = None;
    } else if guest.left_at.is_none() {
        guest.left_at = Some(at);
        let owner = guest.owner.clone();
        guest::moved_by_hand::note(state, at, listed.id, &owner);
    }
}

/// Gives the guests that the sender no longer runs to the hosts that do.
///
/// This ends a migration whose destination reported before its source. The destination will not report it again.
fn transfer_departed_guests(
    state: &mut State,
    at: LogIndex,
    sender: &Sender<'_>,
    running_before: &BTreeSet<InstanceId>,
) -> Vec<Event> {
    let Some(host) = state.hosts.get(sender.id) else { return Vec::new() };
    let Some(facts) = &host.agent else { return Vec::new() };
    if host.up_boot().is_none() || !facts.is_current() {
        return Vec::new();
    }
    let departed = state
        .instances_of(sender.id)
        .filter(|guest| guest.recovery.is_none() && !facts.running.contains(&guest.id))
        .filter(|guest| guest.could_be_missing(running_before, sender.report))
        .map(|guest| guest.id)
        .collect();
    transfer_to_confirmed_hosts(state, at, departed)
}

/// Marks the guests that the sender no longer lists as stopped. They ended, or died with a migration's destination.
fn mark_missing_guests_stopped(state: &mut State, sender: &Sender<'_>, running_before: &BTreeSet<InstanceId>) {
    let listed: BTreeSet<InstanceId> = sender.report.instances.iter().map(|listed| listed.id).collect();
    let missing: Vec<InstanceId> = state
        .instances_of(sender.id)
        .filter(|guest| guest.is_expected_in(sender.report, running_before) && !listed.contains(&guest.id))
        .map(|guest| guest.id)
        .collect();
    for id in missing {
        if let Some(guest) = state.instances.get_mut(&id) {
            guest.state = InstanceState::Stopped;
        }
    }
}

/// Catches up on the migrations to and from a host that could not be followed while it was not up. This runs when the
/// host is admitted or heard again, and at its first inventory after that.
pub(in crate::state) fn reconcile_migrations(state: &mut State, at: LogIndex, host: &HostId) -> Vec<Event> {
    let mut owned_or_listed: BTreeSet<InstanceId> = state.instances_of(host).map(|guest| guest.id).collect();
    if let Some(host) = state.hosts.get(host)
        && let Some(facts) = &host.agent
    {
        owned_or_listed.extend(&facts.running);
    }
    let released = owned_or_listed
        .iter()
        .filter_map(|id| state.instances.get(id))
        .filter(|guest| guest.recovery.is_none() && state.has_released(&guest.owner, guest.id))
        .map(|guest| guest.id)
        .collect();
    transfer_to_confirmed_hosts(state, at, released)
}

/// Gives each of these guests to the host that is known to run it. A guest without such a host keeps its owner.
pub(in crate::state) fn transfer_to_confirmed_hosts(
    state: &mut State,
    at: LogIndex,
    guests: Vec<InstanceId>,
) -> Vec<Event> {
    let mut events = Vec::new();
    for id in guests {
        let Some(guest) = state.instances.get(&id) else { continue };
        let Some(host) = recovery::confirmed_host(state, guest) else { continue };
        let new_owner = host.id.clone();
        events.extend(transfer(state, at, id, new_owner));
    }
    events
}

/// Gives a guest to the host that runs it, or that ran it last. Returns an event if that is another host than before.
pub(in crate::state) fn transfer(state: &mut State, at: LogIndex, id: InstanceId, to: HostId) -> Option<Event> {
    guest::leftovers::arrived(state, id, &to);
    guest::unpaired::hand_over(state, at, id, &to);
    let guest = state.instances.get_mut(&id)?;
    let from = guest.owner.clone();
    guest.set_owner(to.clone(), Token(at));
    guest.state = InstanceState::Running;
    if from == to {
        return None;
    }
    Some(Event::InstanceMoved { instance: id, from, to })
}
