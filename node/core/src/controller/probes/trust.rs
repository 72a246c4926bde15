//! Device trust: compares power readings with heartbeats (rule 12 in deploy/docs/safety.md). Pure.
//!
//! A device that reads Off is wrong if the boot that was heard before the reading is still heard well after it. That
//! also catches a device that read Off while its host was only cut off.

use std::collections::BTreeMap;

use quorumfence_machine::{
    BootId, Change, Device, HostId, HostStep, LogIndex, Millis, Outcome, Power, State, Trust, View,
};

use super::bmc::ProbeResult;

/// No heartbeat is on its way for this long, so one that comes later was sent after the reading.
const HEARD_AFTER: Millis = Millis(10_000);

/// Pause before a finding that is not in the log yet is proposed again.
const PROPOSE_AGAIN: Millis = Millis(5000);

/// The readings of Off that heartbeats may yet contradict, by host and device.
#[derive(Debug, Default)]
pub(crate) struct TrustMonitor {
    readings: BTreeMap<(HostId, String), OffReading>,
}

#[derive(Debug)]
struct OffReading {
    boot: BootId,
    at: Millis,
    as_of: LogIndex,
    not_before: Millis,
}

impl TrustMonitor {
    /// Notes a probe's readings, and returns the changes for unverified devices that read On beside heartbeats.
    pub(crate) fn read(&mut self, result: &ProbeResult, state: &State, view: &View, now: Millis) -> Vec<Change> {
        let (host, mut changes) = (&result.request.host, Vec::new());
        let Some(boot) = result.request.heard.filter(|_| state.protects_hosts()) else { return changes };
        let beat = view.hosts.get(host).and_then(|observed| observed.heartbeat);
        let is_heard = beat.is_some_and(|beat| beat.boot == boot && now - beat.at <= state.settings().suspect_after);
        for (device, reading) in result.devices() {
            let as_of = device.details.status.as_of;
            match (&reading.power, device.trust()) {
                (Outcome::Observed(Power::On), Trust::Unverified) if is_heard => {
                    changes.push(finding(host, device.name(), Power::On, as_of));
                }
                (Outcome::Observed(Power::Off), Trust::Trusted | Trust::Unverified) => {
                    let reading = OffReading { boot, at: now, as_of, not_before: now };
                    self.readings.entry((host.clone(), device.name())).or_insert(reading);
                }
                _ => {}
            }
        }
        changes
    }

    /// Returns the changes for devices whose Off was contradicted.
    pub(crate) fn contradicted(&mut self, state: &State, view: &View, now: Millis) -> Vec<Change> {
        let mut changes = Vec::new();
        self.readings.retain(|(host, name), off| {
            let is_unchanged = |device: &Device| device.details.status.as_of == off.as_of && device.name() == *name;
            let beat =
                view.hosts.get(host).and_then(|observed| observed.heartbeat).filter(|beat| beat.boot == off.boot);
            let Some(beat) = beat.filter(|_| state.host(host).is_some_and(|host| host.devices().any(is_unchanged)))
            else {
                return false;
            };
            if beat.at > off.at + HEARD_AFTER && now >= off.not_before {
                off.not_before = now + PROPOSE_AGAIN;
                changes.push(finding(host, name.clone(), Power::Off, off.as_of));
            }
            true
        });
        changes
    }
}

fn finding(host: &HostId, device: String, power: Power, as_of: LogIndex) -> Change {
    Change::Host { host: host.clone(), step: HostStep::DeviceRead { device, power, as_of } }
}
