//! What one controller sees of a host: its heartbeats, its probes and its fencing devices.

use std::collections::{BTreeMap, BTreeSet};

use quorumfence_drivers::order::DeviceNotes;
use quorumfence_machine::{HostId, Millis, Outcome, Power, WallMillis};

use super::LocalState;

/// One controller's view of a host's health, for display.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct HostHealth {
    /// Age of the last heartbeat.
    pub heartbeat_age: Option<Millis>,
    /// What the agent said was left of its lease, in that heartbeat.
    pub lease_left: Option<Millis>,
    /// Whether its agent is connected to this controller.
    pub connected: bool,
    /// Whether the connected agent runs in laboratory mode.
    pub laboratory: bool,
    /// Opted-in instances that the host would start by itself when it boots, as that agent says.
    pub autostarts: u32,
    /// Whether its last heartbeat said that its hypervisor does not answer.
    pub hypervisor_down: bool,
    /// For how long it has said so.
    pub hypervisor_down_for: Option<Millis>,
    /// Whether it says so because its agent keeps dying.
    pub crash_looping: bool,
    /// The last result of each probe, by address.
    pub probes: Vec<(String, Outcome<bool>)>,
    /// Age of the last answer to a ping.
    pub ping_age: Option<Millis>,
    /// Age of the last answer of the health endpoint.
    pub health_age: Option<Millis>,
    /// Age and value of the last BMC power reading.
    pub power: Option<(Millis, Power)>,
    /// Result of the periodic check of its fencing devices.
    pub readiness: Option<Readiness>,
}

/// Whether a host could be fenced, checked in advance.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Readiness {
    /// Time of the last check.
    pub at: WallMillis,
    /// Each device's result, in level order.
    pub devices: Vec<DeviceCheck>,
    /// When every device of some level answered last.
    pub fenceable_at: Option<WallMillis>,
    /// Since when no level has answered.
    pub unfenceable_since: Option<WallMillis>,
}

/// The last check of one fencing device.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeviceCheck {
    /// Its address.
    pub address: String,
    /// What it switches, where one address serves several machines.
    pub target: String,
    /// Its reading, as far as its trust allows.
    pub power: Outcome<Power>,
    /// What its driver learnt.
    pub notes: DeviceNotes,
}

impl Readiness {
    /// Returns whether every device of some level answered when they were asked last.
    pub fn is_fenceable(&self) -> bool {
        self.fenceable_at == Some(self.at)
    }
}

impl LocalState {
    pub fn health_by_host(&self, now: Millis) -> BTreeMap<HostId, HostHealth> {
        let seen =
            self.view.hosts.keys().chain(self.readiness.keys()).chain(self.probes.keys()).chain(self.sessions.keys());
        let seen: BTreeSet<&HostId> = seen.collect();
        seen.into_iter().map(|host| (host.clone(), self.host_health(host, now))).collect()
    }

    pub(super) fn host_health(&self, host: &HostId, now: Millis) -> HostHealth {
        let observation = self.view.hosts.get(host);
        let session = self.sessions.get(host);
        HostHealth {
            heartbeat_age: observation.and_then(|observation| observation.heartbeat).map(|beat| now - beat.at),
            lease_left: session.map(|session| session.lease_left),
            connected: session.is_some(),
            laboratory: session.is_some_and(|session| session.laboratory),
            autostarts: session.map_or(0, |session| session.autostarts),
            hypervisor_down: self.view.hypervisors_down.contains(host),
            hypervisor_down_for: self.hypervisor_down_since.get(host).map(|since| now - *since),
            crash_looping: self.crash_looping.contains(host),
            probes: self.probes.get(host).cloned().unwrap_or_default(),
            ping_age: observation.and_then(|observation| observation.ping).map(|at| now - at),
            health_age: observation.and_then(|observation| observation.health).map(|at| now - at),
            power: observation
                .and_then(|observation| observation.power)
                .map(|reading| (now - reading.at, reading.power)),
            readiness: self.readiness.get(host).cloned(),
        }
    }
}
