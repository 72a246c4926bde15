//! Probe check: whether a host with a silent agent can be distinguished from a dead one.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use quorumfence_machine::{Enrolment, Host};
use quorumfence_proto::pb;
use tonic::transport::Uri;

use super::{Check, ClusterView, ControllerObservation, Finding, hosts};

pub(super) fn check(cluster: &ClusterView) -> Check {
    let (mut findings, mut watched, mut probed) = (Vec::new(), 0, 0);
    for host in cluster.hosts.iter().filter(|host| host.maintenance.is_none()) {
        let (id, Some(enrolment)) = (&host.id, &host.enrolment) else { continue };
        watched += 1;
        if enrolment.pings().chain(enrolment.health_checks()).next().is_none() {
            let what = format!("host {id} has no probe");
            let meaning = "If only its agent fails, it is taken for dead although its guests are running.";
            let advice = format!("Add an address on each of its networks: 'quorumfence host set {id} --ping ADDRESS'.");
            findings.push(Finding::warning(what, meaning, advice).grouped_as("hosts have no probe", id));
            continue;
        }
        probed += 1;
        findings.extend(by_name(host, enrolment));
        findings.extend(not_sent(cluster, host));
        findings.extend(unanswered(cluster, host, enrolment));
    }
    Check { name: "probes", seen: format!("{probed} of {watched} hosts have a probe"), findings }
}

fn is_name(host: &str) -> bool {
    let without_zone = host.trim_matches(['[', ']']).split('%').next().unwrap_or_default();
    without_zone.parse::<IpAddr>().is_err()
}

/// An HTTPS endpoint is left alone, because its certificate is for a name.
fn has_needless_name(endpoint: &str) -> bool {
    endpoint.parse::<Uri>().is_ok_and(|uri| uri.scheme_str() != Some("https") && uri.host().is_some_and(is_name))
}

fn by_name(host: &Host, enrolment: &Enrolment) -> Option<Finding> {
    let id = &host.id;
    let pings = enrolment.pings().filter(|ping| is_name(ping));
    let endpoints = enrolment.health_checks().filter(|endpoint| has_needless_name(endpoint));
    let names = Vec::from_iter(pings.chain(endpoints).map(String::as_str));
    (!names.is_empty()).then(|| {
        let finding = Finding::warning(
            format!("host {id} is probed by name: {}", names.join(", ")),
            "While DNS is down, as when its server ran on this host, the probe cannot be sent and holds the fence.",
            format!("Add its address with 'quorumfence host set {id} --ping ADDRESS', and remove the name."),
        );
        finding.grouped_as("hosts are probed by name", id)
    })
}

fn readings<'a>(observation: &'a ControllerObservation, host: &Host) -> &'a [pb::ProbeReading] {
    observation.hosts.get(&host.id).map_or(&[], |observed_host| &observed_host.probes)
}

/// Returns one finding for each cause.
fn not_sent(cluster: &ClusterView, host: &Host) -> Vec<Finding> {
    let id = &host.id;
    let mut causes: BTreeMap<&String, [BTreeSet<String>; 2]> = BTreeMap::new();
    for (controller, observation) in cluster.seen() {
        for reading in readings(observation, host) {
            let Some(why) = &reading.not_sent else { continue };
            let [controllers, addresses] = causes.entry(why).or_default();
            controllers.insert(controller.to_string());
            addresses.insert(reading.address.clone());
        }
    }
    let findings = causes.into_iter().map(|(why, names)| {
        let [by, addresses] = names.map(|names| Vec::from_iter(names).join(", "));
        let what = format!("{by} cannot send the probe of host {id} to {addresses}: {why}");
        let meaning = "Such a controller never counts the host as silent, so a hung host may not be fenced.";
        let advice = format!(
            "The controller's log has the cause. Pings need CAP_NET_RAW or net.ipv4.ping_group_range; 'quorumfence host \
             show {id}' lists the addresses."
        );
        Finding::warning(what, meaning, advice).grouped_as(format!("hosts have a probe that {by} cannot send ({why})"), id)
    });
    findings.collect()
}

/// A probe is at fault only where the host's heartbeats show that it is running.
fn unanswered(cluster: &ClusterView, host: &Host, enrolment: &Enrolment) -> Option<Finding> {
    let id = &host.id;
    let (mut controllers, mut addresses) = (BTreeSet::new(), BTreeSet::new());
    for (controller, observation) in
        cluster.seen().filter(|(_, observation)| hosts::is_heard(cluster, observation, host))
    {
        for reading in
            readings(observation, host).iter().filter(|reading| !reading.answers && reading.not_sent.is_none())
        {
            controllers.insert(controller.to_string());
            addresses.insert(reading.address.clone());
        }
    }
    let first = addresses.first()?;
    let remove = if enrolment.pings().any(|ping| ping == first) {
        format!("'quorumfence host set {id} --remove-ping {first}'")
    } else {
        format!("'quorumfence host set {id} --remove-health {first}'")
    };
    let [by, addresses] = [controllers, addresses].map(|names| Vec::from_iter(names).join(", "));
    let finding = Finding::warning(
        format!("host {id} is running, but does not answer {by} at {addresses}"),
        "That probe would not prevent a power-off if the agent failed.",
        format!("Check the address and the firewalls on the way, or drop it with {remove}."),
    );
    Some(finding.grouped_as(format!("hosts are running, but do not answer a probe of {by}"), id))
}

#[cfg(test)]
mod tests {
    use super::super::sample::{cluster, observed_host};
    use super::*;

    /// Returns the findings when host `a` has a probe, and controller 2 has this result of it.
    fn found(answers: bool, not_sent: Option<&str>, is_heard: bool) -> Vec<String> {
        let mut cluster = cluster();
        cluster.hosts.truncate(1);
        cluster.hosts[0].enrolment.as_mut().expect("it is enrolled").ping = Some("192.0.2.1".into());
        let observed_host = observed_host(&mut cluster, 2, "a");
        observed_host.probes =
            vec![pb::ProbeReading { address: "192.0.2.1".into(), answers, not_sent: not_sent.map(Into::into) }];
        observed_host.heartbeat_age.take_if(|_| !is_heard);
        check(&cluster).findings.into_iter().map(|finding| finding.what).collect()
    }

    #[test]
    fn a_probe_that_fails_at_any_one_controller_is_reported_unless_the_host_is_silent() {
        assert_eq!(found(true, None, true), [""; 0]);
        assert_eq!(found(false, None, false), [""; 0]);
        assert_eq!(found(false, None, true), ["host a is running, but does not answer controller-2 at 192.0.2.1"]);
        assert_eq!(
            found(false, Some("denied"), true),
            ["controller-2 cannot send the probe of host a to 192.0.2.1: denied"]
        );
    }

    #[test]
    fn a_probe_that_depends_on_dns_is_reported() {
        let mut cluster = cluster();
        cluster.hosts.truncate(1);
        let pings = ["192.0.2.1", "fe80::1%eth0", "a.example"];
        let endpoints = ["tcp://[2001:db8::1]:22", "tcp://a.example:22", "https://a.example/health"];
        let enrolment = cluster.hosts[0].enrolment.as_mut().expect("it is enrolled");
        enrolment.set_probes(pings.map(String::from).to_vec(), endpoints.map(String::from).to_vec());
        let found: Vec<String> = check(&cluster).findings.into_iter().map(|finding| finding.what).collect();
        assert_eq!(found, ["host a is probed by name: a.example, tcp://a.example:22"]);
    }

    #[test]
    fn hosts_without_a_probe_are_reported() {
        let found: Vec<String> = check(&cluster()).findings.into_iter().map(|finding| finding.what).collect();
        assert_eq!(found, ["host a has no probe", "host b has no probe"]);
    }
}
