//! Restart types: a Nova instance that crashes on a healthy host is rebooted there, and migrated if it keeps crashing
//! (rule 37 in deploy/docs/safety.md).

use serde::{Deserialize, Serialize};

use crate::added::Added;
use crate::id::InstanceId;
use crate::time::{ClusterTime, Millis, WallMillis};
use crate::token::LogIndex;

/// The progress of an instance's restart.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Restart {
    /// The instance.
    pub instance: InstanceId,
    /// Whether it is to leave its host once it runs.
    pub moves: bool,
    /// What Nova is to be asked.
    pub remedy: Remedy,
    /// The request id of Nova's last action on it before the remedy; `None` until that was read.
    pub mark: Option<String>,
    /// The entry of its last step. The next step must name it, which rejects steps based on stale reads.
    pub last_step: LogIndex,
    /// Intents for this remedy.
    pub calls: u32,
    /// The next one waits for this.
    pub not_before: ClusterTime,
    /// When Nova was asked to reboot it, by the leader's wall clock. Distinguishes a new crash from a duplicate report.
    pub rebooted: Option<WallMillis>,
    /// It went down with its host, which is back. The rules of evacuation protect it, and not those of restarts.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub after_host_failure: Added<bool>,
}

impl Restart {
    /// The most restart attempts that a server may ask for.
    pub const OWN_ATTEMPTS_MAX: u32 = 10;
}

/// What Nova is asked for. Each is one call, so no leader's death leaves an instance stopped half-way.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Remedy {
    /// A hard reboot. Unlike a start, one that waited for a dead host is carried out only while Nova expects a reboot.
    Reboot,
    /// A live migration to a host that the scheduler chooses.
    Migrate,
}

/// One step of a restart.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum RestartStep {
    /// It needs a reboot, and this is the last thing that Nova did to it.
    Mark(String),
    /// Lets the proposer call once: the intent, which lives for so long.
    Intent(Millis),
    /// The call of the last intent did nothing, and will not.
    NotTaken,
    /// It runs again, and this is the last thing that Nova did to it.
    Runs(String),
    /// Nothing more is to be done.
    End(RestartEnding),
    /// As `Mark`, in a segment whose servers may have their own number of attempts. This is the number for this one.
    MarkWithAttempts(String, u32),
}

/// The result of a crash report.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum RestartEnding {
    /// It runs again where it was.
    Restarted,
    /// It runs again, on another host.
    Moved,
    /// It was restarted, and was not seen to leave.
    NotMoved,
    /// No tag asks for it.
    NotOptedIn,
    /// It is not on the host of the report.
    Gone,
    /// Another party is acting on it, or it is in a state that a reboot must not end.
    LeftAlone,
    /// Recovery is disarmed or switched off, or the host is in maintenance.
    Held,
    /// Nova's reboot failed.
    Failed,
    /// Nova took none of the calls.
    Refused,
    /// It has had all its restarts.
    KeepsCrashing,
    /// Too many others wait.
    TooMany,
    /// It took too long.
    Expired,
    /// The report was old when it came.
    TooOld,
    /// Its host is fenced. Nova may have it as stopped by then, and it is evacuated as that.
    HostFailed,
}
