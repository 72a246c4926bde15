//! Enrolments in words: the names of probes and devices, and what a change does to them.

use quorumfence_drivers::fencing::agent;
use quorumfence_machine::address::{split_endpoint, with_brackets};
use quorumfence_machine::{Device, Enrolment};

pub const PING: &str = "ping address";
pub const HEALTH: &str = "health endpoint";

/// The refusal with which a controller of release 0.3.0 answers an outlet that names no level.
#[doc(hidden)]
pub const OUTLET_NEEDS_LEVEL: &str = "an outlet needs a level; give all power feeds of the host the same one";

/// Returns what messages call a device.
pub fn noun(device: &Device) -> &'static str {
    if device.details.options.contains_key(agent::AGENT_OPTION) { "device" } else { "BMC" }
}

/// Names each probe and device of an enrolment.
pub fn parts(enrolment: &Enrolment) -> Vec<String> {
    let pings = enrolment.pings().map(|address| format!("{PING} {address}"));
    let health = enrolment.health_checks().map(|address| format!("{HEALTH} {address}"));
    pings.chain(health).chain(enrolment.devices().map(|device| format!("{} {}", noun(device), device.name()))).collect()
}

/// Describes how the segment, the probes and the devices of two enrolments differ.
pub fn differences(before: &Enrolment, after: &Enrolment) -> Vec<String> {
    let moved = (before.segment != after.segment).then(|| format!("moved to segment {}", after.segment));
    let (before, after) = (parts(before), parts(after));
    let removed = before.iter().filter(|part| !after.contains(part)).map(|part| format!("{part} removed"));
    let added = after.iter().filter(|part| !before.contains(part)).map(|part| format!("{part} added"));
    moved.into_iter().chain(removed).chain(added).collect()
}

/// Returns the devices that `LEVEL.NUMBER`, a name or an address stands for. One that is in several levels counts once.
pub fn devices_named<'a>(enrolment: &'a Enrolment, wanted: &str) -> Vec<&'a Device> {
    let mut found: Vec<&Device> = Vec::new();
    for (level, row) in (1..).zip(&enrolment.levels) {
        for (number, device) in (1..).zip(&row.devices) {
            let host = split_endpoint(&device.address).map_or("", |(host, _)| host);
            let names = [&*format!("{level}.{number}"), &device.name(), &device.address, host, &with_brackets(host)];
            if !wanted.is_empty() && names.contains(&wanted) && !found.iter().any(|other| other.is_same(device)) {
                found.push(device);
            }
        }
    }
    found
}
