//! Driver interfaces. A driver carries out one order, reports the outcome, and makes no decisions.

mod evacuator;
mod fallbacks;
mod guests;
mod monitors;

use std::fmt;
use std::time::Duration;

use quorumfence_machine::{
    GuestDetails, HostId, InstanceId, InstanceState, Outcome, Power, Refusal, SystemUuid, Token,
};

pub use self::evacuator::{
    CallOutcome, ComputeServices, Condition, Consent, Disks, EvacuationStatus, Evacuator, Locator, Restarter,
    SendDeadline, Whereabouts,
};
pub use self::fallbacks::{
    BlocklistSession, Blocklists, BmcTimer, FeederLink, FeederRequest, FeederStatus, Listing, MailboxContent,
    Mailboxes, TimerReading, WatchdogDevice,
};
pub use self::guests::{GuestControl, MigrationPlan, Operation, StartPlan};
pub use self::monitors::{
    ClientCheck, GuestProbe, HeartbeatDirectory, ImageClient, StartChecker, StateReader, StateReading, StorageAccess,
    UnitControl, UnitGroup, UnitStatus,
};
use crate::secret::Secret;

#[doc(hidden)]
pub use self::{CallOutcome as Called, EvacuationStatus as Sight, SendDeadline as Leave};

/// A device that can cut the power of one host.
///
/// Implementations MUST open a new session per [`FenceDevice::open`], MUST answer `Unknown` for every timeout,
/// MUST NOT retry a refused credential, MUST NOT panic on any answer, and MUST NOT outlive the deadline that they get.
pub trait FenceDevice: Send + Sync + 'static {
    /// An authenticated session with the device.
    type Session: FenceSession;

    /// Opens a new session. Reads nothing and changes nothing.
    fn open(&self, deadline: Duration) -> impl Future<Output = Outcome<Self::Session>> + Send;

    /// Returns whether the device also says Off when it does not know (rule 51 in deploy/docs/safety.md).
    fn off_can_mean_unknown(&self) -> bool {
        false
    }

    /// Has the next sessions try another way to log in, if there is one that the device may have switched to.
    fn vary_login(&self) {}

    /// Returns what this value and its sessions have learnt for people. No proof may depend on it.
    fn notes(&self) -> DeviceNotes {
        DeviceNotes::default()
    }
}

/// What people are told about an Off that can mean "unknown".
pub const OFF_IN_DOUBT: &str = "it says off, but also does when it does not know; the host may be running";

/// What a driver has learnt beside its outcomes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DeviceNotes {
    /// The cause of the last failure. It holds no secret.
    pub error: Option<String>,
    /// What the machine does when its mains power returns: `always-on`, `always-off` or `last-state`.
    pub restore_policy: Option<&'static str>,
    /// Whether the account may switch the power, where the device tells.
    pub may_switch: Option<bool>,
    /// How many power supplies the machine has, where the device tells.
    pub power_supplies: Option<u32>,
    /// What its watchdog timer showed, if that was read.
    pub timer: Option<TimerReading>,
    /// What it says about its maker and its firmware, if it was inspected.
    pub model: Option<String>,
}

/// An authenticated session with a fencing device. Closing is best effort and never fails the order.
pub trait FenceSession: Send + 'static {
    /// Reads the identity of the machine behind the device; `None` when the device offers none.
    fn identity(&mut self, deadline: Duration) -> impl Future<Output = Outcome<Option<SystemUuid>>> + Send;

    /// Reads the power state. Idempotent.
    fn power(&mut self, deadline: Duration) -> impl Future<Output = Outcome<Power>> + Send;

    /// Checks a reading of Off against whatever else the device knows. `Unknown` if that disagrees.
    fn confirm_off(&mut self, _deadline: Duration) -> impl Future<Output = Outcome<()>> + Send {
        std::future::ready(Outcome::Observed(()))
    }

    /// Adds to the notes what takes further requests to find out.
    fn inspect(&mut self, _deadline: Duration) -> impl Future<Output = ()> + Send {
        std::future::ready(())
    }

    /// Adds a reading of the BMC's watchdog timer to the notes, if the driver can make one.
    fn read_timer(&mut self, _deadline: Duration) -> impl Future<Output = ()> + Send {
        std::future::ready(())
    }

    /// Returns whether an order is a series of requests, which needs more than the time for one answer.
    fn has_long_orders(&self) -> bool {
        false
    }

    /// Orders hard off: never cycle, reset or ACPI soft off. Idempotent. `Observed(())` means accepted, not off.
    ///
    /// A driver that has to connect or to resend MUST check `permit` right before the order leaves.
    fn power_off(&mut self, permit: &SendDeadline, deadline: Duration) -> impl Future<Output = Outcome<()>> + Send;

    /// Orders on, likewise. Idempotent. `Observed(())` means accepted, not on.
    fn power_on(&mut self, _permit: &SendDeadline, _deadline: Duration) -> impl Future<Output = Outcome<()>> + Send {
        std::future::ready(Outcome::Refused(Refusal::Unsupported))
    }

    /// Ends the session and frees its slot at the device.
    fn close(self) -> impl Future<Output = ()> + Send;
}

/// Where an IPMI BMC is and how to log in, with its secrets opened.
#[derive(Debug, Clone)]
pub struct DeviceAccess {
    /// The device's address, `host:port`. A host name is resolved for each session.
    pub address: String,
    /// The account.
    pub user: String,
    /// The account's password.
    pub password: Secret,
    /// The BMC key (IPMI 2.0, section 13.31), where one is set.
    pub kg: Option<Secret>,
    /// The RMCP+ cipher suite that enrolment found to work; `None` probes 17, then 3, which only enrolment does.
    pub suite: Option<u8>,
}

/// A hypervisor on this host, seen from its agent.
///
/// Every method MUST return within its deadline even when the hypervisor hangs. `start` and `stop` are idempotent by
/// instance: an instance that already runs is `Observed(Running)`. One that may still vanish before it ever runs, such as
/// the copy that a live migration brings, is `Unknown`.
///
/// `start` and `stop` MUST answer `Refused` only after the hypervisor confirmed that the instance does not run there
/// and that no earlier start is in flight, because another host may then get it. A failure to connect, authenticate or
/// get authorized MUST be `Unknown`.
pub trait Hypervisor: Send + Sync + 'static {
    /// Lists the instances that the hypervisor knows, with their definitions and tags, and what a live migration took away
    /// since the driver listed it.
    fn inventory(&self, deadline: Duration) -> impl Future<Output = Outcome<Vec<Domain>>> + Send;

    /// Starts an instance as the order's plan says. MUST NOT delete any of its state, whether or not the start succeeds.
    fn start(&self, order: StartOrder, deadline: Duration) -> impl Future<Output = Outcome<InstanceState>> + Send;

    /// Stops an instance at once. Its definition and its state MUST stay.
    fn stop(&self, instance: InstanceId, deadline: Duration) -> impl Future<Output = Outcome<InstanceState>> + Send;

    /// Waits for the next lifecycle event; returns when something changed and the inventory should be read again.
    fn changed(&self) -> impl Future<Output = ()> + Send;

    /// Returns how many opted-in instances the host would start at boot although their autostart was to be taken. The log may
    /// have given them to other hosts by then. Zero where the hypervisor starts nothing by itself.
    fn autostarts(&self) -> u32 {
        0
    }
}

/// One instance as a hypervisor knows it.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Domain {
    /// The domain's UUID.
    pub instance: InstanceId,
    /// The domain's name.
    pub name: String,
    /// Whether it runs.
    pub state: InstanceState,
    /// The inactive definition (libvirt XML), as it would be started elsewhere.
    pub definition: String,
    /// Opted in to high availability by its metadata.
    pub ha_enabled: bool,
    /// Recovery order: higher first. 0 to 1000.
    pub priority: u16,
    /// Memory that it needs, in MiB.
    pub memory_mib: u64,
    /// Whether the hypervisor itself starts it at boot.
    pub autostart: bool,
    /// What it needs of a host.
    pub details: GuestDetails,
}

/// An order to start an instance, with the decision that authorizes it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StartOrder {
    /// The instance.
    pub instance: InstanceId,
    /// The definition to start it from.
    pub definition: String,
    /// The decision that the order rests on.
    pub token: Token,
    /// How long the decision stays valid. A driver MUST NOT send the order later, though it may wait longer for the
    /// answer.
    pub send_within: Duration,
    /// What to do with what the host has of it already.
    pub plan: StartPlan,
}

/// A controller's liveness check of one host.
pub trait Probe: Send + Sync + 'static {
    /// Probes once. `Observed(true)` is an answer from the host; silence is `Unknown`, never `Observed(false)`.
    fn poll(&self, host: &HostId, deadline: Duration) -> impl Future<Output = Outcome<bool>> + Send;
}

impl fmt::Display for DeviceAccess {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.user, self.address)
    }
}
