//! Monitors of a host's agent: the faults that they report, and what the cluster tracks about them.
//!
//! Reports carry the present faults, not events, so a lost or repeated report changes nothing (`deploy/docs/guests/monitors.md`).

mod guest_watch;
mod peer_watch;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

pub use self::guest_watch::{GuestCheckTiming, GuestWatch, Pulse};
pub use self::peer_watch::{PeerReading, PeerWatch, STORAGE_INTERVAL, Stamp};
use crate::{ClusterTime, InstanceId, Millis};

/// What an agent's monitors have found.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct MonitorReport {
    /// The guests that have a fault.
    pub guests: BTreeMap<InstanceId, GuestFault>,
    /// The watched systemd units that have failed.
    pub units: BTreeMap<String, UnitFault>,
    /// The storage heartbeat directories, each with the reason why it is lost. The reason is empty while it works.
    pub directories: BTreeMap<String, String>,
    /// Why a monitor does not work as configured.
    pub errors: Vec<String>,
}

/// A guest's fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct GuestFault {
    /// Its kind.
    pub kind: FaultKind,
    /// When it began, on the host's clock; `None` if that was before the agent started.
    pub since: Option<Millis>,
}

/// A kind of guest fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum FaultKind {
    /// Its QEMU died, or its kernel panicked.
    Crashed,
    /// It neither answers nor does I/O, or its watchdog has paused it.
    Hung,
    /// An I/O error has paused it.
    IoError,
}

/// A failed systemd unit.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct UnitFault {
    /// Distinguishes this failure from the unit's others in the same boot.
    pub failure: u64,
    /// systemd's result, and why a restart was refused.
    pub reason: String,
}

/// What the cluster tracks about a host's monitors.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct MonitorState {
    /// The units that were restarted in this boot.
    pub units: BTreeMap<String, UnitRestarts>,
    /// The failures that have no notification yet, oldest first. Each notification needs a log entry of its own.
    pub unnotified: Vec<(ClusterTime, Failure)>,
    /// When the host's failed units or lost directories last changed.
    pub changed: ClusterTime,
    /// Whether the host takes no guests, because of a failed unit or a lost directory.
    pub degraded: bool,
    /// Whether the host's compute service in Nova is to be disabled, because the host is degraded.
    pub disabled: bool,
}

/// The restarts of one unit.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct UnitRestarts {
    /// How many restarts were ordered.
    pub count: u32,
    /// When the first restart was ordered.
    pub first: ClusterTime,
    /// When the last restart was ordered.
    pub last: ClusterTime,
    /// The [`UnitFault::failure`] that the last restart was ordered for.
    pub failure: u64,
}

/// A failure that a monitor has found.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Failure {
    /// A guest has a fault.
    Guest(InstanceId, FaultKind),
    /// This systemd unit has failed.
    Unit(String),
    /// The host cannot write to this storage heartbeat directory.
    Directory(String),
}

/// What happened to a host's services or storage.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum MonitorEvent {
    /// A monitor found a failure, for this reason.
    Failed { what: Failure, reason: String },
    /// The restart of a unit was ordered.
    UnitRestarted(String),
    /// The host takes no guests.
    Degraded,
    /// The host takes guests again.
    Recovered,
    /// A store of guests does not answer, or refuses the host.
    StoreFailed { store: String, reason: String },
    /// This store works again.
    StoreRecovered(String),
    /// A guest gets I/O errors from a disk.
    IoErrors { guest: String, disk: String },
}

impl MonitorReport {
    /// Returns the lost directories, each with the reason.
    pub fn lost_directories(&self) -> impl Iterator<Item = (&String, &String)> {
        self.directories.iter().filter(|(_, reason)| !reason.is_empty())
    }

    /// Returns the directories to which the agent writes.
    pub fn working_directories(&self) -> impl Iterator<Item = &String> {
        self.directories.iter().filter(|(_, reason)| reason.is_empty()).map(|(path, _)| path)
    }

    /// Returns whether the report still has a failure.
    pub(crate) fn has(&self, failure: &Failure) -> bool {
        match failure {
            Failure::Guest(id, kind) => self.guests.get(id).is_some_and(|fault| fault.kind == *kind),
            Failure::Unit(name) => self.units.contains_key(name),
            Failure::Directory(path) => self.lost_directories().any(|(lost, _)| lost == path),
        }
    }
}
