//! Findings about levels that name no machine (rule 50 in deploy/docs/safety.md).

use quorumfence_drivers::fencing::agent::is_outlet;
use quorumfence_machine::{Host, Level, Version, Wiring};

use super::{ClusterView, Finding, Severity, fencing};
use crate::view::device::how_to_confirm;

pub(super) fn findings(cluster: &ClusterView, host: &Host) -> Vec<Finding> {
    let supplies = fencing::readings(cluster, host).and_then(|readings| readings.power_supplies).unwrap_or(0);
    let mut findings = Vec::from_iter(scattered(host));
    for (number, level) in (1..).zip(host.levels()) {
        findings.extend(unconfirmed(cluster, host, number, level));
        findings.extend(too_few(host, number, level, supplies as usize));
    }
    findings
}

fn outlets(level: &Level) -> usize {
    level.devices.iter().filter(|device| is_outlet(&device.details.options)).count()
}

fn stop_if(is_harmful: bool, finding: Finding) -> Finding {
    if is_harmful { Finding { grade: Severity::Stop, ..finding } } else { finding }
}

/// Returns whether fences rely on a level of outlets that no drill has tried.
fn is_used_untried(level: &Level) -> bool {
    level.is_usable() && level.wiring() != Some(Wiring::Drilled)
}

fn unconfirmed(cluster: &ClusterView, host: &Host, number: usize, level: &Level) -> Option<Finding> {
    let id = &host.id;
    let (meaning, group) = match level.wiring().filter(|_| !level.is_distrusted())? {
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
    let can_confirm = cluster.version >= Version::CONFIRMS_LEVELS;
    let first = if can_confirm { "Run" } else { "After 'quorumfence cluster upgrade', run" };
    let finding = Finding::warning(
        format!("level {number} of host {id} ({level}) names no machine, and needs a drill or an operator's word"),
        meaning,
        format!("{first} {}.", how_to_confirm(id, number)),
    );
    Some(stop_if(can_confirm && host.relies_on(level), finding).grouped_as(group, format!("{id} level {number}")))
}

fn too_few(host: &Host, number: usize, level: &Level, supplies: usize) -> Option<Finding> {
    let id = &host.id;
    let count = Some(outlets(level)).filter(|count| (1..supplies).contains(count))?;
    let finding = Finding::warning(
        format!("level {number} of host {id} has {count} outlet(s), and its BMC lists {supplies} power supplies"),
        "A host runs on any one of them, so the level can read off while the guests run.",
        format!("Add the other outlets with --level {number}. If there are none, drill the level."),
    );
    Some(
        stop_if(is_used_untried(level), finding)
            .grouped_as("levels have fewer outlets than their host has power supplies", format!("{id} level {number}")),
    )
}

fn scattered(host: &Host) -> Option<Finding> {
    let id = &host.id;
    let levels = Vec::from_iter(host.levels().iter().filter(|level| outlets(level) > 0));
    if levels.len() < 2 || levels.iter().all(|level| level.wiring() == Some(Wiring::Drilled)) {
        return None;
    }
    let finding = Finding::warning(
        format!("the outlets of host {id} are in different levels"),
        "Each level counts by itself, so a fence would cut one power feed and leave the host running.",
        format!(
            "Remove those that do not feed it with 'quorumfence host device remove {id} DEVICE'. Put the others into one \
             level with 'quorumfence host device set {id} DEVICE --level LEVEL', or drill each."
        ),
    );
    Some(
        stop_if(levels.into_iter().any(is_used_untried), finding)
            .grouped_as("hosts have outlets in different levels", id),
    )
}

#[cfg(test)]
mod tests {
    use super::super::Severity::{Stop, Warning};
    use super::super::sample::{cluster, observed_host};
    use super::*;

    /// Grades a host that has one outlet in each of these levels.
    fn grades(has_bmc: bool, wirings: &[Wiring], supplies: u32) -> Vec<Severity> {
        let mut cluster = cluster();
        cluster.version = Version::NEWEST;
        let levels = &mut cluster.hosts[0].enrolment.as_mut().unwrap().levels;
        let mut outlet = levels[0].devices[0].clone();
        outlet.identity = None;
        outlet.details.options.insert("plug".into(), "3".into());
        levels.retain(|_| has_bmc);
        for wiring in wirings {
            *outlet.details.status.wiring = *wiring;
            levels.push(Level { devices: vec![outlet.clone()] });
        }
        for by in 1..=3 {
            observed_host(&mut cluster, by, "a").readings.as_mut().unwrap().power_supplies = Some(supplies);
        }
        findings(&cluster, &cluster.hosts[0]).iter().map(|finding| finding.grade).collect()
    }

    #[test]
    fn a_level_without_a_drill_or_a_word_stops_arming_if_it_is_used_or_the_only_one() {
        assert_eq!(grades(true, &[Wiring::Assumed], 1), [Stop]);
        assert_eq!(grades(true, &[Wiring::Unconfirmed], 1), [Warning]);
        assert_eq!(grades(false, &[Wiring::Unconfirmed], 1), [Stop]);
        assert_eq!(grades(false, &[Wiring::Vouched], 1), []);
    }

    #[test]
    fn a_word_does_not_outweigh_signs_of_another_feed() {
        assert_eq!(grades(true, &[Wiring::Vouched], 2), [Stop]);
        assert_eq!(grades(true, &[Wiring::Drilled], 2), [Warning]);
        assert_eq!(grades(true, &[Wiring::Vouched; 2], 0), [Stop]);
        assert_eq!(grades(true, &[Wiring::Drilled; 2], 0), []);
    }
}
