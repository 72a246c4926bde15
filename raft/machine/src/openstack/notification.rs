//! Notifications: what monitors report about hosts, and what the quorum finds.
//!
//! A report is only a hint. Controllers probe the host at once, and decide on their own evidence.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::id::{HostId, InstanceId};
use crate::openstack::restart::RestartEnding;
use crate::time::WallMillis;

/// What a monitor reports about a host.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Notice {
    /// The host.
    pub host: HostId,
    /// The reported event.
    pub kind: NoticeKind,
    /// When it happened, by the monitor's wall clock. Used to detect duplicates.
    pub generated: WallMillis,
    /// The details, as the monitor sent them.
    pub details: BTreeMap<String, String>,
}

/// The event that a monitor reports.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum NoticeKind {
    /// The host stopped.
    HostStopped,
    /// The host started.
    HostStarted,
    /// Something happened to a process of the host.
    Process,
    /// Something happened to an instance on the host.
    Instance,
}

impl NoticeKind {
    /// Returns whether the host itself is said to have stopped or started, so that instances may have been moved.
    pub fn is_about_a_host(self) -> bool {
        match self {
            Self::HostStopped | Self::HostStarted => true,
            Self::Process | Self::Instance => false,
        }
    }
}

/// The final result of a notification.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Finding {
    /// The host was proven dead, and everything that was to be moved runs again.
    Recovered {
        /// Instances that run again.
        started: u32,
    },
    /// The host was proven dead, and some instances found no place.
    Parked {
        /// Instances that wait for one.
        parked: u32,
    },
    /// A quorum receives the host's heartbeats.
    HostLives,
    /// The host is in maintenance.
    Maintenance,
    /// The host is in no segment, or was never admitted.
    NotWatched,
    /// The segment's evacuation is switched off.
    EvacuationDisabled,
    /// A host that started needs no recovery.
    HostStarted,
    /// Notifications of this kind are only recorded.
    NotActedOn,
    /// The host was neither seen alive nor recovered in time.
    Expired,
    /// Nova is up to date about the compute service whose process stopped or started.
    NovaKnows,
    /// The result of an instance's reported crash.
    Instance { instance: InstanceId, ending: RestartEnding },
    /// The agent no longer reports the failure.
    Resolved,
    /// The failure lasts, and its host takes no guests.
    Degraded,
}
