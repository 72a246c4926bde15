//! Checks of fencing devices: each must be known to switch its own host, and to cut all of its power (rules 12 and 50
//! in `deploy/docs/safety.md`).

use std::collections::BTreeSet;

use crate::device::{Device, Driver, Level, Trust, Wiring};
use crate::health::protection::Code;
use crate::health::{Finding, Findings, Inputs, Operation as Op, Urgency};
use crate::id::SystemUuid;
use crate::state::{Host, State};
use crate::version::Version;

/// Returns the UUIDs that identify no machine: vendors' placeholders, and those that several hosts report.
pub(super) fn ambiguous_uuids(state: &State, inputs: &Inputs) -> BTreeSet<SystemUuid> {
    let mut ambiguous = inputs.placeholders.clone();
    let mut seen = BTreeSet::new();
    for uuid in state.hosts().filter_map(|host| host.agent.as_ref()?.system_uuid) {
        if !seen.insert(uuid) {
            ambiguous.insert(uuid);
        }
    }
    ambiguous
}

pub(super) fn check_host(
    state: &State,
    inputs: &Inputs,
    ambiguous: &BTreeSet<SystemUuid>,
    host: &Host,
    findings: &mut Findings,
) {
    let mut found = Vec::from_iter(distrusted(host));
    found.extend(unidentified(host, ambiguous));
    for (number, level) in (1..).zip(host.levels()) {
        found.extend(unconfirmed(state, host, number, level));
    }
    if let Some(outlets) = inputs.outlets.get(&host.id) {
        found.extend(scattered_outlets(host, outlets));
        found.extend(missing_outlets(inputs, host, outlets));
    }
    if state.version() >= Version::GENERAL_DEVICES {
        found.extend(undrilled(host));
    }
    found.extend(old_drills(host));
    // The devices of other hosts are not checked, or have a worse finding.
    if host.maintenance.is_none() && host.fence().is_none() && !findings.has(Code::Unfenceable, host) {
        found.extend(failing_levels(inputs, host, findings.has(Code::OutletsFailing, host)));
    }
    for finding in found {
        findings.push(finding.note_unless(host.maintenance.is_none()));
    }
}

/// Some devices of one host.
struct Picked {
    names: String,
    /// The first of them as commands name it: LEVEL.NUMBER.
    first: String,
}

fn pick(host: &Host, is_wanted: impl Fn(&Level, &Device) -> bool) -> Option<Picked> {
    let mut names = BTreeSet::new();
    let mut first = None;
    for (level_index, level) in host.levels().iter().enumerate() {
        for (index, device) in level.devices.iter().enumerate().filter(|(_, device)| is_wanted(level, device)) {
            names.insert(device.name());
            first.get_or_insert_with(|| format!("{}.{}", level_index + 1, index + 1));
        }
    }
    Some(Picked { first: first?, names: Vec::from_iter(names).join(", ") })
}

fn distrusted(host: &Host) -> Option<Finding> {
    let Picked { names, first } = pick(host, |_, device| device.trust() == Trust::Distrusted)?;
    let text = format!("device {names} of host {} read off while the host was running, or a drill refuted it", host.id);
    let trust = Op::SetDevice.plain().value(first).with("--trust");
    let finding = Finding::new(Code::DeviceDistrusted, host, text).blocking_arming();
    Some(finding.advise("No fence uses its level. Correct or remove it. If it was right after all, run {}.", [trust]))
}

fn unidentified(host: &Host, ambiguous: &BTreeSet<SystemUuid>) -> Option<Finding> {
    let Picked { names, first } = pick(host, |_, device| {
        let is_confirmed = device.details.bound.is_some() || device.details.status.drill.is_some();
        let is_ambiguous = device.identity.is_some_and(|uuid| ambiguous.contains(&uuid));
        device.driver != Driver::Laboratory && is_ambiguous && !is_confirmed
    })?;
    let text =
        format!("device {names} of host {} reports a placeholder UUID, or the same UUID as another host", host.id);
    let bind = Op::SetDevice.plain().value(first).with("--bind-identity");
    let finding = Finding::new(Code::DeviceUnidentified, host, text).blocking_arming();
    Some(finding.advise("Check it with the identify light, then run {}.", [bind]))
}

fn undrilled(host: &Host) -> Option<Finding> {
    // A level that needs a confirmation has a finding of its own.
    let Picked { names, .. } = pick(host, |level, device| {
        device.driver != Driver::Laboratory && device.details.status.drill.is_none() && !level.needs_confirmation()
    })?;
    let finding =
        Finding::hint(Code::NeverDrilled, host, format!("device {names} of host {} was never drilled", host.id));
    Some(finding.advise("Drain the host, then run {}.", [Op::Drill.plain()]))
}

fn old_drills(host: &Host) -> Vec<Finding> {
    let mut drills = Vec::new();
    if host.has_drilled_watchdog() && host.has_old_watchdog_drill() {
        drills.push(("the watchdog".to_string(), Op::Drill.with("--watchdog")));
    }
    for (number, level) in (1..).zip(host.levels()) {
        if host.has_old_outlet_drill(level) {
            drills.push((format!("level {number}"), Op::Drill.with("--level").value(number)));
        }
    }
    let outdated = |(what, drill)| {
        let text = format!("{what} of host {} has passed only a drill of an earlier release", host.id);
        Finding::note(Code::DrillOutdated, host, text).advise("Run {}, and then {}.", [Op::Drain.plain(), drill])
    };
    drills.into_iter().map(outdated).collect()
}

fn unconfirmed(state: &State, host: &Host, number: usize, level: &Level) -> Option<Finding> {
    if level.is_distrusted() {
        return None;
    }
    let (meaning, plural) = match level.wiring()? {
        Wiring::Vouched | Wiring::Drilled => return None,
        Wiring::Assumed => (
            "Fences use it. If it misses a power feed or switches another machine, guests run twice.",
            "levels are in use, and need a drill or an operator's word",
        ),
        Wiring::Unconfirmed if host.levels().iter().any(Level::is_usable) => (
            "No fence uses it until then, so there is less to fall back on.",
            "levels are unused until they have a drill or an operator's word",
        ),
        Wiring::Unconfirmed => (
            "No fence uses it until then, and the host has no other level. If it dies, its guests stay down.",
            "levels leave their hosts unfenceable until they have a drill or an operator's word",
        ),
    };
    let id = &host.id;
    let text =
        format!("level {number} of host {id} ({level}) names no machine, and needs a drill or an operator's word");
    let finding = Finding::new(Code::LevelUnconfirmed, host, text).meaning(meaning).plural(plural);
    let drill = Op::Drill.with("--level").value(number);
    let vouch = Op::Vouch.with("--level").value(number).with("--reason TEXT");
    if !state.confirms_levels() {
        let advice = "After {}, run {}, or check the cables and run {}.";
        return Some(finding.urgency(Urgency::Hint).advise(advice, [Op::Upgrade.plain(), drill, vouch]));
    }
    let finding = finding.advise("Run {}, or check the cables and run {}.", [drill, vouch]);
    Some(if host.relies_on(level) { finding.blocking_arming() } else { finding.urgency(Urgency::Note) })
}

/// Signs of a further power feed do harm only if fences rely on a level that no drill has tried.
fn feed_missing(host: &Host, levels: &[&Level], text: String) -> Finding {
    if levels.iter().any(|level| level.is_usable() && level.wiring() != Some(Wiring::Drilled)) {
        Finding::new(Code::OutletMissing, host, text).blocking_arming()
    } else {
        Finding::hint(Code::OutletMissing, host, text)
    }
}

/// `outlets` has the number of outlets in each level.
fn scattered_outlets(host: &Host, outlets: &[usize]) -> Option<Finding> {
    let levels =
        Vec::from_iter(host.levels().iter().zip(outlets).filter(|(_, count)| **count > 0).map(|(level, _)| level));
    if levels.len() < 2 || levels.iter().all(|level| level.wiring() == Some(Wiring::Drilled)) {
        return None;
    }
    let finding = feed_missing(host, &levels, format!("the outlets of host {} are in different levels", host.id))
        .plural("hosts have outlets in different levels")
        .meaning("Each level counts by itself, so a fence would cut one power feed and leave the host running.");
    Some(finding.advise(
        "Remove those that do not feed it with {}. Put the others into one level with {}, or drill each.",
        [Op::RemoveDevice.with("DEVICE"), Op::SetDevice.with("DEVICE --level LEVEL")],
    ))
}

fn missing_outlets(inputs: &Inputs, host: &Host, outlets: &[usize]) -> Vec<Finding> {
    let mut found = Vec::new();
    let Some(supplies) = inputs.checks_of(host).filter_map(|(_, checks)| checks.power_supplies).max() else {
        return found;
    };
    let id = &host.id;
    for (index, (level, count)) in host.levels().iter().zip(outlets).enumerate() {
        if (1..supplies as usize).contains(count) {
            let number = index + 1;
            let text = format!(
                "level {number} of host {id} has {count} outlet(s), and its BMC lists {supplies} power supplies"
            );
            let advice = format!("Add the other outlets with --level {number}. If there are none, drill the level.");
            found.push(feed_missing(host, &[level], text).detail(&advice));
        }
    }
    found
}

/// Finds what slows the fence of a host down, although some controller could fence it.
fn failing_levels(inputs: &Inputs, host: &Host, are_outlets_reported: bool) -> Vec<Finding> {
    let id = &host.id;
    let mut found = Vec::new();
    let mut failures = BTreeSet::new();
    for (controller, seen) in &inputs.observations.controllers {
        if let Some(why) = seen.why_unfenceable(host) {
            let finding =
                Finding::hint(Code::LevelFailing, host, format!("{controller} cannot fence host {id}: {why}"))
                    .plural(format!("hosts cannot be fenced by {controller}"))
                    .meaning("Others can, but attempts rotate among the controllers, so a fence takes longer.");
            found.push(finding.detail(&format!("Let {controller} reach the device.")));
            continue;
        }
        for (number, level) in (0..).zip(host.levels()) {
            if let Some(check) = seen.check(host, number)
                && !level.is_distrusted()
                && !(check.is_outlets && are_outlets_reported)
            {
                failures.extend(check.failure.as_deref());
            }
        }
    }
    if !failures.is_empty() {
        let text = format!("a fencing level of host {id} does not work: {}", Vec::from_iter(failures).join("; "));
        found.push(
            Finding::hint(Code::LevelFailing, host, text).advise("To test it now, run {}.", [Op::TestDevices.plain()]),
        );
    }
    found
}
