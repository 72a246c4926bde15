//! Wiring: the confirmation that a fencing level stops its host (rule 50 in deploy/docs/safety.md).
//!
//! A level "names its machine" if each of its devices reports a system UUID, as a BMC does. Any other level, such as
//! the outlets of a PDU, may be cabled to another machine or miss a power feed. Such a level has a [`Wiring`]:
//!
//! | wiring | reached when | fences use it |
//! | --- | --- | --- |
//! | `Assumed` | it was enrolled before cluster version 5 | yes |
//! | `Unconfirmed` | it is new, its devices changed, or it turned out not to stop its host | no |
//! | `Vouched` | an operator vouches for it | yes |
//! | `Drilled` | it passes a fence drill | yes |
//!
//! Invariant: a confirmation holds only for exactly the devices that it was given for.

use std::collections::BTreeSet;

use super::store_with_event;
use crate::device::{Device, Level, Trust, Wiring};
use crate::event::Event;
use crate::id::HostId;
use crate::lifecycle::HostEvent;
use crate::reply::Rejected;
use crate::state::host::restart_on_levels;
use crate::state::{Host, State};
use crate::token::LogIndex;
use crate::version::Version;

impl State {
    /// Returns whether the cluster version in force has rule 50.
    pub fn confirms_levels(&self) -> bool {
        self.version() >= Version::CONFIRMS_LEVELS
    }
}

impl Host {
    /// Returns its fencing levels, in order.
    pub fn levels(&self) -> &[Level] {
        match &self.enrolment {
            Some(enrolment) => &enrolment.levels,
            None => &[],
        }
    }

    pub(in crate::state) fn levels_mut(&mut self) -> &mut [Level] {
        match &mut self.enrolment {
            Some(enrolment) => &mut enrolment.levels,
            None => &mut [],
        }
    }

    /// Returns the devices of all its levels. A device that is in several levels has a record in each.
    pub(in crate::state) fn devices_mut(&mut self) -> impl Iterator<Item = &mut Device> {
        self.levels_mut().iter_mut().flat_map(|level| &mut level.devices)
    }

    /// Returns whether its fences use a level, or have no other.
    pub fn relies_on(&self, level: &Level) -> bool {
        level.is_usable() || !self.levels().iter().any(Level::is_usable)
    }
}

impl Level {
    /// Stores the wiring with each device. A level that names its machine needs none, and gets the default.
    pub(super) fn set_wiring(&mut self, wiring: Wiring) {
        let wiring = if self.names_its_machine() { Wiring::default() } else { wiring };
        for device in &mut self.devices {
            *device.details.status.wiring = wiring;
        }
    }

    /// Forgets that the level passed a drill, or that an operator vouched for it.
    pub(super) fn void(&mut self) {
        self.set_wiring(Wiring::Unconfirmed);
        for device in &mut self.devices {
            device.details.status.drill = None;
        }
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

fn has_same_devices(old: &Level, new: &Level) -> bool {
    old.names() == new.names()
        && new.devices.iter().all(|device| old.devices.iter().any(|known| is_unchanged(known, device)))
}

/// Keeps the confirmation of each level that a new enrolment left as it was `before`, and voids that of the others.
pub(in crate::state) fn carry_over(before: &[Level], host: &mut Host) {
    for level in host.levels_mut() {
        // An enrolment cannot confirm a level, but it can withdraw the confirmation.
        let is_withdrawn = level.devices.iter().all(|device| *device.details.status.wiring == Wiring::Unconfirmed);
        match before.iter().find(|old| has_same_devices(old, level)) {
            Some(old) if !is_withdrawn => level.set_wiring(old.wiring().unwrap_or_default()),
            Some(_) | None => level.void(),
        }
    }
}

/// Records an operator's word that the level of exactly these devices cuts all power of the host, and of no other.
pub(super) fn vouch(
    state: &mut State,
    at: LogIndex,
    mut host: Host,
    devices: &BTreeSet<String>,
    reason: &str,
) -> Result<Vec<Event>, Rejected> {
    let name = host.id.clone();
    let hint = format!("'quorumfence host device list {name}' shows its devices");
    let Some(level) = host.levels().iter().find(|level| level.names() == *devices) else {
        return Err(Rejected::Conflict(format!("no level of host {name} has exactly the devices vouched for; {hint}")));
    };
    if level.is_distrusted() {
        return Err(Rejected::Conflict(format!(
            "the level has a distrusted device; correct it, then drill the level or run 'quorumfence host device set {name} \
             DEVICE --trust'. {hint}"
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
        // A fence or a power job that is under way has one more level to try now.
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
    let confirms_levels = state.confirms_levels();
    let Some(host) = state.hosts.get_mut(name) else { return Vec::new() };
    if !confirms_levels {
        return Vec::new();
    }
    let mut distrusted = BTreeSet::new();
    for level in host.levels_mut().iter_mut().filter(|level| is_wrong(level)) {
        level.void();
        distrusted.extend(level.names());
    }
    // A device may be in several levels.
    for device in host.devices_mut() {
        if distrusted.contains(&device.name()) {
            device.details.status.trust = Trust::Distrusted;
            device.details.status.as_of = at;
        }
    }
    distrusted.into_iter().map(|device| host.event(HostEvent::DeviceDistrusted { device })).collect()
}
