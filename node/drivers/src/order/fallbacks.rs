//! Interfaces of Ceph fencing, self-fencing and the BMC timer. Errors are texts for operators.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;

use async_trait::async_trait;
use quorumfence_machine::{
    BootId, CephAccess, FeederOrders, FeederReport, LeaseAnswer, Mailbox, Millis, WatchdogNotes,
};
use serde::{Deserialize, Serialize};

/// The Ceph clusters that a controller can reach.
#[async_trait]
pub trait Blocklists: Debug + Send + Sync {
    /// Logs in, and changes nothing. MUST refuse a cluster with another fsid, and MUST return in bounded time.
    async fn open(&self, access: &CephAccess) -> Result<Box<dyn BlocklistSession>, String>;
}

/// A session with one cluster's monitors. Every method MUST return in bounded time. A session must be dropped after an
/// error, and MUST NOT resend anything after that.
#[async_trait]
pub trait BlocklistSession: Send {
    /// Checks that the key may add and remove entries, and changes nothing.
    async fn check(&mut self) -> Result<(), String>;

    /// Returns the entries for whole IP addresses.
    async fn list(&mut self) -> Result<BTreeMap<String, Listing>, String>;

    /// Returns the addresses at which the monitors hear a metadata server. The default is for a cluster without CephFS.
    async fn metadata_servers(&mut self) -> Result<BTreeSet<String>, String> {
        Ok(BTreeSet::new())
    }

    /// Gives an address an entry that lasts for years.
    async fn add(&mut self, address: &str) -> Result<(), String>;

    /// Removes the entries of an address.
    async fn remove(&mut self, address: &str) -> Result<(), String>;
}

/// How long an address stays in the blocklist.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Listing {
    /// Not long enough for a proof.
    Brief,
    /// For years.
    Lasting,
}

/// A host's hardware watchdog. Only `examine` may wait for anything.
#[async_trait]
pub trait WatchdogDevice: Debug + Send + Sync {
    /// Returns the name of its driver, or why it cannot be relied on. MUST NOT open it, or block the runtime.
    async fn examine(&self) -> Result<String, String>;

    /// Returns what else the examinations have shown.
    fn notes(&self) -> WatchdogNotes {
        WatchdogNotes::default()
    }

    /// Arms it, and returns its timeout. MUST refuse if an earlier process has left it armed in this boot, because opening
    /// it would feed it.
    fn arm(&self) -> Result<Millis, String>;

    /// Feeds it. MUST NOT open a file, write a log, or wait for an examination.
    fn feed(&self) -> Result<(), String>;

    /// Disarms it. After an error it is still armed.
    fn disarm(&self) -> Result<(), String>;
}

/// The mailboxes on shared storage. A call may never return, but MUST NOT block the runtime.
#[async_trait]
pub trait Mailboxes: Debug + Send + Sync {
    /// Returns a name that is the same for all hosts which see the same directory.
    async fn identify(&self, directory: &str) -> Result<String, String>;

    /// Creates this host's mailbox. MUST leave one that exists as it is.
    async fn create(&self, mailbox: &Mailbox) -> Result<(), String>;

    /// Reads it. The answer MUST come from the storage, and from a read that began after this call.
    async fn read(&self, mailbox: &Mailbox) -> Result<MailboxContent, String>;

    /// Overwrites another host's mailbox durably, and reads it back. MUST NOT create it.
    async fn revoke(&self, mailbox: &Mailbox) -> Result<(), String>;

    /// Removes the other mailboxes of the same host, as far as it can.
    async fn remove_others(&self, mailbox: &Mailbox);
}

/// What a mailbox holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MailboxContent {
    /// It renews its lease.
    Valid,
    /// A peer has overwritten it.
    Revoked,
    /// It is missing or damaged.
    Lost,
}

/// The watchdog timer of a host's own BMC, used as a heartbeat. Both methods MUST return in bounded time.
#[async_trait]
pub trait BmcTimer: Debug + Send + Sync {
    /// Restarts the timer, with the timeout action "none". MUST refuse a timer that something else uses.
    async fn restart(&self) -> Result<(), String>;

    /// Stops the timer if it is ours.
    async fn stop(&self);
}

/// What a controller has read of that timer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TimerReading {
    /// The feeder restarted it this long ago.
    RunDown(Millis),
    /// The BMC does not run the feeder's timer, for this reason.
    Unusable(String),
    /// The BMC did not answer.
    NoAnswer,
}

/// How an agent reaches the feeder of its host.
#[async_trait]
pub trait FeederLink: Debug + Send + Sync {
    /// Sends one request. MUST return in bounded time.
    async fn exchange(&self, request: FeederRequest) -> Result<FeederStatus, String>;
}

/// What an agent tells its feeder. An armed feeder outlives upgrades, so a new field needs a default.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FeederRequest {
    /// The running boot.
    pub boot: BootId,
    /// `None` until a controller has given any.
    pub orders: Option<FeederOrders>,
    /// The answers to renewals that have arrived since the last request.
    pub answers: Vec<LeaseAnswer>,
}

/// What a feeder answers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FeederStatus {
    /// Its clock. The agent's next renewal counts from this moment.
    pub now: Millis,
    /// It has a lease, or the offer of one.
    pub has_lease: bool,
    /// `None` if it has neither orders nor an armed watchdog.
    pub report: Option<FeederReport>,
}
