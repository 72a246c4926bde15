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
//! | that its protected guest is leaving | it reports that the guest has stayed, or another host owns the guest |
//! | a tagged guest that is not registered, as starting or arriving | the guest is registered, or no longer listed so |
//!
//! Invariant: a guest that is noted when its host's boot ends is neither started nor forgotten. It counts as migrated
//! away, and is down until a host reports it or an operator starts or stops it. A report that merely omits a guest drops
//! no note: the agent may have restarted, or libvirt may not have answered. Nor does the death of a host with an
//! unfinished copy start the guest; see `recovery/claim/resolution.rs`.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::added::Added;
use crate::command::{AgentReport, InstanceReport};
use crate::definitions::{DefinitionReport, UnpairedMigrations};
use crate::event::Event;
use crate::id::{BootId, HostId, InstanceId};
use crate::outcome::InstanceState;
use crate::state::{Instance, State, desired, instance, recovery};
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

    /// Returns whether a guest may have left its owner for a host of which the log knows nothing.
    pub(crate) fn may_have_left(&self, guest: &Instance) -> bool {
        self.definitions_on(&guest.owner).is_some_and(|row| row.unpaired.leaving.contains(&guest.id))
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

/// Takes the guests that a host reports as leaving. This must come before that report replaces the last one.
pub(super) fn note_leaving(state: &mut State, host: &HostId, report: &DefinitionReport) {
    let known = state.definitions_on(host);
    let facts = state.host(host).and_then(|host| host.agent.as_ref());
    // A guest can leave a host before the log has made that host its owner.
    let may_be_here = |guest: &Instance| {
        guest.owner == *host
            || report.leaving.contains_key(&guest.id)
            || facts.is_some_and(|facts| facts.running.contains(&guest.id))
    };
    let mut noted = known.map(|row| row.unpaired.leaving.clone()).unwrap_or_default();
    noted.retain(|id| state.instance(id).is_some_and(may_be_here) && !report.stayed.contains(id));
    for (id, elapsed) in report.leaving.iter() {
        // An agent that cannot read libvirt repeats its last report.
        let is_new = known.is_none_or(|row| row.report.leaving.get(id) != Some(elapsed));
        let is_moved_by_hand = state.instance(id).is_some_and(|guest| guest.migration().is_none());
        if is_new && is_moved_by_hand {
            noted.insert(*id);
        }
    }
    state.edit_definitions(host, |row| row.unpaired.leaving = noted);
}

/// Follows the migrations in an inventory. This must come before the inventory changes the guests' records.
pub(in crate::state) fn follow_inventory(
    state: &mut State,
    at: LogIndex,
    host: &HostId,
    report: &AgentReport,
) -> Vec<Event> {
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

/// Ends the note of a guest that is about to get another owner.
///
/// Unless the log has the guest's departure, the new owner's inventory may be from an earlier stay. That owner then
/// inherits the note, and ends it by reporting that the guest has stayed.
pub(super) fn hand_over(state: &mut State, id: InstanceId, to: &HostId) {
    let Some(guest) = state.instance(&id).filter(|guest| guest.owner != *to && state.may_have_left(guest)) else {
        return;
    };
    let (from, has_left) = (guest.owner.clone(), guest.left_at.is_some());
    state.edit_definitions(&from, |row| row.unpaired.leaving.retain(|noted| *noted != id));
    if !has_left {
        state.edit_definitions(to, |row| row.unpaired.leaving.extend([id]));
    }
}

/// Leaves the noted guests of a boot that has ended to a person, unless another host runs them. This must come before
/// their recoveries are opened.
pub(in crate::state) fn boot_ended(state: &mut State, at: LogIndex, host: &HostId, boot: Option<BootId>) -> Vec<Event> {
    let Some(row) = state.definitions_on(host).filter(|row| !row.unpaired.is_unset()) else { return Vec::new() };
    let noted = row.unpaired.0.clone();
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
        if let Some(guest) = state.instances.get_mut(id) {
            guest.state = InstanceState::Migrated;
            guest.left_at = Some(at);
        }
        desired::lose_in_migration(state, *id);
    }

    // These notes outlast the boot, because a host with an unfinished copy may die later.
    let is_missing = |guest: &Instance| is_own(guest) && guest.state == InstanceState::Migrated;
    let leaving = noted.leaving.into_iter().filter(|id| state.instance(id).is_some_and(is_missing)).collect();
    state.edit_definitions(host, |row| row.unpaired = Added(UnpairedMigrations { leaving, arriving: BTreeMap::new() }));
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
