//! Fencing check: whether every host could be fenced now, and whether its BMC is its own.

use std::collections::BTreeMap;

use quorumfence_machine::protection::describe_check;
use quorumfence_machine::{Host, HostState, Outcome, Power, Refusal};

use super::{Check, ClusterView, Finding, Readings};

pub(super) fn check(cluster: &ClusterView) -> Check {
    let watched = cluster.hosts.iter().filter(|host| host.enrolment.is_some() && host.maintenance.is_none());
    let watched: Vec<&Host> = watched
        .filter(|host| match host.state {
            HostState::New | HostState::Up { .. } => true,
            // Its guests wait for the fence.
            HostState::Lost { .. } | HostState::Fencing { .. } => {
                readings(cluster, host).is_some_and(|seen| !seen.fenceable)
            }
            HostState::Fenced { .. } => false,
        })
        .collect();
    // A reading may be of a device that has since been removed.
    let with_devices = watched.iter().filter(|host| !host.levels().is_empty());
    let can = with_devices.filter(|host| readings(cluster, host).is_some_and(|seen| seen.fenceable)).count();
    let findings = watched.iter().flat_map(|host| findings(cluster, host)).collect();
    Check {
        name: "fencing",
        seen: format!("{can} of {} hosts could be fenced at this moment", watched.len()),
        findings,
    }
}

/// Returns a host's fresh readings, or else the best that any controller has.
pub(super) fn readings<'a>(cluster: &'a ClusterView, host: &Host) -> Option<&'a Readings> {
    let seen = cluster.seen().filter_map(|(_, observation)| observation.hosts.get(&host.id)?.readings.as_ref());
    cluster.tests.get(&host.id).or_else(|| seen.max_by_key(|seen| seen.fenceable))
}

fn findings(cluster: &ClusterView, host: &Host) -> Vec<Finding> {
    let id = &host.id;
    let enrol = format!("'quorumfence host enrol {id} --bmc ADDRESS --user USER --password-file FILE'");
    let test = format!("'quorumfence fence test {id}' tests it now.");
    // The assessment reports the hosts that cannot be fenced.
    let Some(seen @ Readings { fenceable: true, devices: reading, .. }) = readings(cluster, host) else {
        return Vec::new();
    };
    let mut findings = Vec::new();
    let is_off = reading.iter().any(|(_, reading)| *reading == Outcome::Observed(Power::Off));
    if is_off && host.up_boot().is_some() && host.announced_stop().is_none() {
        findings.push(
            Finding::stop(
                format!("host {id} is up, and its fencing device says that it is off: {}", descriptions(seen)),
                format!(
                    "The device is another machine's: a fence would cut the power of that one, and {id} would run on."
                ),
                format!("Find the BMC of {id}, and run {enrol}."),
            )
            .grouped_as("hosts are up while their fencing device reads off", id),
        );
    }
    let is_broken = |(_, reading): &(String, Outcome<Power>)| {
        !matches!(reading, Outcome::Observed(_) | Outcome::Refused(Refusal::Untrusted))
    };
    findings.extend(reading.iter().any(is_broken).then(|| {
        let what = format!("a fencing level of host {id} does not work: {}", descriptions(seen));
        Finding::warning(what, "Another level works, so a fence has less to fall back on, or takes longer.", &test)
            .grouped_as("hosts have a fencing level that does not work", id)
    }));
    findings.extend(cluster.seen().filter_map(|(by, observation)| {
        let seen = observation.hosts.get(id)?.readings.as_ref().filter(|seen| !seen.fenceable)?;
        Some(
            Finding::warning(
                format!("{by} cannot fence host {id}: {}", descriptions(seen)),
                "Others can, but attempts rotate among the controllers, so a fence takes longer.",
                format!("Let {by} reach the device."),
            )
            .grouped_as(format!("hosts cannot be fenced by {by}"), id),
        )
    }));
    findings
}

/// Describes each device's reading, without duplicates.
fn descriptions(seen: &Readings) -> String {
    let devices: BTreeMap<&String, &Outcome<Power>> =
        seen.devices.iter().map(|(address, reading)| (address, reading)).collect();
    let devices = devices
        .into_iter()
        .map(|(name, reading)| describe_check(name, reading, seen.errors.get(name).map(String::as_str)));
    devices.collect::<Vec<_>>().join("; ")
}

#[cfg(test)]
mod tests {
    use quorumfence_machine::{Announcement, Doubt, Millis, StopKind};

    use super::super::Severity;
    use super::super::sample::{cluster, observed_host};
    use super::*;

    fn found(change: impl FnOnce(&mut ClusterView)) -> Vec<(Severity, String)> {
        let mut cluster = cluster();
        change(&mut cluster);
        check(&cluster).findings.into_iter().map(|finding| (finding.grade, finding.what)).collect()
    }

    fn reading(outcome: Outcome<Power>) -> Readings {
        let fenceable = matches!(outcome, Outcome::Observed(_));
        Readings { fenceable, devices: vec![("bmc-a:623".into(), outcome)], ..Readings::default() }
    }

    #[test]
    fn hosts_whose_devices_say_on_are_well() {
        assert_eq!(found(|_| {}), []);
    }

    #[test]
    fn a_host_that_one_controller_cannot_fence_is_found_with_the_reason() {
        let one =
            found(|cluster| observed_host(cluster, 2, "a").readings = Some(reading(Outcome::Unknown(Doubt::Timeout))));
        let what = "controller-2 cannot fence host a: bmc-a:623 is unclear, no answer before the deadline";
        assert_eq!(one, [(Severity::Warning, what.into())]);
    }

    #[test]
    fn what_was_asked_for_this_counts_more_than_what_was_seen_before() {
        let mended = found(|cluster| {
            for by in 1..=3 {
                observed_host(cluster, by, "a").readings = None;
            }
            cluster.tests.insert(cluster.hosts[0].id.clone(), reading(Outcome::Observed(Power::On)));
        });
        assert_eq!(mended, []);
    }

    #[test]
    fn a_device_that_says_off_of_a_host_that_runs_is_another_machines() {
        let other = found(|cluster| {
            cluster.tests.insert(cluster.hosts[0].id.clone(), reading(Outcome::Observed(Power::Off)));
        });
        let what = "host a is up, and its fencing device says that it is off: bmc-a:623 says off";
        assert_eq!(other, [(Severity::Stop, what.into())]);
    }

    #[test]
    fn the_bmc_of_a_host_that_was_shut_down_is_not_blamed_for_reading_off() {
        let findings = found(|cluster| {
            let boot = cluster.hosts[0].up_boot().expect("it is up");
            cluster.hosts[0].life.announcement =
                Some(Announcement { boot, sent: Millis(1), stop: Some(StopKind::Host) });
            for by in 1..=3 {
                observed_host(cluster, by, "a").readings = Some(reading(Outcome::Observed(Power::Off)));
            }
        });
        assert_eq!(findings, []);
    }
}
