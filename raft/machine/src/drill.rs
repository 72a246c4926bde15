//! Fence drills: an empty host in maintenance is switched off and on through each level.
//!
//! ```text
//! Ready ─ a quorum remains ─▶ Off ─ result ─▶ On ─ no order can arrive, result ─▶ Booting ─ admitted ─▶ next level
//! ```
//!
//! The leader drives it, so the host is powered on again also if the operator's command is interrupted.

mod recovery;

use serde::{Deserialize, Serialize};

pub use self::recovery::{RecoveryDrill, RecoveryDrillPhase, Tour, TourStep};
use crate::id::BootId;
use crate::time::{ClusterTime, Millis};
use crate::token::LogIndex;

/// A drill that is under way.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Drill {
    /// The level in use, from 0.
    pub level: u8,
    /// The level after which it ends.
    pub last_level: u8,
    /// How far this level is.
    pub phase: DrillPhase,
    /// The entry that began the phase; for `Off`, the one that began `Ready`. It names the phase's power job.
    pub at: LogIndex,
    /// When the phase began.
    pub since: ClusterTime,
    /// The boot that is switched off.
    pub boot: BootId,
    /// The permit of the attempt in flight.
    pub permit: Option<LogIndex>,
    /// The time from which no power-off can arrive; `None` while none was permitted.
    pub quiet_from: Option<ClusterTime>,
    /// The earliest time of the next power order.
    pub not_before: ClusterTime,
    /// Failed attempts in this phase.
    pub failed: u32,
    /// How long the power-off took.
    pub off_took: Millis,
    /// The first thing that went wrong. The drill still restores the power before it ends.
    pub failure: Option<DrillFailure>,
}

/// How far the drill of one level is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum DrillPhase {
    /// The leader checks that a quorum remains without the host.
    Ready,
    /// The level is switched off.
    Off,
    /// The level is switched on, once no power-off can arrive.
    On,
    /// The host is awaited in a new boot.
    Booting,
}

/// Why a drill failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum DrillFailure {
    /// An operator cancelled it.
    Cancelled,
    /// The power-off was held back for too long.
    Held,
    /// The level did not prove the host off.
    PowerOff,
    /// The level read Off, and the host went on sending heartbeats.
    StillRuns,
    /// The level did not power on.
    PowerOn,
    /// The host was not admitted in a new boot within its stop grace.
    NoReturn,
}
