//! The lease that keeps a host's watchdog fed.
//!
//! ```text
//! Offered ─ the feeder reports ─▶ Armed ─ a fence ─▶ Revoked ─ a peer overwrites the mailbox ─▶ Closed ─ wait ─▶ proof
//! ```
//!
//! A host lives while a quorum or its mailbox renews the lease, so the cluster closes both before it begins to wait.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};

use crate::added::Added;
use crate::id::{BootId, HostId};
use crate::time::{ClusterTime, Millis, WallMillis};
use crate::token::LogIndex;

/// How often a host renews its lease, on each channel.
pub const RENEWAL_INTERVAL: Millis = Millis(5000);

/// A device with a shorter timeout would fire between two feedings, and a longer one makes a proof take many minutes.
pub const WATCHDOG_TIMEOUTS: RangeInclusive<Millis> = Millis(3000)..=Millis(120_000);

/// What is added to the wait for a proof, after one percent for the drift of clocks.
const MARGIN: Millis = Millis(3000);

/// The file on shared storage that renews one lease.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Mailbox {
    /// Its directory.
    pub directory: String,
    /// The host.
    pub host: HostId,
    /// The boot that holds the lease.
    pub boot: BootId,
    /// The entry that offered the lease.
    pub epoch: LogIndex,
}

/// The terms of one lease. Other terms are another epoch.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Grant {
    /// Its mailbox, which names it.
    pub mailbox: Mailbox,
    /// How long a renewal lasts, from the moment that it was asked for.
    pub length: Millis,
}

/// A lease as the log has it. A proof goes by these values, never by the segment's present ones.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Lease {
    /// Its terms.
    pub grant: Grant,
    /// How far it is.
    pub stage: LeaseStage,
    /// When that stage began.
    pub since: ClusterTime,
    /// The timeout of the armed device; zero while the lease is only offered.
    pub timeout: Millis,
    /// The identity of the mailbox's directory, as the host saw it then.
    pub directory_id: String,
}

/// How far a [`Lease`] is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum LeaseStage {
    /// The feeder has not reported it yet, so it proves nothing.
    Offered,
    /// The feeder has armed the device under it.
    Armed,
    /// Controllers renew it no longer.
    Revoked,
    /// Neither the controllers nor its mailbox renew it.
    Closed,
}

/// What a linearizable read says about the lease of one boot.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum LeaseStanding {
    /// It has none, and may disarm its watchdog.
    Released,
    /// It has this one.
    Granted(Grant),
    /// It must neither renew nor disarm.
    Revoked,
}

/// A controller's answer to a renewal.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct LeaseAnswer {
    /// When the host asked, on its own clock.
    pub asked: Millis,
    /// The entry that the answer reflects.
    pub as_of: LogIndex,
    /// The answer.
    pub standing: LeaseStanding,
}

/// What the log wants of a host's feeder. No lease is renewed or released by it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(default)]
pub struct FeederOrders {
    /// The directory of the segment's mailboxes, if it has self-fencing.
    pub directory: Option<String>,
    /// The epoch of the host's lease. A change makes its agent ask at once.
    pub epoch: Option<LogIndex>,
    /// The mailboxes of other hosts that it is to overwrite.
    pub revocations: BTreeSet<Mailbox>,
    /// Whether it is to keep the BMC's timer running.
    pub bmc_heartbeat: bool,
}

/// What a host's feeder reports.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(default)]
pub struct FeederReport {
    /// The name of the watchdog's driver; empty if there is none that can be used.
    pub driver: String,
    /// Why the watchdog cannot be used; empty if it can.
    pub problem: String,
    /// The epoch under which the device is armed.
    pub epoch: Option<LogIndex>,
    /// The timeout of the armed device.
    pub timeout: Millis,
    /// The identity of the mailbox directory; empty while that does not work.
    pub directory_id: String,
    /// Why the mailbox directory does not work.
    pub directory_problem: String,
    /// The directory works, and the mailbox of `epoch` is not in it.
    pub has_lost_mailbox: bool,
    /// The epochs of the other hosts' mailboxes that it has overwritten and read back.
    pub revoked: BTreeSet<LogIndex>,
    /// Why it cannot keep the BMC's timer running; empty if it does, or is not to.
    pub timer_problem: String,
    /// What else it knows about the watchdog.
    #[serde(skip_serializing_if = "Added::is_unset")]
    pub notes: Added<WatchdogNotes>,
}

/// Facts about a watchdog that do not keep it from being used.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(default)]
pub struct WatchdogNotes {
    /// The feeder found it set to panic the kernel some time before its timeout.
    pub has_pretimeout: bool,
    /// The host has loaded a crash kernel, whose dump the armed watchdog would cut short.
    pub has_crash_kernel: bool,
}

/// A watchdog that has reset its host in a drill (rule 17 in deploy/docs/safety.md).
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct DrilledWatchdog {
    /// The name of its driver.
    pub driver: String,
    /// When the drill ended.
    pub date: WallMillis,
}

/// A drill that lets the lease of an empty host run out.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct WatchdogDrill {
    /// The entry that began it.
    pub at: LogIndex,
    /// When it began.
    pub began: ClusterTime,
    /// The boot that is to be reset.
    pub boot: BootId,
    /// The name of the watchdog's driver.
    pub driver: String,
}

impl Lease {
    /// Returns the entry that offered it.
    pub fn epoch(&self) -> LogIndex {
        self.grant.mailbox.epoch
    }

    /// Returns how long after both channels were closed its host has certainly been reset.
    pub fn wait(&self) -> Millis {
        Self::wait_for(self.grant.length, self.timeout)
    }

    /// Returns that wait for a lease and a device with these values (rule 16 in deploy/docs/safety.md).
    pub fn wait_for(length: Millis, timeout: Millis) -> Millis {
        let longest = Self::longest_life(length, timeout);
        longest + Millis(longest.0.div_ceil(100)) + MARGIN
    }

    /// Returns how long a host can outlive its last renewal, on its own clock. One timeout is the device's, one is for a
    /// feeder that stalls between its check and its write, and one for the feeding that the kernel does when it dies.
    pub fn longest_life(length: Millis, timeout: Millis) -> Millis {
        length + timeout.times(3)
    }
}
