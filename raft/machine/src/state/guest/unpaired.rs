//! Migrations of which the log knows only one end (rule 90 in deploy/docs/safety.md).
//!
//! The other end may be a host outside the cluster, or one whose agent is not heard. If the known host fails, the guest
//! may run at the other end, or nowhere.
//!
//! libvirt does not name a migration's target, and a host can keep the unfinished copy of an aborted migration. So a
//! host counts as the target only once it runs the guest, unless the cluster has ordered the migration itself.
//!
//! | the host has reported | this is noted until |
//! | --- | --- |
//! | that its protected guest is leaving | another host runs the guest, or the host reports that it has stayed |
//! | a tagged guest that is not registered, as starting or arriving | the guest is registered, or no longer listed so |
//!
//! Invariant: a guest that is noted when its host's boot ends is neither started nor forgotten. It counts as migrated
//! away, and is down until a host reports it or an operator starts or stops it. A report that merely omits a guest drops
//! no note: the agent may have restarted, or libvirt may not have answered.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::added::Added;
use crate::command::{AgentReport, InstanceReport};
use crate::definitions::DefinitionReport;
use crate::event::Event;
use crate::id::{BootId, HostId, InstanceId};
use crate::outcome::InstanceState;
use crate::state::{Instance, State, desired, instance, may_run_on};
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
        let is_noted = self.definitions_on(&guest.owner).is_some_and(|row| row.unpaired.leaving.contains(&guest.id));
        is_noted && !self.has_post_copy_target(guest)
    }

    /// Returns whether another host runs a guest in post-copy. Its source can then never run it again or send it elsewhere.
    fn has_post_copy_target(&self, guest: &Instance) -> bool {
        let mut others = may_run_on(self, guest.id).filter(|host| host.id != guest.owner);
        others.any(|host| self.definitions_on(&host.id).is_some_and(|row| row.report.in_post_copy.contains(&guest.id)))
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
    let own_guest = |id: &InstanceId| state.instance(id).filter(|guest| guest.owner == *host);
    let mut noted = known.map(|row| row.unpaired.leaving.clone()).unwrap_or_default();
    noted.retain(|id| own_guest(id).is_some() && !report.stayed.contains(id));
    for (id, elapsed) in report.leaving.iter() {
        // An agent that cannot read libvirt repeats its last report.
        let is_new = known.is_none_or(|row| row.report.leaving.get(id) != Some(elapsed));
        let is_moved_by_hand = own_guest(id).is_some_and(|guest| guest.migration().is_none());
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
    for listed in report.instances.iter().filter(|listed| listed.state == InstanceState::Running) {
        pair(state, listed.id, host, report.as_of);
    }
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

/// Drops the note that a guest is leaving its owner, if another host has run it since it came to that owner.
fn pair(state: &mut State, id: InstanceId, runner: &HostId, as_of: Option<LogIndex>) {
    let Some(guest) = state.instance(&id).filter(|guest| guest.owner != *runner) else { return };
    let source = guest.owner.clone();
    if guest.is_located_by(as_of) && state.definitions_on(&source).is_some_and(|row| row.unpaired.leaving.contains(&id))
    {
        state.edit_definitions(&source, |row| row.unpaired.leaving.retain(|noted| *noted != id));
    }
}

/// Leaves the noted guests of a boot that has ended to a person. This must come before their recoveries are opened.
pub(in crate::state) fn boot_ended(state: &mut State, at: LogIndex, host: &HostId, boot: Option<BootId>) -> Vec<Event> {
    let Some(row) = state.definitions_on(host).filter(|row| !row.unpaired.is_unset()) else { return Vec::new() };
    let noted = row.unpaired.0.clone();
    state.edit_definitions(host, |row| row.unpaired = Added::default());

    let would_be_started = |guest: &Instance| {
        let is_down_here = guest.state == InstanceState::Stopped && state.outage_of(guest.id).is_some();
        let is_owed = guest.state.dies_with_its_owner() || is_down_here;
        guest.owner == *host
            && guest.ha_enabled
            && guest.recovery.is_none()
            && is_owed
            && !state.has_post_copy_target(guest)
    };
    let left = Vec::from_iter(noted.leaving.into_iter().filter(|id| state.instance(id).is_some_and(would_be_started)));
    let arrivals = noted.arriving.keys().filter(|id| state.instance(id).is_none());
    // The boot's last inventory would raise a claim, and that starts a guest which no host of the cluster has.
    for id in Vec::from_iter(arrivals.chain(&left).copied()) {
        if let Some((facts, boot)) = state.hosts.get_mut(host).and_then(|host| host.agent.as_mut()).zip(boot) {
            facts.forget(boot, &id);
        }
    }
    for id in left {
        if let Some(guest) = state.instances.get_mut(&id) {
            guest.state = InstanceState::Migrated;
            guest.left_at = Some(at);
        }
        desired::lose_in_migration(state, id);
    }
    register_as_missing(state, at, host, noted.arriving)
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
