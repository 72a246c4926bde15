//! Migrations of which the log knows only one end (rule 90 in deploy/docs/safety.md).
//!
//! The other end may be a host outside the cluster, or one whose agent is not heard. If the known host fails, the guest
//! may run at the other end, or nowhere.
//!
//! libvirt does not name a migration's target, and a host can keep the unfinished copy of an aborted migration. So a
//! host counts as the target only once it runs the whole guest, unless the cluster has ordered the migration itself. A
//! copy in post-copy is unfinished too.
//!
//! | the host has reported | this is noted until |
//! | --- | --- |
//! | that its protected guest is leaving | it reports that the guest has stayed, another host owns the guest, or its boot ends |
//! | a tagged guest that is not registered, as starting or arriving | the guest is registered, or no longer listed so |
//!
//! Once a leaving guest has gone, `moved_by_hand` follows it.
//!
//! Invariant: a guest that is noted when its host's boot ends is neither started nor forgotten. It counts as migrated
//! away, and is down until a host reports it or an operator starts or stops it. A report that merely omits a guest drops
//! no note: the agent may have restarted, or libvirt may not have answered. Nor does the death of a host with an
//! unfinished copy start the guest; see `recovery/claim/resolution.rs`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::{leftovers, moved_by_hand};
use crate::added::Added;
use crate::command::{AgentReport, InstanceReport};
use crate::definitions::{DefinitionReport, Sent};
use crate::event::Event;
use crate::id::{BootId, HostId, InstanceId};
use crate::outcome::InstanceState;
use crate::state::{AgentFacts, Instance, State, desired, instance, recovery};
use crate::token::LogIndex;

impl State {
    /// Returns whether a report lists other arrivals than the log has noted for its host.
    pub(crate) fn has_news_of_arrivals(&self, host: &HostId, report: &AgentReport) -> bool {
        let may_own_guests = self.host(host).is_some_and(|host| host.may_own_guests_in(report.boot));
        if !self.guards_disks() || !may_own_guests {
            return false;
        }
        let listed = self.unregistered_arrivals(report);
        self.definitions_on(host).map_or(!listed.is_empty(), |row| row.unpaired.arriving != listed)
    }

    /// Returns whether a guest may have left for a host of which the log knows nothing.
    pub(crate) fn may_have_left(&self, guest: &Instance) -> bool {
        let has_left_by_hand = self.guards_disks() && guest.left_at.is_some() && self.sent_to(guest).is_none();
        has_left_by_hand || self.is_leaving(&guest.owner, guest.id) || self.is_moved_by_hand(guest.id)
    }

    /// Returns the host to which the cluster is migrating a guest, or has migrated it before the inventories show that.
    pub(in crate::state) fn sent_to<'a>(&'a self, guest: &'a Instance) -> Option<&'a HostId> {
        if let Some(migration) = guest.migration() {
            return migration.target_ready.then_some(&migration.to);
        }
        let sent = self.definitions_on(&guest.owner)?.unpaired.sent.get(&guest.id)?;
        // An order explains one departure only.
        (guest.token.0 <= sent.at && !guest.was_seen_since(sent.at)).then_some(&sent.to)
    }

    /// Returns whether a guest has migrated away, and the host that may have it is not heard.
    pub(crate) fn has_left_for_silent_host(&self, guest: &Instance) -> bool {
        let target = self.sent_to(guest).and_then(|target| self.host(target));
        guest.state == InstanceState::Migrated
            && target.into_iter().chain(recovery::may_run_on(self, guest.id)).any(|host| !self.is_heard(host))
    }

    /// Returns whether the cluster has ordered a guest's migration away from this host.
    pub(super) fn is_sent_from(&self, guest: &Instance, source: &HostId) -> bool {
        guest.owner == *source && self.sent_to(guest).is_some()
    }

    fn is_leaving(&self, host: &HostId, id: InstanceId) -> bool {
        self.definitions_on(host).is_some_and(|row| row.unpaired.leaving.contains(&id))
    }

    fn unregistered_arrivals(&self, report: &AgentReport) -> BTreeMap<InstanceId, String> {
        let moving = report.instances.iter().filter(|listed| listed.state == InstanceState::Moving);
        let unregistered = moving.filter(|listed| listed.ha_enabled && self.instance(&listed.id).is_none());
        unregistered.map(|listed| (listed.id, listed.name.clone())).collect()
    }

    /// Returns whether some host may have guests that it cannot report.
    fn has_unheard_libvirt_host(&self) -> bool {
        self.hosts().any(|host| host.agent.is_some() && !self.platform(&host.id).is_nova() && !self.is_heard(host))
    }
}

/// Keeps the target of a migration that the cluster has ordered, and that the guest's owner has completed.
pub(super) fn note_sent(state: &mut State, at: LogIndex, id: InstanceId, owner: &HostId, to: HostId) {
    if state.guards_disks() {
        state.edit_definitions(owner, |row| row.unpaired.sent.extend([(id, Sent { to, at })]));
    }
}

/// Takes the guests that a host reports as leaving. This must come before that report replaces the last one.
pub(super) fn note_leaving(state: &mut State, at: LogIndex, host: &HostId, report: &DefinitionReport) {
    let known = state.definitions_on(host);
    let mut noted = known.map(|row| row.unpaired.leaving.clone()).unwrap_or_default();
    noted.retain(|id| !report.stayed.contains(id));
    for (id, elapsed) in report.leaving.iter() {
        // An agent that cannot read libvirt repeats its last report.
        let is_new = known.is_none_or(|row| row.report.leaving.get(id) != Some(elapsed));
        if is_new && state.instance(id).is_some_and(|guest| !state.is_sent_from(guest, host)) {
            noted.insert(*id);
        }
    }
    state.edit_definitions(host, |row| row.unpaired.leaving = noted);
    drop_outdated_notes(state, at, host);
}

/// Drops a host's notes of the guests that it neither owns nor lists. One that was leaving it has gone.
fn drop_outdated_notes(state: &mut State, at: LogIndex, host: &HostId) {
    let Some(row) = state.definitions_on(host).filter(|row| !row.unpaired.is_unset()) else { return };
    let facts = state.host(host).and_then(|host| host.agent.as_ref());
    let own = |id: &InstanceId| state.instance(id).filter(|guest| guest.owner == *host);
    // A guest can leave a host before the log has made that host its owner.
    let may_be_here = |id: &InstanceId| own(id).is_some() || facts.is_some_and(|facts| facts.running.contains(id));
    let (leaving, gone): (BTreeSet<_>, BTreeSet<_>) = row.unpaired.leaving.iter().copied().partition(may_be_here);
    let mut sent = row.unpaired.sent.clone();
    sent.retain(|id, _| own(id).is_some_and(|guest| state.sent_to(guest).is_some()));
    state.edit_definitions(host, |row| (row.unpaired.leaving, row.unpaired.sent) = (leaving, sent));
    for id in gone {
        moved_by_hand::note(state, at, id, host);
    }
}

/// Follows the migrations in an inventory. This must come before the inventory changes the guests' records.
pub(in crate::state) fn follow_inventory(
    state: &mut State,
    at: LogIndex,
    host: &HostId,
    report: &AgentReport,
    before: Option<&AgentFacts>,
) -> Vec<Event> {
    if !state.guards_disks() {
        return Vec::new();
    }
    moved_by_hand::follow_inventory(state, at, host, report, before);
    drop_outdated_notes(state, at, host);
    if !state.has_news_of_arrivals(host, report) {
        return Vec::new();
    }
    let mut failed = state.definitions_on(host).map(|row| row.unpaired.arriving.clone()).unwrap_or_default();
    // A guest that is listed as crashed is down anyway. One that is listed as stopped would pass for shut down.
    for listed in report.instances.iter().filter(|listed| listed.state != InstanceState::Stopped) {
        failed.remove(&listed.id);
    }
    let arriving = state.unregistered_arrivals(report);
    state.edit_definitions(host, |row| row.unpaired.arriving = arriving);
    // A migration also fails when its source dies. A source that is heard has reported the guest itself.
    if failed.is_empty() || !state.has_unheard_libvirt_host() {
        return Vec::new();
    }
    register_as_missing(state, at, host, failed)
}

/// Prepares the notes about a guest that has moved to another host, and is about to get that owner.
pub(in crate::state) fn hand_over(state: &mut State, at: LogIndex, id: InstanceId, to: &HostId) {
    leftovers::note_move(state, id, to);
    let Some(guest) = state.instance(&id).filter(|guest| guest.owner != *to) else { return };
    let former = guest.owner.clone();
    // Unless the log has the guest's departure, the new owner's inventory may be from an earlier stay.
    if state.is_leaving(&former, id) && guest.left_at.is_none() {
        moved_by_hand::note(state, at, id, &former);
    }
    state.edit_definitions(&former, |row| {
        row.unpaired.leaving.remove(&id);
        row.unpaired.sent.remove(&id);
    });
}

/// Counts a guest as migrated away, and as down until a host reports it or an operator decides.
pub(in crate::state) fn leave_to_a_person(state: &mut State, at: LogIndex, id: InstanceId) {
    if let Some(guest) = state.instances.get_mut(&id) {
        guest.state = InstanceState::Migrated;
        guest.left_at = Some(at);
    }
    desired::lose_in_migration(state, id);
}

/// Leaves the noted guests of a boot that has ended to a person, unless another host runs them. This must come before
/// their recoveries are opened.
pub(in crate::state) fn boot_ended(state: &mut State, at: LogIndex, host: &HostId, boot: Option<BootId>) -> Vec<Event> {
    let Some(row) = state.definitions_on(host).filter(|row| !row.unpaired.is_unset()) else { return Vec::new() };
    let mut noted = row.unpaired.0.clone();
    for id in &noted.leaving {
        moved_by_hand::note(state, at, *id, host);
    }
    noted.leaving.extend(noted.moved_by_hand.keys());
    let is_own = |guest: &Instance| guest.owner == *host && guest.ha_enabled && guest.recovery.is_none();

    let mut events = Vec::new();
    for id in &noted.leaving {
        let guest = state.instance(id).filter(|guest| is_own(guest));
        let runner = guest.and_then(|guest| recovery::confirmed_host(state, guest)).map(|runner| runner.id.clone());
        if let Some(runner) = runner.filter(|runner| runner != host) {
            events.extend(instance::transfer(state, at, *id, runner));
        }
    }

    let would_be_started = |guest: &Instance| {
        let is_down_here = guest.state == InstanceState::Stopped && state.outage_of(guest.id).is_some();
        is_own(guest) && (guest.state.dies_with_its_owner() || is_down_here)
    };
    let left = Vec::from_iter(noted.leaving.iter().filter(|id| state.instance(id).is_some_and(would_be_started)));
    let arrivals = noted.arriving.keys().filter(|id| state.instance(id).is_none());
    // The boot's last inventory would raise a claim, and that starts a guest which no host of the cluster has.
    for id in Vec::from_iter(arrivals.chain(&noted.leaving).copied()) {
        if let Some((facts, boot)) = state.hosts.get_mut(host).and_then(|host| host.agent.as_mut()).zip(boot) {
            facts.forget(boot, &id);
        }
    }
    for id in left {
        leave_to_a_person(state, at, *id);
    }

    state.edit_definitions(host, |row| {
        row.unpaired.leaving.clear();
        row.unpaired.arriving.clear();
    });
    events.extend(register_as_missing(state, at, host, noted.arriving));
    events
}

/// Registers guests by their names alone. A host that lists one later brings its definition.
fn register_as_missing(
    state: &mut State,
    at: LogIndex,
    host: &HostId,
    guests: BTreeMap<InstanceId, String>,
) -> Vec<Event> {
    let mut events = Vec::new();
    for (id, name) in guests {
        if state.instance(&id).is_some() {
            continue;
        }
        let listed = InstanceReport {
            id,
            name,
            state: InstanceState::Migrated,
            ha_enabled: true,
            priority: 0,
            memory_mib: 0,
            definition: "".into(),
            details: Added(Some(Arc::default())),
        };
        events.push(instance::register(state, at, host, &listed, None));
        // The next report that lists the guest clears this.
        if let Some(guest) = state.instances.get_mut(&id) {
            guest.tracking.undefined = true;
        }
        desired::lose_in_migration(state, id);
    }
    events
}
