//! Desired states: what each protected guest should do, and what the cluster has tried while it does not.
//!
//! A guest should either run or stay stopped. Only evidence of somebody's intent changes that: a crash, a failed start or
//! the end of its host does not. A guest that should run and does not work has an *outage*.
//!
//! `state/desired.rs` keeps these records, and `policy/reconciler.rs` chooses the next step of each outage.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::id::{BootId, HostId, InstanceId};
use crate::lifecycle::StopKind;
use crate::outcome::InstanceState;
use crate::time::{ClusterTime, Millis, WallMillis};

/// What one protected libvirt guest, or one server of Nova, should do.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct DesiredState {
    /// The guest.
    pub instance: InstanceId,
    /// Whether the guest is a server of Nova. Such a record exists only while the server should run.
    pub is_server: bool,
    /// The last evidence of intent. It says whether the guest should run.
    pub intent: Intent,
    /// When the cluster got that evidence.
    pub since: WallMillis,
    /// The guest's state when it was last judged, so that a change is judged once. A start that is still paused counts as
    /// `Moving`.
    pub seen: InstanceState,
    /// Its present or last run.
    pub last_run: Option<GuestRun>,
    /// The stop that its host announced during that run, until the guest is seen again.
    pub announced_stop: Option<AnnouncedStop>,
    /// Why it does not work although it should run.
    pub outage: Option<GuestOutage>,
}

/// Evidence of what somebody wants a guest to do.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Intent {
    /// It ran or was to run when the record was made.
    FoundRunning,
    /// Somebody has started it.
    Started,
    /// Its host has booted, and it has autostart.
    Autostart,
    /// It was stopped when the record was made.
    FoundStopped,
    /// An operator has asked the cluster to stop it.
    StopRequested,
    /// It shut down or was destroyed while its host was in normal operation.
    ShutDown,
    /// Somebody has removed its definition.
    Undefined,
}

/// Where a guest runs, or ran last.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct GuestRun {
    /// The host.
    pub host: HostId,
    /// The boot of that host.
    pub boot: BootId,
    /// The [`crate::StartChecks::libvirt_run`] under which the guest was last seen; 0 if the agent reports none.
    pub libvirt_run: u64,
    /// When the guest was first seen there.
    pub began: WallMillis,
}

/// A host's announcement that it, or its agent, stops.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct AnnouncedStop {
    /// What stops.
    pub kind: StopKind,
    /// When it was sent, on the host's clock.
    pub sent: Millis,
    /// When it reached the log.
    pub logged: WallMillis,
}

/// A time in which a guest should run, and does not work.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct GuestOutage {
    /// What has happened.
    pub cause: OutageCause,
    /// The last sign that the guest worked.
    pub began: WallMillis,
    /// When the cluster noticed it.
    pub noticed: ClusterTime,
    /// The starts on its present owner.
    pub attempts: StartAttempts,
    /// How often an owner was asked to give the guest up.
    pub moves_tried: u32,
    /// How often the guest has changed hosts without running.
    pub moves: u32,
}

/// What has happened to a guest that should run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum OutageCause {
    /// It has crashed.
    Crash,
    /// It hangs.
    Hang,
    /// It has ended with its host's shutdown or reboot.
    HostBoot,
    /// Its host has booted, and it has autostart.
    Autostart,
    /// An operator has asked for its start, or it has moved while it was down.
    Restart,
    /// Its host is fenced or has evicted it, and it is being recovered.
    Recovery,
    /// It gets I/O errors.
    IoError,
    /// Its QEMU or its disks do not answer.
    Stall,
    /// Its host cannot use a store that it writes to.
    LostStorage,
    /// All of its networks have lost their uplink.
    LostUplink,
    /// It crashed or hung while the cluster was not allowed to restart it.
    NotRestarted,
    /// It has used up its restarts.
    KeepsCrashing,
    /// It went down with its host while the cluster was not allowed to recover it.
    NotRecovered,
    /// Somebody had saved it when its host failed or rebooted. A backup may be reading its disks.
    SavedOnLostHost,
    /// It has ended, and nothing says why.
    Unexplained,
    /// It has left by live migration, and no host reports it.
    MigratedAway,
    /// Its host has booted without its definition.
    LostDefinition,
    /// Its record comes from a restore, and its disks are not confirmed.
    Unconfirmed,
    /// Its host failed, or its arrival did, in a migration whose other end the log does not know.
    LostInMigration,
}

/// The starts of a guest on one host, in one outage.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct StartAttempts {
    /// How many the cluster has asked for.
    pub asked: u32,
    /// When the last one was asked for, or failed.
    pub last: ClusterTime,
    /// When the first one failed.
    pub failing_since: Option<ClusterTime>,
    /// The last one met a lock or another writer, as it would on every host.
    pub is_blocked: bool,
    /// The host has reported other mounts, networks or stores since the last one.
    pub has_host_changed: bool,
    /// The other hosts that say they could start the guest, each with the time since which it has said so.
    pub targets: BTreeMap<HostId, ClusterTime>,
}

/// A step that the leader takes for a guest with an outage.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReconcileStep {
    /// Starts it on its owner. A server is started through Nova.
    Start,
    /// Has its owner stop it after too many crashes, so that it is recovered on another host.
    Evict,
    /// Leaves it to a person after too many crashes.
    Park,
    /// Has its owner, which cannot start it, give it up to this host.
    GiveUp(HostId),
    /// Opens an incident.
    Report,
    /// Lists a server as down, now that it is known to be protected. This is its name.
    ListServer(String),
    /// Drops the record of a server that is not protected, or that its user has stopped, moved or deleted.
    DismissServer,
}

impl DesiredState {
    /// Returns whether the guest should run.
    pub fn should_run(&self) -> bool {
        match self.intent {
            Intent::FoundRunning | Intent::Started | Intent::Autostart => true,
            Intent::FoundStopped | Intent::StopRequested | Intent::ShutDown | Intent::Undefined => false,
        }
    }

    /// Returns the cause of its outage.
    pub(crate) fn outage_cause(&self) -> Option<OutageCause> {
        self.outage.as_ref().map(|outage| outage.cause)
    }

    /// Returns whether the cluster owes the guest a start on its owner.
    pub fn awaits_start(&self) -> bool {
        self.outage_cause().is_some_and(OutageCause::is_restarted)
    }
}

impl OutageCause {
    /// Returns whether the cluster starts such a guest on its owner, and tries until it runs.
    pub(crate) fn is_restarted(self) -> bool {
        matches!(self, Self::Crash | Self::Hang | Self::HostBoot | Self::Autostart | Self::Restart)
    }

    /// Returns whether such a guest has a process, which may work again by itself.
    pub(crate) fn is_impairment(self) -> bool {
        matches!(self, Self::IoError | Self::Stall | Self::LostStorage | Self::LostUplink)
    }
}

impl GuestOutage {
    /// Returns whether it is a crash or a hang whose restart has not been counted against the guest's limit yet.
    pub(crate) fn is_new_failure(&self) -> bool {
        let is_untried = self.attempts.asked == 0 && self.attempts.failing_since.is_none();
        is_untried && matches!(self.cause, OutageCause::Crash | OutageCause::Hang)
    }
}
