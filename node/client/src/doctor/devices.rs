//! Device check: whether each fencing device is known to switch its own host, and what hosts do when power returns.

use std::collections::{BTreeMap, BTreeSet};

use quorumfence_drivers::fencing::identity::is_placeholder;
use quorumfence_machine::{Device, Driver, Host, SystemUuid, Trust, Version};

use super::{Check, ClusterView, Finding, fencing, wiring};

pub(super) fn check(cluster: &ClusterView) -> Check {
    let mut hosts_of: BTreeMap<SystemUuid, usize> = BTreeMap::new();
    for machine in cluster.hosts.iter().filter_map(|host| host.agent.as_ref()?.system_uuid) {
        *hosts_of.entry(machine).or_default() += 1;
    }
    let mut findings = Vec::new();
    for host in &cluster.hosts {
        findings.extend(distrusted(host));
        findings.extend(ambiguous(host, &hosts_of));
        findings.extend(wiring::findings(cluster, host));
        findings.extend(undrilled(host).filter(|_| cluster.version >= Version::GENERAL_DEVICES));
    }
    let devices = || cluster.hosts.iter().flat_map(Host::devices);
    let drilled = devices().filter(|device| device.details.status.drill.is_some()).count();
    let distrusted = match devices().filter(|device| device.trust() == Trust::Distrusted).count() {
        0 => String::new(),
        count => format!("{count} distrusted; "),
    };
    let seen =
        format!("{distrusted}{drilled} of {} devices passed a drill{}", devices().count(), restore_policies(cluster));
    Check { name: "devices", seen, findings }
}

/// Returns the names of the host's devices that are picked, if there are any.
fn names(host: &Host, is_picked: impl Fn(&Device) -> bool) -> Option<String> {
    let picked = host.devices().filter(|device| device.driver != Driver::Laboratory && is_picked(device));
    let names: BTreeSet<String> = picked.map(Device::name).collect();
    (!names.is_empty()).then(|| Vec::from_iter(names).join(", "))
}

fn distrusted(host: &Host) -> Option<Finding> {
    let (id, names) = (&host.id, names(host, |device| device.trust() == Trust::Distrusted)?);
    let finding = Finding::stop(
        format!("device {names} of host {id} read off while the host was running, or a drill refuted it"),
        "It switches another machine, misses a power feed, or is wrong about the power. No fence uses its level.",
        format!(
            "Correct or remove it. If it was right after all, run 'quorumfence host device set {id} DEVICE --trust'."
        ),
    );
    Some(finding.grouped_as("hosts have a distrusted fencing device", id))
}

/// Finds devices that were accepted for a UUID which identifies nothing (rule 12 in deploy/docs/safety.md).
fn ambiguous(host: &Host, hosts_of: &BTreeMap<SystemUuid, usize>) -> Option<Finding> {
    let is_ambiguous = |uuid: SystemUuid| is_placeholder(uuid) || hosts_of.get(&uuid).is_some_and(|hosts| *hosts > 1);
    let is_confirmed = |device: &Device| device.details.bound.is_some() || device.details.status.drill.is_some();
    let names = names(host, |device| device.identity.is_some_and(is_ambiguous) && !is_confirmed(device))?;
    let id = &host.id;
    let finding = Finding::stop(
        format!("device {names} of host {id} reports a placeholder UUID, or the same UUID as another host"),
        "Nothing shows which machine it switches. If two addresses were swapped, a fence powers off the wrong host.",
        format!(
            "Check it with the identify light, then run 'quorumfence host device set {id} DEVICE --bind-identity'."
        ),
    );
    Some(finding.grouped_as("hosts have a device whose UUID identifies nothing", id))
}

fn undrilled(host: &Host) -> Option<Finding> {
    let id = &host.id;
    let has_own_finding = |device: &Device| {
        host.levels().iter().any(|level| level.needs_confirmation() && level.devices.contains(device))
    };
    let names = names(host, |device| device.details.status.drill.is_none() && !has_own_finding(device))?;
    let finding = Finding::warning(
        format!("device {names} of host {id} was never drilled"),
        "Reading a device does not show that it can cut this host's power.",
        format!("Drain the host, then run 'quorumfence fence drill {id}'."),
    );
    Some(finding.grouped_as("hosts have a fencing device that was never drilled", id))
}

/// Counts the hosts by what they do when mains power returns.
fn restore_policies(cluster: &ClusterView) -> String {
    let mut hosts_by_policy: BTreeMap<&str, usize> = BTreeMap::new();
    for readings in cluster.hosts.iter().filter_map(|host| fencing::readings(cluster, host)) {
        if let Some(policy) = &readings.restore_policy {
            *hosts_by_policy.entry(policy).or_default() += 1;
        }
    }
    let counts: Vec<String> =
        hosts_by_policy.iter().map(|(policy, hosts)| format!("{policy} on {hosts} host(s)")).collect();
    if counts.is_empty() { String::new() } else { format!("; power-restore policy {}", counts.join(", ")) }
}

#[cfg(test)]
mod tests {
    use quorumfence_machine::{DrillRecord, Millis, WallMillis};

    use super::super::Severity;
    use super::super::sample::{cluster, observed_host};
    use super::*;

    /// Returns the findings after a change to the only device of host a, which is a BMC that passed a drill.
    fn found(change: impl FnOnce(&mut Device)) -> Vec<(Severity, String)> {
        let mut cluster = cluster();
        cluster.version = Version::GENERAL_DEVICES;
        let device = &mut cluster.hosts[0].enrolment.as_mut().expect("it is enrolled").levels[0].devices[0];
        device.driver = Driver::Ipmi;
        device.details.status.drill =
            Some(DrillRecord { at: WallMillis(1), off_took: Millis(2), boot_took: Millis(3) });
        change(device);
        check(&cluster).findings.into_iter().map(|finding| (finding.grade, finding.what)).collect()
    }

    #[test]
    fn a_device_that_was_never_drilled_is_a_warning() {
        assert_eq!(found(|_| {}), []);
        let never = found(|device| device.details.status.drill = None);
        assert_eq!(never, [(Severity::Warning, "device bmc-a:623 of host a was never drilled".into())]);
    }

    #[test]
    fn a_distrusted_device_stops_arming() {
        let what = "device bmc-a:623 of host a read off while the host was running, or a drill refuted it";
        assert_eq!(found(|device| device.details.status.trust = Trust::Distrusted), [(Severity::Stop, what.into())]);
    }

    #[test]
    fn a_placeholder_uuid_stops_arming_until_it_is_bound_or_drilled() {
        let placeholder = "03000200-0400-0500-0006-000700080009".parse().ok();
        let grades = |bound| {
            let found = found(|device| {
                (device.identity, device.details.bound, device.details.status.drill) = (placeholder, bound, None);
            });
            Vec::from_iter(found.into_iter().map(|(grade, _)| grade))
        };
        assert_eq!(grades(None), [Severity::Stop, Severity::Warning]);
        assert_eq!(grades(placeholder), [Severity::Warning]);
        assert_eq!(found(|device| device.identity = placeholder), []);
    }

    #[test]
    fn the_power_restore_policy_is_reported() {
        let mut cluster = cluster();
        for by in 1..=3 {
            observed_host(&mut cluster, by, "a").readings.as_mut().expect("it was read").restore_policy =
                Some("always-on".into());
        }
        assert!(check(&cluster).seen.ends_with("; power-restore policy always-on on 1 host(s)"));
    }
}
