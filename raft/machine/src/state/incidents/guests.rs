//! Which guests an incident has touched, and whether they are still down.

use std::collections::BTreeMap;

use crate::id::{HostId, InstanceId};
use crate::incident::{AffectedGuest, GuestOutcome, Incident};
use crate::openstack::evacuation::Stay;
use crate::outcome::InstanceState;
use crate::state::guest::is_in_service;
use crate::state::{Evacuee, Host, Instance, State};
use crate::time::WallMillis;

pub(super) fn affected(guest: &Instance) -> AffectedGuest {
    AffectedGuest { name: guest.name.clone(), is_protected: guest.ha_enabled, end: None }
}

fn unlisted_server(id: InstanceId) -> (InstanceId, AffectedGuest) {
    (id, AffectedGuest { name: id.to_string(), is_protected: true, end: None })
}

/// Returns the guests that go down with a host, and were not down before.
pub(super) fn of_host(state: &State, host: &Host) -> BTreeMap<InstanceId, AffectedGuest> {
    let running = state.instances_of(&host.id).filter(|guest| guest.state == InstanceState::Running);
    let mut guests = BTreeMap::from_iter(running.map(|guest| (guest.id, affected(guest))));
    let listed = host.agent.iter().filter_map(|agent| agent.servers()).flat_map(|list| &list.running);
    guests.extend(listed.chain(&host.service.servers.ran_before).copied().map(unlisted_server));
    guests.retain(|id, _| state.incident_of_guest(*id).is_none());
    guests
}

/// Compares an open incident with the state. `reporter` is the host whose report has just been applied.
pub(super) fn update(state: &State, incident: &mut Incident, now: WallMillis, reporter: Option<&HostId>) {
    if incident.proven.is_some() && incident.host_back.is_none() {
        add_latecomers(state, incident);
    }
    let evacuation = state.evacuations().find(|row| row.host == incident.host);
    for (id, affected) in incident.guests.iter_mut().filter(|(_, guest)| guest.end.is_none()) {
        let evacuee = evacuation.and_then(|row| row.evacuees.get(id));
        if let Some(evacuee) = evacuee {
            affected.name.clone_from(&evacuee.instance.name);
            affected.is_protected = !matches!(evacuee.stays(), Some(Stay::OptedOut | Stay::NotOptedIn));
        }
        let outcome = if let Some(guest) = state.instance(id) {
            outcome_of_guest(state, guest)
        } else if let Some(host) =
            [reporter, Some(&incident.host)].into_iter().flatten().find(|host| state.runs_server(host, *id))
        {
            Some(GuestOutcome::Runs(host.clone()))
        } else {
            let is_surveyed = evacuation.is_some_and(|row| row.planned_at.is_some());
            outcome_of_stopped_server(state.host(&incident.host), *id, evacuee, is_surveyed)
        };
        affected.end = outcome.map(|outcome| (now, outcome));
    }
}

/// Adds the guests that turn out to have died with the host, such as one that had just migrated there.
fn add_latecomers(state: &State, incident: &mut Incident) {
    let Some(host) = state.host(&incident.host) else { return };
    let recovering =
        state.instances_of(&host.id).filter(|guest| guest.recovery.is_some() || state.outage_of(guest.id).is_some());
    let servers = host.service.servers.down.keys().copied().map(unlisted_server);
    for (id, guest) in recovering.map(|guest| (guest.id, affected(guest))).chain(servers) {
        if state.incident_of_guest(id).is_none() {
            incident.guests.entry(id).or_insert(guest);
        }
    }
}

/// Returns `None` while a libvirt guest is down.
fn outcome_of_guest(state: &State, guest: &Instance) -> Option<GuestOutcome> {
    if guest.recovery.is_some() || guest.is_unconfirmed() || guest.is_requested_to_run() {
        return None;
    }
    if let Some(desired) = state.desired_state(&guest.id) {
        if desired.outage.is_some() {
            return None;
        }
        if !desired.should_run() && guest.state != InstanceState::Running {
            return Some(GuestOutcome::LeftStopped);
        }
    }
    let is_owner_up = state.host(&guest.owner).is_some_and(is_in_service);
    match guest.state {
        InstanceState::Running if is_owner_up && state.guest_fault(guest).is_none() => {
            Some(GuestOutcome::Runs(guest.owner.clone()))
        }
        InstanceState::Stopped => {
            // Nothing restarts an unprotected guest, so it counts as down until a person starts or stops it.
            let waits_for_person = !guest.ha_enabled && !guest.tracking.undefined;
            let is_down = waits_for_person || guest.tracking.left_down || guest.tracking.crashes.is_parked;
            if is_down { None } else { Some(GuestOutcome::LeftStopped) }
        }
        InstanceState::Running | InstanceState::Crashed | InstanceState::Moving | InstanceState::Migrated => None,
    }
}

/// Returns `None` while a server of Nova that runs nowhere counts as down.
fn outcome_of_stopped_server(
    host: Option<&Host>,
    id: InstanceId,
    evacuee: Option<&Evacuee>,
    is_surveyed: bool,
) -> Option<GuestOutcome> {
    let Some(host) = host else { return Some(GuestOutcome::LeftStopped) };
    if host.service.servers.down.contains_key(&id) {
        return None;
    }
    let is_deleted = match evacuee {
        Some(evacuee) => evacuee.stays() == Some(Stay::Deleted),
        None => is_surveyed,
    };
    // Once its host is back, a server that the cluster does not restart is its tenant's again.
    if is_deleted || is_in_service(host) { Some(GuestOutcome::LeftStopped) } else { None }
}
