//! Enrolment: a host's segment, probes and fencing devices.

use super::{Host, HostState, host_mut};
use crate::command::{Enrolment, PROBES_MAX};
use crate::device::{Device, LEVELS_MAX, Level};
use crate::event::Event;
use crate::id::{HostId, SystemUuid};
use crate::reply::{Rejected, Reply};
use crate::state::apply::Effect;
use crate::state::{State, lifecycle, segment};
use crate::token::LogIndex;

/// Enrols a host, or replaces its enrolment.
pub(in crate::state) fn enrol(state: &mut State, at: LogIndex, name: &HostId, enrolment: &Enrolment) -> Effect {
    if !state.segments.contains(&enrolment.segment) {
        return Err(Rejected::UnknownSegment(enrolment.segment.clone()));
    }
    check_sizes(enrolment)?;
    let host = state.hosts.get(name).ok_or_else(|| Rejected::UnknownHost(name.clone()))?;
    let may_be_replaced = may_be_replaced(state, host);
    check_devices(state, host, enrolment)?;
    segment::change_platform(state, name, &enrolment.segment)?;

    let host = host_mut(state, name)?;
    let levels_before = match host.enrolment.replace(enrolment.clone()) {
        Some(before) => before.levels,
        None => Vec::new(),
    };
    keep_newer_statuses(&levels_before, host);
    if may_be_replaced && let Some(agent) = &mut host.agent {
        // The new devices say which machine the host is now. If none does, its agent's next report will.
        agent.system_uuid = enrolment.devices().find_map(|device| device.identity);
    }
    Ok((Reply::Done, devices_changed(state, at, name, &levels_before)))
}

fn check_sizes(enrolment: &Enrolment) -> Result<(), Rejected> {
    if enrolment.levels.len() > LEVELS_MAX
        || enrolment.levels.iter().any(|level| level.devices.is_empty() || level.devices.len() > LEVELS_MAX)
    {
        return Err(Rejected::Invalid(format!("a host has at most {LEVELS_MAX} levels of 1 to {LEVELS_MAX} devices")));
    }
    if enrolment.pings().count() > PROBES_MAX || enrolment.health_checks().count() > PROBES_MAX {
        return Err(Rejected::Invalid(format!(
            "a host has at most {PROBES_MAX} ping addresses and as many health endpoints"
        )));
    }
    Ok(())
}

/// Refuses a device that is too slow for a permit, or is not the host's own (rule 12 in deploy/docs/safety.md).
fn check_devices(state: &State, host: &Host, enrolment: &Enrolment) -> Result<(), Rejected> {
    let machine = state.machine(host);
    for device in enrolment.devices() {
        device.check_budget(&state.settings())?;
        for other in state.hosts.values() {
            if other.id != host.id && other.devices().any(|known| known.is_same(device)) {
                return Err(Rejected::DeviceTaken { address: device.name(), host: other.id.clone() });
            }
        }
        if device.identity.is_some() && machine.is_some() && device.identity != machine {
            return Err(Rejected::WrongMachine { address: device.address.clone(), host: host.id.clone() });
        }
    }
    Ok(())
}

/// Keeps each device's stored status where that is newer than the enrolment's. An enrolment may have been put together
/// before the last finding about a device was committed.
fn keep_newer_statuses(before: &[Level], host: &mut Host) {
    for device in host.devices_mut() {
        let known = before.iter().flat_map(|level| &level.devices).find(|known| known.is_same(device));
        if let Some(known) = known
            && known.details.status.as_of > device.details.status.as_of
        {
            device.details.status = known.details.status;
        }
    }
}

/// Voids the confirmation of each level that differs from `before`, and restarts whatever was using the old devices.
fn devices_changed(state: &mut State, at: LogIndex, name: &HostId, before: &[Level]) -> Vec<Event> {
    let confirms_levels = state.confirms_levels();
    let Some(host) = state.hosts.get_mut(name) else { return Vec::new() };
    if confirms_levels {
        lifecycle::wiring::carry_over(before, host);
    }
    let levels = host.levels().iter().map(|level| level.devices.iter().map(|device| device.driver).collect()).collect();
    let mut events = vec![Event::HostEnrolled { host: name.clone(), levels }];
    events.extend(restart_on_levels(state, at, name));
    events
}

/// Restarts a host's fence and its power job, since the present devices or accounts may succeed where the old failed.
pub(in crate::state) fn restart_on_levels(state: &mut State, at: LogIndex, name: &HostId) -> Vec<Event> {
    let mut events = Vec::new();
    if let Some(host) = state.hosts.get(name)
        && let Some(fence) = host.fence().and_then(|token| state.fences.get_mut(&token))
    {
        let calls_operator = fence.levels_changed(host.levels().len());
        if calls_operator {
            events.push(Event::FenceNeedsHuman { host: name.clone(), token: fence.token });
        }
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
    let host = host_mut(state, name)?;
    if !host.devices().any(|device| device.address == address) {
        return Err(Rejected::Invalid(format!(
            "host {name} has no fencing device at {address}; 'quorumfence host show {name}' lists those that it has"
        )));
    }
    let before = host.levels().to_vec();
    for device in host.devices_mut().filter(|device| device.address == address) {
        device.user = login.user.into();
        device.sealed_password = login.sealed_password.into();
        device.suite = login.suite;
    }
    Ok((Reply::Done, devices_changed(state, at, name, &before)))
}

/// Returns whether a host is fenced and has reported no new boot. Such a host may return as another machine.
fn may_be_replaced(state: &State, host: &Host) -> bool {
    let is_fenced = matches!(host.state, HostState::Fenced { .. });
    is_fenced && host.reported_boot().is_some_and(|boot| state.is_fenced_boot(&host.id, boot))
}

impl State {
    /// Returns the machine that a host's fencing devices must belong to; `None` while any may.
    pub fn machine(&self, host: &Host) -> Option<SystemUuid> {
        if may_be_replaced(self, host) {
            return None;
        }
        host.agent.as_ref()?.system_uuid
    }
}

impl Host {
    /// Returns its fencing devices, level by level.
    pub fn devices(&self) -> impl Iterator<Item = &Device> {
        self.enrolment.iter().flat_map(Enrolment::devices)
    }
}
