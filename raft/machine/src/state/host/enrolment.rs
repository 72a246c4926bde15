//! Enrolment: a host's segment, probes and fencing devices.

use super::{Host, HostState};
use crate::state::apply::Effect;
use crate::state::{State, lifecycle, segment};
use crate::{Device, Enrolment, Event, HostId, LEVELS_MAX, Level, LogIndex, PROBES_MAX, Rejected, Reply, SystemUuid};

pub(in crate::state) fn enrol(state: &mut State, at: LogIndex, name: &HostId, enrolment: &Enrolment) -> Effect {
    if !state.segments.contains(&enrolment.segment) {
        return Err(Rejected::UnknownSegment(enrolment.segment.clone()));
    }
    if enrolment.levels.len() > LEVELS_MAX
        || enrolment.levels.iter().any(|level| level.devices.is_empty() || level.devices.len() > LEVELS_MAX)
    {
        return Err(Rejected::Invalid(format!("a host has at most {LEVELS_MAX} levels of 1 to {LEVELS_MAX} devices")));
    }
    if enrolment.pings().count().max(enrolment.health_checks().count()) > PROBES_MAX {
        return Err(Rejected::Invalid(format!(
            "a host has at most {PROBES_MAX} ping addresses and as many health endpoints"
        )));
    }
    let known = state.hosts.get(name).ok_or_else(|| Rejected::UnknownHost(name.clone()))?;
    let is_gone = is_gone(state, known);
    let machine = state.machine(known);
    for device in enrolment.devices() {
        device.check_budget(&state.settings())?;
        let has_it = |other: &&Host| other.id != *name && other.devices().any(|known| known.is_same(device));
        if let Some(other) = state.hosts.values().find(has_it) {
            return Err(Rejected::DeviceTaken { address: device.name(), host: other.id.clone() });
        }
        if device.identity.is_some() && machine.is_some() && device.identity != machine {
            return Err(Rejected::WrongMachine { address: device.address.clone(), host: name.clone() });
        }
    }
    segment::change_platform(state, name, &enrolment.segment)?;
    let host = state.hosts.get_mut(name).ok_or_else(|| Rejected::UnknownHost(name.clone()))?;
    let before = host.enrolment.replace(enrolment.clone());
    // The enrolment may have been put together before the last finding about a device was committed.
    for device in host.enrolment.iter_mut().flat_map(|new| &mut new.levels).flat_map(|level| &mut level.devices) {
        let known = before.iter().flat_map(Enrolment::devices).find(|known| known.is_same(device));
        if let Some(newer) =
            known.map(|known| known.details.status).filter(|known| known.as_of > device.details.status.as_of)
        {
            device.details.status = newer;
        }
    }
    if let Some(agent) = host.agent.as_mut().filter(|_| is_gone) {
        agent.system_uuid = enrolment.levels.iter().flat_map(|level| &level.devices).find_map(|device| device.identity);
    }
    Ok((Reply::Done, devices_changed(state, at, name, &before.map(|before| before.levels).unwrap_or_default())))
}

fn devices_changed(state: &mut State, at: LogIndex, name: &HostId, before: &[Level]) -> Vec<Event> {
    let confirms_levels = state.confirms_levels();
    let Some(host) = state.hosts.get_mut(name) else { return Vec::new() };
    if confirms_levels {
        lifecycle::wiring::carry_over(before, host);
    }
    let levels = host.levels().iter().map(|level| level.devices.iter().map(|device| device.driver).collect()).collect();
    [vec![Event::HostEnrolled { host: name.clone(), levels }], restart_on_levels(state, at, name)].concat()
}

/// A fence that the old devices or accounts could not carry out begins anew with the first level.
pub(in crate::state) fn restart_on_levels(state: &mut State, at: LogIndex, name: &HostId) -> Vec<Event> {
    let mut events = Vec::new();
    if let Some(host) = state.hosts.get(name)
        && let Some(fence) = host.fence().and_then(|token| state.fences.get_mut(&token))
        && fence.levels_changed(host.levels().len())
    {
        events.push(Event::FenceNeedsHuman { host: name.clone(), token: fence.token });
    }
    events.extend(lifecycle::power::restart_job(state, at, name));
    events
}

/// How to log in to a fencing device.
pub(in crate::state) struct Login<'a> {
    pub(in crate::state) user: &'a str,
    pub(in crate::state) sealed_password: &'a [u8],
    pub(in crate::state) suite: Option<u8>,
}

/// Changes how one device is logged in to, and nothing else of the host.
pub(in crate::state) fn change_login(
    state: &mut State,
    at: LogIndex,
    name: &HostId,
    address: &str,
    login: &Login<'_>,
) -> Effect {
    let host = state.hosts.get_mut(name).ok_or_else(|| Rejected::UnknownHost(name.clone()))?;
    if !host.devices().any(|device| device.address == address) {
        return Err(Rejected::Invalid(format!(
            "host {name} has no fencing device at {address}; 'quorumfence host show {name}' lists those that it has"
        )));
    }
    let before = host.levels().to_vec();
    let enrolment = host.enrolment.as_mut().expect("a host with a device is enrolled");
    let devices = enrolment.levels.iter_mut().flat_map(|level| &mut level.devices);
    for device in devices.filter(|device| device.address == address) {
        device.user = login.user.into();
        device.sealed_password = login.sealed_password.into();
        device.suite = login.suite;
    }
    Ok((Reply::Done, devices_changed(state, at, name, &before)))
}

/// A fenced host may return as another machine: until it does, its devices say which, or its agent says it first.
fn is_gone(state: &State, host: &Host) -> bool {
    let is_fenced = matches!(host.state, HostState::Fenced { .. });
    is_fenced && host.agent.as_ref().is_some_and(|agent| state.is_fenced_boot(&host.id, agent.boot))
}

impl State {
    /// Returns the machine that a host's fencing devices must belong to; `None` while any may.
    pub fn machine(&self, host: &Host) -> Option<SystemUuid> {
        host.agent.as_ref().filter(|_| !is_gone(self, host)).and_then(|agent| agent.system_uuid)
    }
}

impl Host {
    /// Returns its fencing devices, level by level.
    pub fn devices(&self) -> impl Iterator<Item = &Device> {
        self.enrolment.iter().flat_map(Enrolment::devices)
    }
}
