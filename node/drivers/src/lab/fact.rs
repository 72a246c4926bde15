//! Facts: what really happened, with the laboratory's time.

use std::fmt;

use quorumfence_machine::{BootId, HostId, InstanceId, Millis, Token};

/// One fact.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fact {
    /// When it happened.
    pub at: Millis,
    /// What happened.
    pub what: FactKind,
}

/// What happened.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FactKind {
    /// A host lost its power, and with it everything that ran there.
    PowerOff {
        /// The host.
        host: HostId,
        /// Who cut it.
        cause: Cause,
    },
    /// A host got its power back.
    PowerOn {
        /// The host.
        host: HostId,
        /// Its new boot.
        boot: BootId,
    },
    /// A BMC accepted an off order.
    OffOrdered {
        /// The host.
        host: HostId,
    },
    /// Ceph began or ceased to refuse a host.
    Blocklist {
        /// The host.
        host: HostId,
        /// Whether it does now.
        is_listed: bool,
    },
    /// A file server dropped a client and its locks.
    LocksReleased {
        /// The host that told it to.
        by: HostId,
        /// The host that still ran the client's boot, if any did.
        living: Option<HostId>,
    },
    /// An instance began to run.
    Started {
        /// The instance.
        instance: InstanceId,
        /// Where.
        host: HostId,
        /// The decision that its order rests on; `None` when it ran before the cluster knew it.
        token: Option<Token>,
    },
    /// An instance ended, by order or with its host.
    Ended {
        /// The instance.
        instance: InstanceId,
        /// Where.
        host: HostId,
    },
    /// Two hosts write the volume of one instance.
    Corrupted {
        /// The instance.
        instance: InstanceId,
        /// The host that had it open, and the second writer.
        writers: [HostId; 2],
    },
    /// Something was done to a defined guest.
    Changed {
        /// The guest.
        instance: InstanceId,
        /// Where.
        host: HostId,
        /// What.
        change: GuestChange,
    },
}

/// What was done to a defined guest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum GuestChange {
    /// Its owner opted in.
    OptedIn,
    /// Its owner opted out.
    OptedOut,
    /// It was saved to an image.
    Saved,
    /// It is about to be resumed from the host's image.
    Resumed,
    /// The start guard refused to start it.
    StartRefused,
    /// The cluster took over its autostart.
    AutostartTaken,
    /// The cluster gave its autostart back.
    AutostartReturned,
    /// The cluster replaced the host's definition of it.
    Redefined,
    /// The cluster is about to start it, and it has a disk that only one host has.
    StartedOnLocalDisk,
    /// The cluster is about to stop this copy.
    CopyStopped,
    /// Its process is about to die.
    Crashed,
    /// It has begun to hang.
    Hung,
    /// An I/O error has paused it.
    Paused,
    /// It does I/O again, or still.
    Working,
    /// Its agent is about to destroy it.
    Destroyed,
    /// It runs on, and Ceph refuses its writes to all of its disks.
    WritesBlocked,
    /// That copy can write again.
    WritesAllowed,
    /// It has booted with these versions.
    Booted(Versions),
    /// It has these versions after a write or a snapshot.
    Wrote(Versions),
    /// The log has these versions of it.
    Recorded(Versions),
    /// A guest of another UUID has started, and has written its disk.
    TwinStarted,
    /// The start guard has refused such a guest.
    TwinRefused,
    /// The log has found that its definition on this host has other disks than the record that it was recovered from.
    StaleRecordFound,
}

/// The versions of a guest's disks and of its TPM state. Zero is what a guest begins with.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Versions {
    /// Of the overlay that its definition names.
    pub disks: u32,
    /// Of its TPM state.
    pub state: u32,
}

impl fmt::Display for Versions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "disks of version {} and state of version {}", self.disks, self.state)
    }
}

impl fmt::Display for GuestChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Booted(versions) => return write!(f, "boots with {versions}"),
            Self::Wrote(versions) => return write!(f, "has written {versions}"),
            Self::Recorded(versions) => return write!(f, "is recorded with {versions}"),
            Self::OptedIn => "is opted in",
            Self::OptedOut => "is opted out",
            Self::Saved => "is saved",
            Self::Resumed => "is resumed from its image",
            Self::StartRefused => "is refused by the start guard",
            Self::AutostartTaken => "has its autostart taken over",
            Self::AutostartReturned => "gets its autostart back",
            Self::Redefined => "is redefined",
            Self::StartedOnLocalDisk => "is started with a local disk",
            Self::CopyStopped => "is stopped by the cluster",
            Self::Crashed => "crashes",
            Self::Hung => "hangs",
            Self::Paused => "is paused by an I/O error",
            Self::Working => "is working",
            Self::Destroyed => "is destroyed",
            Self::WritesBlocked => "runs on without its disks",
            Self::WritesAllowed => "gets its disks back",
            Self::StaleRecordFound => "is found to have had other disks than its record",
            Self::TwinStarted => "has its disk written by a guest of another UUID",
            Self::TwinRefused => "has its disk guarded against a guest of another UUID",
        })
    }
}

/// Who cut a host's power.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cause {
    /// Its BMC, on order.
    Bmc,
    /// Somebody or something outside the product.
    Outside,
    /// Its watchdog expired.
    Watchdog,
}

impl fmt::Display for Fact {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ", self.at)?;
        match &self.what {
            FactKind::PowerOff { host, cause: Cause::Bmc } => write!(f, "{host} off, by its BMC"),
            FactKind::PowerOff { host, cause: Cause::Outside } => write!(f, "{host} off, power cut"),
            FactKind::PowerOff { host, cause: Cause::Watchdog } => write!(f, "{host} off, by its watchdog"),
            FactKind::PowerOn { host, boot } => write!(f, "{host} on, boot {boot}"),
            FactKind::Blocklist { host, is_listed: true } => write!(f, "Ceph refuses {host}"),
            FactKind::Blocklist { host, is_listed: false } => write!(f, "Ceph accepts {host} again"),
            FactKind::LocksReleased { by, living: None } => write!(f, "{by} releases the locks of an ended boot"),
            FactKind::LocksReleased { by, living: Some(host) } => write!(f, "{by} releases the locks of {host}"),
            FactKind::OffOrdered { host } => write!(f, "off ordered at the BMC of {host}"),
            FactKind::Started { instance, host, token: None } => write!(f, "{instance} runs on {host}"),
            FactKind::Started { instance, host, token: Some(token) } => {
                write!(f, "{instance} runs on {host}, by order {token}")
            }
            FactKind::Changed { instance, host, change } => write!(f, "{instance} {change} on {host}"),
            FactKind::Ended { instance, host } => write!(f, "{instance} ended on {host}"),
            FactKind::Corrupted { instance, writers: [first, second] } => {
                write!(f, "{first} and {second} write the volume of {instance}")
            }
        }
    }
}
