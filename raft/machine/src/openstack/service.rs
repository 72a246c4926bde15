//! Host availability types: reserved hosts, and the matching state of their Nova compute services.

use std::fmt;
use std::hash::{Hash, Hasher};

use serde::{Deserialize, Serialize};

use crate::added::Added;
use crate::id::{HostId, InstanceId};
use crate::openstack::servers::{HostServers, UnlikeHosts};
use crate::outcome::Outcome;
use crate::time::{ClusterTime, Millis};
use crate::token::LogIndex;

/// Whether a host takes instances, and the pending update of its compute service.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Availability {
    /// Whether it is kept free for the instances of a host that dies.
    pub reserve: Reserve,
    /// Whether a monitor said last that its `nova-compute` has stopped.
    pub is_stopped: bool,
    /// Whether the cluster forced it down in Nova, and has to bring it up again.
    pub returns: bool,
    /// The pending update of its compute service.
    pub errand: Option<Errand>,
    /// A call about it may still reach Nova until then.
    pub quiet_from: ClusterTime,
    /// The intent of that call, if it is the only one in flight.
    pub caller: Option<LogIndex>,
    /// Whether it was fenced and is not back in service.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub downtime: Added<Downtime>,
    /// What its failures have left to watch.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub servers: Added<HostServers>,
}

/// How far a Nova host is from its fence to its return to service.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
pub enum Downtime {
    /// It is in service.
    #[default]
    None,
    /// It was fenced. The Masakari API shows it as `on_maintenance`.
    Failed,
    /// An operator has ended that, so it returns to Nova whatever its segment's rule says.
    Repaired,
}

/// The default value is not hashed, so that older releases compute the same digest.
impl Hash for Availability {
    fn hash<H: Hasher>(&self, state: &mut H) {
        if *self != Self::default() {
            (&self.reserve, self.is_stopped, self.returns, &self.errand, self.quiet_from, self.caller, &self.downtime)
                .hash(state);
            self.servers.hash(state);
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
    /// It was reserved, and replaces this host until that one is back.
    StandsIn(HostId),
}

/// A pending update of a compute service in Nova.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
pub struct Errand {
    /// The entry that requested it, which is also its id.
    pub since: LogIndex,
    /// Its last intent.
    pub intent: Option<LogIndex>,
    /// Failed attempts.
    pub failures: u32,
    /// The outcome of the last one.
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
    /// It is fenced and its Nova instances need a reserved host: one replaces it, or they are parked.
    Replace,
    /// Lets the proposer call Nova. It is committed before the calls, and expires like an evacuation's intent.
    Intent { errand: LogIndex, life: Millis },
    /// The result of an intent.
    Result { intent: LogIndex, outcome: Outcome<ServiceState> },
    /// A person who drains it has Nova live-migrate this server away. It is committed before the call.
    Migrate(InstanceId),
    /// A drain has put it into maintenance.
    Drained,
    /// It is fenced, and the leader has compared it with the other hosts of its segment.
    Compared(UnlikeHosts),
}

/// The desired state of a compute service.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum DesiredService {
    /// Enabled.
    Works,
    /// Enabled, even if an operator disabled it as a spare. It first joins the aggregates of the named host.
    StandsIn { aggregates_of: Option<HostId> },
    /// Disabled, as its host is reserved.
    Reserved,
    /// Disabled, as its process has stopped.
    Stopped,
    /// Disabled, as its host is drained and in maintenance.
    Drained,
}

/// The state of a compute service after an update.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum ServiceState {
    /// It takes instances.
    Enabled,
    /// It takes none, as was asked.
    Disabled,
    /// Another party disabled it, and the cluster does not override that.
    DisabledByOthers,
    /// It has not removed what was evacuated from its host.
    NotRestarted,
    /// Nova receives no reports from it.
    Silent,
    /// It is forced down, and an operator has to bring it up.
    ForcedDown,
}

/// What changed about whether a host takes instances.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum ServiceChange {
    /// Whether it is reserved.
    Reserve(Reserve),
    /// Its compute service was updated, and has this state.
    Told(ServiceState),
    /// It is admitted, and on probation.
    Returns,
    /// It is admitted, and stays down in Nova: an instance that Nova has there may run elsewhere.
    StaysDown,
}

impl fmt::Display for ServiceState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Enabled => "is enabled",
            Self::Disabled => "is disabled",
            Self::DisabledByOthers => "was disabled by somebody else, who has to enable it",
            Self::NotRestarted => "has not cleaned up after every evacuation; restart nova-compute",
            Self::Silent => "does not report to Nova; start nova-compute",
            Self::ForcedDown => "is forced down; 'openstack compute service set --up' ends that",
        })
    }
}
