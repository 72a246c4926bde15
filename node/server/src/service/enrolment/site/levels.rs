//! Merges declared fencing levels with a host's stored ones.

use std::collections::BTreeSet;

use quorumfence_drivers::fencing::DeviceConfig;
use quorumfence_drivers::fencing::agent::AGENT_OPTION;
use quorumfence_drivers::fencing::ipmi::SUITE_OPTION;
use quorumfence_machine::{Device, HostId, LEVELS_MAX, Level, State, Wiring};
use quorumfence_node_client::view::enrolment::noun;
use quorumfence_node_core::environment::Environment;
use quorumfence_proto::pb;
use quorumfence_proto::pb::site_plan_reply::Difference;

use super::super::verify::Draft;
use crate::service::{Error, Node};

/// A device of a level.
pub(super) enum Slot {
    /// It stays as it is, and is not logged in to.
    Same(Box<Device>),
    /// It is new or changed.
    Draft(Box<Draft>),
}

impl Slot {
    pub(super) fn same(device: Device) -> Self {
        Self::Same(Box::new(device))
    }

    fn names_no_machine(&self) -> bool {
        match self {
            Self::Same(device) => device.identity.is_none(),
            Self::Draft(draft) => draft.config().options.contains_key(AGENT_OPTION),
        }
    }

    fn withdraw(&mut self) {
        if let Self::Same(device) = self {
            *device.details.status.wiring = Wiring::Unconfirmed;
        }
    }

    fn is_rewired(&self) -> bool {
        matches!(self, Self::Draft(draft) if draft.has_other_user_or_options())
    }

    pub(super) async fn verify<E: Environment>(self, node: &Node<E>) -> Result<Device, Error> {
        match self {
            Self::Same(device) => Ok(*device),
            Self::Draft(draft) => draft.verify(node).await,
        }
    }
}

/// Returns the levels that the host is to have, and describes how they differ from the stored ones.
pub(super) fn merge<E: Environment>(
    node: &Node<E>,
    host: &HostId,
    stored: &[Level],
    declared: Vec<pb::ClearLevel>,
    prune: bool,
    difference: &mut Difference,
) -> Result<Vec<Vec<Slot>>, Error> {
    let check_size = |sizes: Vec<usize>| {
        let fits = sizes.len() <= LEVELS_MAX && sizes.iter().all(|size| (1..=LEVELS_MAX).contains(size));
        let why = format!("a host has at most {LEVELS_MAX} levels of 1 to {LEVELS_MAX} devices, kept ones included");
        fits.then_some(()).ok_or(Error::InvalidArgument(why))
    };
    check_size(declared.iter().map(|level| level.devices.len()).collect())?;
    let known: Vec<&Device> = stored.iter().flat_map(|level| &level.devices).collect();
    let (mut levels, mut names) = (Vec::new(), Vec::new());
    for level in declared {
        let slots = level.devices.into_iter().map(|clear| slot(node, host, &known, clear, &mut difference.changes));
        let (level_names, slots): (Vec<String>, Vec<Slot>) = slots.collect::<Result<_, _>>()?;
        names.push(level_names);
        levels.push(slots);
    }
    let before: Vec<Vec<String>> =
        stored.iter().map(|level| level.devices.iter().map(Device::name).collect()).collect();
    for extra in known.iter().filter(|device| !names.iter().flatten().any(|name| *name == device.name())) {
        let name = format!("{} {}", noun(extra), extra.name());
        if prune { difference.changes.push(format!("{name} is removed")) } else { difference.kept.push(name) }
    }
    let declared_count = levels.len();
    if !prune {
        names = with_undeclared(&before, names);
        levels.resize_with(names.len(), Vec::new);
        for (slots, names) in levels.iter_mut().zip(&names) {
            let kept = names[slots.len()..].iter().filter_map(|name| known.iter().find(|known| known.name() == *name));
            slots.extend(kept.map(|device| Slot::same((*device).clone())));
        }
    }
    check_size(levels.iter().map(Vec::len).collect())?;
    if !before.is_empty() && text(&before) != text(&names) {
        difference.changes.push(format!("fencing becomes: {}", text(&names)));
    }
    if node.controller.replica().read(State::confirms_levels) {
        for number in voided(stored, &mut levels, names, declared_count) {
            difference.changes.push(format!("level {number} needs a new drill or word before fences use it"));
        }
    }
    Ok(levels)
}

/// Returns the numbers of the levels that become unconfirmed. Those after the declared ones are only kept, and are voided
/// if the file brings new outlets: the host has probably left the old ones.
fn voided(stored: &[Level], levels: &mut [Vec<Slot>], names: Vec<Vec<String>>, declared: usize) -> Vec<usize> {
    let mut numbers = Vec::new();
    for (number, (slots, names)) in (1..).zip(levels.iter_mut().zip(names)) {
        if !slots.iter().any(Slot::names_no_machine) {
            continue;
        }
        let names = BTreeSet::from_iter(names);
        if number > declared && !numbers.is_empty() {
            slots.iter_mut().for_each(Slot::withdraw);
            numbers.push(number);
        } else if stored.iter().all(|old| old.names() != names) || slots.iter().any(Slot::is_rewired) {
            numbers.push(number);
        }
    }
    numbers
}

/// Adds the stored devices that are not declared. Each stays beside the devices that it shared a level with: alone, one
/// of two power feeds would prove a running host off. Levels with nothing declared go last.
fn with_undeclared(stored: &[Vec<String>], mut levels: Vec<Vec<String>>) -> Vec<Vec<String>> {
    let declared: Vec<String> = levels.concat();
    for old in stored {
        let extras: Vec<String> = old.iter().filter(|name| !declared.contains(name)).cloned().collect();
        if extras.len() == old.len() {
            levels.push(extras);
            continue;
        }
        for level in &mut levels {
            if level.iter().any(|name| declared.contains(name) && old.contains(name)) {
                level.extend(Vec::from_iter(extras.iter().filter(|name| !level.contains(name)).cloned()));
            }
        }
    }
    levels
}

/// Describes levels. The order within one means nothing.
fn text(levels: &[Vec<String>]) -> String {
    let level = |(number, names): (u32, &Vec<String>)| {
        let mut names = names.clone();
        names.sort();
        format!("level {number} is {}", names.join(" and "))
    };
    if levels.is_empty() { "no device".into() } else { Vec::from_iter((1..).zip(levels).map(level)).join(", ") }
}

/// Returns a declared device with its name, which is the stored one's if the host has it.
fn slot<E: Environment>(
    node: &Node<E>,
    host: &HostId,
    known: &[&Device],
    mut clear: pb::ClearDevice,
    changes: &mut Vec<String>,
) -> Result<(String, Slot), Error> {
    let kept_secrets: Vec<String> =
        clear.secrets.extract_if(.., |secret| secret.value.is_empty()).map(|secret| secret.name).collect();
    let new = Draft::new(host, clear.clone())?;
    let old = known.iter().find(|old| old.driver_name() == clear.driver_name && is_declared(old, new.config()));
    let name = old.map_or_else(|| new_name(new.config()), |old| old.name());
    let (draft, changed) = match old {
        Some(old) => {
            clear.options.retain(|option| !has_option(old, &option.name, &option.value));
            let (before, mut draft) = (Draft::of_known(node, host, old)?, Draft::of_known(node, host, old)?);
            draft.patch(clear.clone())?;
            let changed = differences(&before, &draft);
            if changed.is_empty() {
                return Ok((name, Slot::same((*old).clone())));
            }
            (draft, format!("{} {name} gets another {}", noun(old), changed.join(", ")))
        }
        None => (new, format!("{} device {name} is added", clear.driver_name)),
    };
    let config = draft.config();
    // A login without the password would count towards the BMC's lockout.
    let lacks_password = clear.driver_name != "agent" && !config.user.is_empty() && config.password.expose().is_empty();
    let missing = kept_secrets.iter().find(|name| !config.secrets.contains_key(*name)).map(String::as_str);
    if let Some(missing) = missing.or(lacks_password.then_some("password")) {
        return Err(Error::InvalidArgument(format!("the cluster has no {missing} for device {name}; give one")));
    }
    draft.check(node)?;
    changes.push(changed);
    Ok((name, Slot::Draft(Box::new(draft))))
}

/// Names a device before its driver has. One without an address is named by all of its options.
fn new_name(config: &DeviceConfig) -> String {
    let options = config.options.iter().filter(|(name, _)| config.address.is_empty() || *name == "plug");
    let options: String = options.map(|(name, value)| format!(" {name}={value}")).collect();
    format!("{}{options}", config.address).trim().into()
}

/// Returns whether a stored device is the declared one: the same address, and the same outlet or System.
fn is_declared(old: &Device, new: &DeviceConfig) -> bool {
    let chooses =
        |name: &&String| old.details.target.split(' ').any(|pair| pair.split('=').next() == Some(name.as_str()));
    // Only Redfish finds its target by itself.
    let fits = |name: &String| new.options.get(name).map_or(name == "system", |value| has_option(old, name, value));
    old.address == new.address && old.details.options.keys().filter(chooses).all(fits)
}

/// Compares an option with the stored one, which the driver may have spelt differently.
fn has_option(device: &Device, name: &str, value: &str) -> bool {
    let suite = device.suite.filter(|_| name == SUITE_OPTION).map(|suite| suite.to_string());
    let last_part = |path: &str| path.trim_end_matches('/').rsplit('/').next().map(String::from);
    device.details.options.get(name).or(suite.as_ref()).is_some_and(|stored| match name {
        "system" => last_part(stored) == last_part(value),
        "auth" => stored.eq_ignore_ascii_case(value),
        "plug" => stored == value || stored.parse::<u64>().is_ok_and(|number| value.parse() == Ok(number)),
        _ => stored == value,
    })
}

/// Names what differs, without any value.
fn differences(before: &Draft, after: &Draft) -> Vec<String> {
    let (old, new) = (before.config(), after.config());
    let fields = [
        ("user", old.user != new.user),
        ("password", old.password != new.password),
        ("timeout", before.budget() != after.budget()),
    ];
    let fields = fields.into_iter().filter(|(_, differs)| *differs).map(|(name, _)| name.into());
    let options =
        new.options.iter().filter(|(name, value)| old.options.get(*name) != Some(value)).map(|(name, _)| name);
    let secrets =
        new.secrets.iter().filter(|(name, value)| old.secrets.get(*name) != Some(value)).map(|(name, _)| name);
    fields.chain(options.chain(secrets).cloned()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn merged(stored: &str, declared: &str) -> String {
        let levels = |text: &str| -> Vec<Vec<String>> {
            text.split_whitespace().map(|level| level.split('+').map(String::from).collect()).collect()
        };
        let merged = with_undeclared(&levels(stored), levels(declared));
        Vec::from_iter(merged.iter().map(|level| level.join("+"))).join(" ")
    }

    #[test]
    fn an_undeclared_power_feed_stays_beside_the_other() {
        assert_eq!(merged("bmc a+b", "bmc a"), "bmc a+b");
        assert_eq!(merged("bmc a+b", "a bmc"), "a+b bmc");
        assert_eq!(merged("a+b", "a+c"), "a+c+b");
    }

    #[test]
    fn an_undeclared_level_is_tried_after_the_declared_ones() {
        assert_eq!(merged("old a+b", "new"), "new old a+b");
        assert_eq!(merged("new old a+b", "new"), "new old a+b");
        assert_eq!(merged("bmc", ""), "bmc");
    }
}
