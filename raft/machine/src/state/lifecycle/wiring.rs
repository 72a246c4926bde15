//! Whether a fencing level is known to stop its host (rule 50 in deploy/docs/safety.md).

use std::collections::BTreeSet;

use super::store_with_event;
use crate::state::host::restart_on_levels;
use crate::state::{Host, State};
use crate::{Device, Event, HostEvent, HostId, Level, LogIndex, Rejected, Trust, Version, Wiring};

impl State {
    /// Returns whether the cluster version in force has rule 50.
    pub fn confirms_levels(&self) -> bool {
        self.version() >= Version::CONFIRMS_LEVELS
    }
}

impl Host {
    /// Returns its fencing levels, in order.
    pub fn levels(&self) -> &[Level] {
        self.enrolment.as_ref().map_or(&[], |enrolment| &enrolment.levels)
    }

    pub(in crate::state) fn levels_mut(&mut self) -> &mut [Level] {
        self.enrolment.as_mut().map_or(&mut [], |enrolment| &mut enrolment.levels)
    }

    /// Returns whether its fences use a level, or have no other.
    pub fn relies_on(&self, level: &Level) -> bool {
        level.is_usable() || !self.levels().iter().any(Level::is_usable)
    }
}

impl Level {
    pub(super) fn set_wiring(&mut self, wiring: Wiring) {
        let wiring = if self.names_its_machine() { Wiring::default() } else { wiring };
        self.devices.iter_mut().for_each(|device| *device.details.status.wiring = wiring);
    }

    /// Forgets its drill and any operator's word.
    pub(super) fn void(&mut self) {
        self.set_wiring(Wiring::Unconfirmed);
        self.devices.iter_mut().for_each(|device| device.details.status.drill = None);
    }
}

/// Returns whether a drill of one device says as much about the other. Secrets and timeouts do not matter.
fn is_unchanged(old: &Device, new: &Device) -> bool {
    old.is_same(new)
        && old.driver_name() == new.driver_name()
        && old.user == new.user
        && old.identity.is_some() == new.identity.is_some()
        // Without a UUID to compare, any option may choose another machine.
        && (new.identity.is_some() || old.details.options == new.details.options)
}

/// Keeps the drill and the operator's word of each level that is unchanged, and voids those of the others.
pub(in crate::state) fn carry_over(before: &[Level], host: &mut Host) {
    for level in host.levels_mut() {
        let is_same = |old: &&Level| {
            old.names() == level.names()
                && level.devices.iter().all(|new| old.devices.iter().any(|old| is_unchanged(old, new)))
        };
        let is_withdrawn = level.devices.iter().all(|device| *device.details.status.wiring == Wiring::Unconfirmed);
        match before.iter().find(is_same).filter(|_| !is_withdrawn) {
            Some(old) => level.set_wiring(old.wiring().unwrap_or_default()),
            None => level.void(),
        }
    }
}

pub(super) fn vouch(
    state: &mut State,
    at: LogIndex,
    mut host: Host,
    devices: &BTreeSet<String>,
    reason: &str,
) -> Result<Vec<Event>, Rejected> {
    let name = host.id.clone();
    let list = format!("'quorumfence host device list {name}' shows its devices");
    let Some(level) = host.levels().iter().find(|level| level.names() == *devices) else {
        return Err(Rejected::Conflict(format!("no level of host {name} has exactly the devices vouched for; {list}")));
    };
    if level.is_distrusted() {
        return Err(Rejected::Conflict(format!(
            "the level has a distrusted device; correct it, then drill the level or run 'quorumfence host device set {name} \
             DEVICE --trust'. {list}"
        )));
    }
    if !level.needs_confirmation() {
        return Ok(Vec::new());
    }
    let was_usable = level.is_usable();
    let vouched = HostEvent::Vouched { devices: level.to_string(), reason: reason.into() };
    for level in host.levels_mut().iter_mut().filter(|level| level.names() == *devices) {
        level.set_wiring(Wiring::Vouched);
    }
    let mut events = store_with_event(state, host, vouched);
    if !was_usable {
        events.extend(restart_on_levels(state, at, &name));
    }
    Ok(events)
}

/// Distrusts the levels that turned out not to stop their host. Reading On again does not make up for that.
pub(in crate::state) fn distrust(
    state: &mut State,
    at: LogIndex,
    name: &HostId,
    is_wrong: impl Fn(&Level) -> bool,
) -> Vec<Event> {
    let applies = state.confirms_levels();
    let Some(host) = state.hosts.get_mut(name).filter(|_| applies) else { return Vec::new() };
    let mut distrusted = BTreeSet::new();
    for level in host.levels_mut().iter_mut().filter(|level| is_wrong(level)) {
        level.void();
        distrusted.extend(level.names());
    }
    // A device may be in several levels.
    for device in host.levels_mut().iter_mut().flat_map(|level| &mut level.devices) {
        if distrusted.contains(&device.name()) {
            device.details.status.trust = Trust::Distrusted;
            device.details.status.as_of = at;
        }
    }
    distrusted.into_iter().map(|device| host.event(HostEvent::DeviceDistrusted { device })).collect()
}
