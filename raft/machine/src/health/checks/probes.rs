//! Checks of probes, which tell a host with a silent agent from a dead one.

use core::net::IpAddr;
use std::collections::BTreeSet;

use crate::address::{is_ipv6, split, without_brackets};
use crate::command::Enrolment;
use crate::health::protection::Code;
use crate::health::{Finding, Findings, Inputs, Operation as Op, ProbeFailure};
use crate::state::Host;

pub(super) fn check_host(inputs: &Inputs, host: &Host, findings: &mut Findings) {
    let Some(enrolment) = &host.enrolment else { return };
    if host.maintenance.is_some() {
        return;
    }
    let id = &host.id;
    if enrolment.pings().chain(enrolment.health_checks()).next().is_none() {
        let finding =
            Finding::hint(Code::WeakProbes, host, format!("host {id} has no probe")).plural("hosts have no probe");
        findings
            .push(finding.advise("Add an address on each of its networks: {}.", [Op::SetHost.with("--ping ADDRESS")]));
        return;
    }
    let pings = enrolment.pings().filter(|ping| is_name(ping));
    let endpoints = enrolment.health_checks().filter(|endpoint| has_needless_name(endpoint));
    let names = Vec::from_iter(pings.chain(endpoints).map(String::as_str));
    if !names.is_empty() {
        let finding = Finding::hint(
            Code::WeakProbes,
            host,
            format!("host {id} is probed by name: {}", names.join(", ")),
        )
        .plural("hosts are probed by name")
        .meaning(
            "While DNS is down, as when its server ran on this host, the probe cannot be sent and holds the fence.",
        );
        findings.push(
            finding.advise("Add its address with {}, and remove the name.", [Op::SetHost.with("--ping ADDRESS")]),
        );
    }
    if let Some(finding) = unanswered(inputs, host, enrolment) {
        findings.push(finding);
    }
}

fn is_name(address: &str) -> bool {
    let host = without_brackets(address);
    !is_ipv6(host) && host.parse::<IpAddr>().is_err()
}

/// An HTTPS endpoint is left alone, because its certificate is for a name. The enrolment has checked the URL's syntax.
fn has_needless_name(endpoint: &str) -> bool {
    let Some((scheme, rest)) = endpoint.split_once("://") else { return false };
    scheme != "https" && rest.split(['/', '?']).next().is_some_and(|authority| is_name(split(authority).0))
}

fn unanswered(inputs: &Inputs, host: &Host, enrolment: &Enrolment) -> Option<Finding> {
    let mut controllers = BTreeSet::new();
    let mut addresses = BTreeSet::new();
    // A probe is at fault only where the host's heartbeats show that it is running.
    for (controller, checks) in inputs.checks_of(host).filter(|(_, checks)| !checks.is_unheard) {
        for (address, failure) in &checks.failed_probes {
            if *failure == ProbeFailure::Unanswered {
                controllers.insert(controller.to_string());
                addresses.insert(address.as_str());
            }
        }
    }
    let first = *addresses.first()?;
    let removal = if enrolment.pings().any(|ping| ping == first) {
        Op::SetHost.with("--remove-ping").value(first)
    } else {
        Op::SetHost.with("--remove-health").value(first)
    };
    let by = Vec::from_iter(controllers).join(", ");
    let text =
        format!("host {} is running, but does not answer {by} at {}", host.id, Vec::from_iter(addresses).join(", "));
    let finding = Finding::hint(Code::WeakProbes, host, text)
        .plural(format!("hosts are running, but do not answer a probe of {by}"))
        .meaning("That probe would not prevent a power-off if the agent failed.");
    let advice = "Check the address and the firewalls on the way, or drop it with {}.";
    Some(finding.advise(advice, [removal]))
}
