//! Whether a host takes instances: it may be held in reserve, and Nova has a compute service for it that is to say the same.

use std::fmt;
use std::hash::{Hash, Hasher};

use serde::{Deserialize, Serialize};

use crate::{ClusterTime, HostId, LogIndex, Millis, Outcome};

/// Whether a host takes instances, and what Nova is still to be told of that.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Availability {
    /// Whether it is kept free for the instances of a host that dies.
    pub reserve: Reserve,
    /// Whether a monitor said last that its `nova-compute` has stopped.
    pub is_stopped: bool,
    /// Whether Nova took it for down on our word, and is to take it for up again.
    pub returns: bool,
    /// How far Nova was told; `None` where there is nothing to tell.
    pub errand: Option<Errand>,
    /// A call about it may still reach Nova until then.
    pub quiet_from: ClusterTime,
    /// The intent of that call, where it is one alone.
    pub caller: Option<LogIndex>,
}

/// A host of which nothing was said leaves no trace: a release that knows none of this comes to the same digest.
impl Hash for Availability {
    fn hash<H: Hasher>(&self, state: &mut H) {
        if *self != Self::default() {
            (&self.reserve, self.is_stopped, self.returns, &self.errand, self.quiet_from, self.caller).hash(state);
        }
    }
}

/// Whether a host is kept free for the instances of one that dies.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
pub enum Reserve {
    /// It is an ordinary host.
    #[default]
    No,
    /// It is kept free.
    Reserved,
    /// It was kept free, and stands in for this host until that one is back.
    StandsIn(HostId),
}

/// That Nova is to be told about a compute service.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
pub struct Errand {
    /// The entry that asked for it: its name.
    pub since: LogIndex,
    /// Its last intent.
    pub intent: Option<LogIndex>,
    /// Attempts that did not end it.
    pub failures: u32,
    /// What the last of them saw.
    pub trouble: Option<Outcome<ServiceState>>,
    /// The next one waits for this.
    pub not_before: ClusterTime,
}

/// A change of whether a host takes instances.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ServiceStep {
    /// A person holds it in reserve.
    Reserve,
    /// A person makes it an ordinary host.
    Unreserve,
    /// It is fenced, and instances of Nova there need a reserved host: one stands in, or they are parked.
    Replace,
    /// Lets the proposer tell Nova: the intent, committed before the calls. It lives as that of an evacuation does.
    Intent { errand: LogIndex, life: Millis },
    /// What came of an intent.
    Result { intent: LogIndex, outcome: Outcome<ServiceState> },
}

/// What a compute service is to be.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Duty {
    /// Enabled.
    Works,
    /// Enabled, also where a person disabled it as a spare; before that in the aggregates of the host that is named.
    StandsIn { aggregates_of: Option<HostId> },
    /// Disabled, as its host is reserved.
    Reserved,
    /// Disabled, as its process has stopped.
    Stopped,
}

/// What Nova says of a compute service after it was told.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum ServiceState {
    /// It takes instances.
    Enabled,
    /// It takes none, as was asked.
    Disabled,
    /// It takes none on somebody else's word, which stays.
    DisabledByOthers,
    /// It has not removed what was evacuated from its host.
    NotRestarted,
    /// Nova does not hear it.
    Silent,
    /// Nova takes it for down, and it is for a person to say otherwise.
    ForcedDown,
}

/// What changed about whether a host takes instances.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum ServiceNews {
    /// Whether it is reserved.
    Reserve(Reserve),
    /// Nova was told, and says this.
    Told(ServiceState),
    /// It is admitted, and on probation.
    Returns,
    /// It is admitted, and stays down in Nova: an instance that Nova has there may run elsewhere.
    StaysDown,
}

impl fmt::Display for Reserve {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::No => f.write_str("is not reserved"),
            Self::Reserved => f.write_str("is reserved"),
            Self::StandsIn(host) => write!(f, "leaves the reserve and stands in for {host}"),
        }
    }
}

impl fmt::Display for ServiceState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Enabled => "is enabled",
            Self::Disabled => "is disabled",
            Self::DisabledByOthers => "was disabled by somebody else, who has to enable it",
            Self::NotRestarted => "has not removed what was evacuated; it does when nova-compute starts",
            Self::Silent => "is not heard by Nova; start nova-compute",
            Self::ForcedDown => "is forced down; 'openstack compute service set --up' ends that",
        })
    }
}

impl fmt::Display for ServiceNews {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Reserve(reserve) => reserve.fmt(f),
            Self::Told(state) => write!(f, "has a compute service that {state}"),
            Self::Returns => f.write_str("is on probation; then Nova is told that it is up"),
            Self::StaysDown => f.write_str(
                "stays down in Nova, as an instance of it may run elsewhere; settle that, and bring it back by hand",
            ),
        }
    }
}
