//! Monitors of a host's agent: the faults that they report, and what the cluster tracks about them.
//!
//! Reports carry the present faults, not events, so a lost or repeated report changes nothing (`deploy/docs/guests/monitors.md`).

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::id::InstanceId;
use crate::time::{ClusterTime, Millis};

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

/// A segment's timing of guest checks. A value of zero leaves it to each agent's configuration.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct GuestCheckTiming {
    /// Time between two checks of a guest.
    pub interval: Millis,
    /// Intervals without an answer and without I/O after which a guest hangs.
    pub threshold: u32,
}

impl GuestCheckTiming {
    /// The longest interval. A longer one is more likely a mistake of the unit.
    const INTERVAL_MAX: Millis = Millis(3_600_000);
    /// The highest threshold.
    pub const THRESHOLD_MAX: u32 = 100;

    /// Returns this timing with the given values in place.
    #[must_use]
    pub fn patched(self, interval: Option<Millis>, threshold: Option<u32>) -> Self {
        Self { interval: interval.unwrap_or(self.interval), threshold: threshold.unwrap_or(self.threshold) }
    }

    /// Returns the timing of an agent that has `own` in its configuration.
    #[must_use]
    pub fn or(self, own: Self) -> Self {
        Self {
            interval: if self.interval == Millis::ZERO { own.interval } else { self.interval },
            threshold: if self.threshold == 0 { own.threshold } else { self.threshold },
        }
    }

    /// Returns the value that breaks a rule, by its key in JSON, and why it is refused.
    pub(crate) fn invalid_value(self) -> Option<(&'static str, String)> {
        if self.interval != Millis::ZERO && !(Millis(1000)..=Self::INTERVAL_MAX).contains(&self.interval) {
            return Some((
                "guestCheckIntervalMs",
                "the interval of guest checks is a time from 1 s to 1 h, or 0".into(),
            ));
        }
        if self.threshold > Self::THRESHOLD_MAX {
            let why = format!("the threshold of guest checks is a number from 0 to {}", Self::THRESHOLD_MAX);
            return Some(("guestCheckThreshold", why));
        }
        None
    }
}
