//! Fault modes of simulated BMCs, hypervisors, guests and services, and the feeds of a simulated host.

use std::time::Duration;

/// How a BMC behaves.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum BmcMode {
    /// It answers and obeys.
    #[default]
    Works,
    /// It answers nothing.
    Silent,
    /// It accepts orders, says so, and does nothing.
    Ignores,
    /// It refuses logins. Open sessions continue.
    RefusesLogin,
    /// It accepts an off order at once and obeys after this long, whatever happened meanwhile.
    Late(Duration),
    /// It obeys, but reports the power state from when the mode was set.
    Stale,
    /// It has no free session. Open sessions continue.
    Busy,
    /// It obeys, and this long after the power went it comes back by itself, in a new boot.
    PowersBackOn(Duration),
    /// It obeys an off order, and the answer to it is lost.
    LosesAnswer,
    /// An off order makes it reboot: it drops the order, is silent for this long, and then works.
    Restarts(Duration),
    /// It is overloaded, and answers one request in four with "busy".
    Falters,
    /// Each answer takes this long.
    Slow(Duration),
    /// It reports Off, whatever the power is, and ignores orders.
    SaysOff,
}

/// One of a host's two power supplies, each on an outlet of another PDU.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Feed {
    /// The first.
    A,
    /// The second.
    B,
}

/// How a hypervisor behaves.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum HypervisorMode {
    /// It answers and obeys.
    #[default]
    Works,
    /// It starts and stops nothing, and says so.
    Fails,
    /// It answers nothing and does nothing.
    Hangs,
    /// It obeys, but the answer is lost.
    LosesAnswer,
    /// A start or a stop takes effect this long after its order, whether or not somebody waits, unless the host's power went.
    Late(Duration),
    /// A start fails after this long, and the instance is listed meanwhile. Stops take effect at once.
    RefusesLate(Duration),
    /// It obeys, and lists what was true when the mode was set; after a loss of power, nothing.
    Stale,
}

/// How a running guest behaves. A guest that is started anew works.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GuestMode {
    /// Its guest agent answers.
    Works,
    /// It neither answers nor does I/O.
    Hangs,
    /// Its guest agent is frozen, and it goes on doing I/O.
    AgentFrozen,
    /// An I/O error has paused it.
    IoError,
}

/// How a host's one watched service behaves.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum ServiceMode {
    /// It runs.
    #[default]
    Works,
    /// It has failed, and a restart helps.
    Failed,
    /// It fails again at each restart.
    Broken,
}
