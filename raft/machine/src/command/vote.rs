//! Votes: one controller's verdict on a host, with its evidence.

use serde::{Deserialize, Serialize};

use crate::added::Added;
use crate::id::{BootId, HostId};
use crate::lifecycle::Announcement;
use crate::outcome::Power;
use crate::time::Millis;

/// One controller's verdict on one host, with the evidence in short.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Vote {
    /// The host.
    pub host: HostId,
    /// The verdict.
    pub verdict: Verdict,
    /// What it rests on, for people and for `explain`.
    pub evidence: Evidence,
}

/// One controller's conclusion from its evidence on one host.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Verdict {
    /// Fresh heartbeats of this boot.
    Alive {
        /// The boot that sends them.
        boot: BootId,
    },
    /// Silent on every channel for the whole threshold.
    Unreachable,
    /// Its BMC read Off twice in separate sessions while its heartbeats were missing.
    PoweredOff,
    /// The evidence is inconclusive.
    CannotTell(Uncertainty),
}

/// Why the evidence is inconclusive.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Uncertainty {
    /// Most hosts are silent to this controller: it is the one that is cut off.
    CutOff,
    /// The agent is silent and the host still answers ping or its health endpoint.
    AgentSilent,
    /// The host was never seen alive by this controller since it started.
    NeverSeen,
    /// The agent is silent, and this controller runs on the host itself.
    RunsThere,
    /// The host is silent, and the segment's threshold is not reached.
    Waiting,
    /// The agent announced a stop, and its grace lasts.
    Stopping,
    /// The host was read Off and then On, and its grace lasts.
    Booting,
    /// The agent is silent, and a probe could not be sent.
    ProbeFailed,
    /// The agent is silent, and the host has written storage heartbeats since. They are not known to have stopped.
    Writing,
    /// The host sends kdump messages.
    Dumping,
    /// Only the host's kernel answers, and its BMC timer has stopped together with its agent.
    Frozen,
}

/// The evidence under a vote, in short. Ages are the voter's own, at the moment of the vote.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
pub struct Evidence {
    /// Age of the last heartbeat.
    pub heartbeat_age: Option<Millis>,
    /// Age of the last answer to a ping.
    pub ping_age: Option<Millis>,
    /// Age of the last answer of the health endpoint.
    pub health_age: Option<Millis>,
    /// The last power state read from the BMC.
    pub power: Option<Power>,
    /// The last heartbeat, if it begins or ends a planned stop.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub announcement: Added<Option<Box<Announcement>>>,
}

/// A device's confirmation that its machine is off.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct OffSeen {
    /// How often Off was read after the decision.
    pub reads: u8,
    /// In how many separate sessions.
    pub sessions: u8,
    /// Whether off had to be ordered; false when it was found off.
    pub ordered: bool,
}

impl Verdict {
    /// Returns whether this verdict counts towards a host being lost.
    pub const fn is_dead(self) -> bool {
        match self {
            Self::Unreachable | Self::PoweredOff => true,
            Self::Alive { .. } | Self::CannotTell(_) => false,
        }
    }
}
