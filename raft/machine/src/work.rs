//! Work: the pending external actions, computed from the state, so that a new leader loses nothing.

use serde::{Deserialize, Serialize};

use crate::device::Device;
use crate::fallback::{BlocklistGoal, BlocklistWork};
use crate::id::{BootId, ControllerId, HostId, InstanceId, SystemUuid};
use crate::openstack::evacuation::Restore;
use crate::openstack::restart::Restart;
use crate::openstack::rules::Rules;
use crate::openstack::service::DesiredService;
use crate::outcome::Power;
use crate::time::{ClusterTime, WallMillis};
use crate::token::{LogIndex, Token};

/// One thing to do. Carrying it out twice does no harm; its identity is [`Work::id`].
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Work {
    /// Power a host off at every device of a level and prove it.
    Fence(FenceWork),
    /// Start a guest on its assigned host.
    Start(StartWork),
    /// Stop a copy of a guest that the log does not give to this host.
    Stop(StopWork),
    /// Have Nova list the guests of a fenced host, and force the host down.
    Survey(SurveyWork),
    /// Read the tags of a guest that the survey could not.
    Tags(TagsWork),
    /// Have Nova move a guest away from a fenced host.
    Evacuate(EvacuateWork),
    /// Update the compute service of a host that is up.
    Service(ServiceWork),
    /// Have Nova restart a guest that crashed.
    Restart(RestartWork),
    /// Power a host on, or a fenced host off again.
    Power(PowerWork),
    /// Add, watch or remove a host's entries in Ceph's blocklist.
    Blocklist(BlocklistWork),
    /// Watch a server of a fenced host that may run elsewhere, until Nova shows what has become of it.
    Watch(EvacuateWork),
}

/// Power a host off.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct FenceWork {
    /// The fence's token.
    pub token: Token,
    /// The host.
    pub host: HostId,
    /// The level, from 0.
    pub level: u8,
    /// The attempt at this fence, from 1.
    pub attempt: u32,
    /// The earliest time at which it may be carried out.
    pub not_before: ClusterTime,
    /// The assigned voter; `None` means the leader, which also takes over from an absent voter.
    pub executor: Option<ControllerId>,
    /// The machine that the agent saw; each device is compared with it before the power-off.
    pub identity: Option<SystemUuid>,
    /// The level's devices.
    pub devices: Vec<Device>,
}

/// One attempt at a power job.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct PowerWork {
    /// The host.
    pub host: HostId,
    /// The entry that opened the job.
    pub job: LogIndex,
    /// The state to reach.
    pub power: Power,
    /// The earliest time at which it may be carried out.
    pub not_before: ClusterTime,
    /// The machine that the agent saw; each device is compared with it first.
    pub identity: Option<SystemUuid>,
    /// The level's devices.
    pub devices: Vec<Device>,
    /// Whether it is part of a drill, which tests the devices whatever their trust.
    pub is_drill: bool,
}

/// Start a guest.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct StartWork {
    /// The assignment's token; the agent refuses older ones.
    pub token: Token,
    /// The guest.
    pub instance: InstanceId,
    /// The host that is to start it.
    pub host: HostId,
    /// The boot of that host for which the order is valid.
    pub boot: BootId,
    /// The guest's definition (libvirt XML).
    pub definition: String,
}

/// Stop a stray copy.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct StopWork {
    /// The token under which the guest belongs elsewhere.
    pub token: Token,
    /// The guest.
    pub instance: InstanceId,
    /// Where the stray copy runs.
    pub host: HostId,
    /// The boot of that host for which the order is valid.
    pub boot: BootId,
}

/// Prepare the evacuation of a fenced host.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct SurveyWork {
    /// The fence.
    pub token: Token,
    /// The host.
    pub host: HostId,
    /// Whether to force it down in Nova. For a host that is running again the guests are only listed.
    pub takes_down: bool,
    /// The rules that say which guests take part.
    pub rules: Rules,
    /// The earliest time at which it may be carried out.
    pub not_before: ClusterTime,
}

/// Find out whether a guest is to be moved.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct TagsWork {
    /// The fence.
    pub token: Token,
    /// The guest.
    pub instance: InstanceId,
    /// The host that it would leave.
    pub host: HostId,
    /// The earliest time at which it may be carried out.
    pub not_before: ClusterTime,
}

/// Evacuate a guest.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct EvacuateWork {
    /// The fence.
    pub token: Token,
    /// The guest.
    pub instance: InstanceId,
    /// The host that it is to leave.
    pub host: HostId,
    /// Nova's id of its last evacuation before this fence.
    pub last_migration: u64,
    /// Its evacuations up to this number that failed did nothing on the other host.
    pub harmless_to: u64,
    /// Whether it has a disk that all hosts are said to reach. Nova would make a new one where it finds none.
    pub takes_disk: bool,
    /// Whether it was stopped. Nova starts what it moves once it has given it up as broken.
    pub was_stopped: bool,
    /// The state that it gets back on its new host.
    pub restore: Option<Restore>,
    /// Whether its segment has given up local disks.
    pub rebuilds_disks: bool,
    /// Whether it was tried or parked before, or has waited long: its host may have been powered on since.
    pub is_retry: bool,
    /// The earliest time at which it may be carried out.
    pub not_before: ClusterTime,
    /// An intent with an unknown outcome, which is read back without another call. `None` if a new intent is needed.
    pub intent: Option<LogIndex>,
}

/// Update a compute service in Nova.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ServiceWork {
    /// The host.
    pub host: HostId,
    /// The entry that asked for it.
    pub errand: LogIndex,
    /// Whether to clear its forced-down flag first.
    pub returns: bool,
    /// Its desired state.
    pub duty: DesiredService,
    /// The earliest time at which it may be carried out.
    pub not_before: ClusterTime,
}

/// Have Nova restart a guest.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RestartWork {
    /// The report of its crash.
    pub notification: LogIndex,
    /// Where it crashed.
    pub host: HostId,
    /// When it crashed, by the monitor's wall clock.
    pub crashed: WallMillis,
    /// How far it is.
    pub restart: Restart,
    /// The rules that say which guests take part.
    pub rules: Rules,
}

/// What makes two pieces of work the same.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum WorkId {
    /// One attempt at one fence.
    Fence { token: Token, attempt: u32 },
    /// One assignment.
    Start { instance: InstanceId, token: Token },
    /// One stray copy.
    Stop { instance: InstanceId, host: HostId, boot: BootId },
    /// The survey of one fenced host.
    Survey { token: Token },
    /// The tags of one guest of a fenced host.
    Tags { token: Token, instance: InstanceId },
    /// The evacuation of one guest of a fenced host.
    Evacuate { token: Token, instance: InstanceId },
    /// One compute service, whatever its desired state: a call in flight runs to completion.
    Service { host: HostId },
    /// One restart, at whatever step.
    Restart { notification: LogIndex },
    /// One power job, at whatever attempt.
    Power { host: HostId, job: LogIndex },
    /// One attempt at a host's entries in Ceph's blocklist.
    Blocklist { host: HostId, round: LogIndex, goal: BlocklistGoal },
    /// The watch over one server of a fenced host.
    Watch { token: Token, instance: InstanceId },
}

impl Work {
    /// Returns what makes this piece of work the same as another.
    pub fn id(&self) -> WorkId {
        match self {
            Self::Fence(work) => WorkId::Fence { token: work.token, attempt: work.attempt },
            Self::Start(work) => WorkId::Start { instance: work.instance, token: work.token },
            Self::Stop(work) => WorkId::Stop { instance: work.instance, host: work.host.clone(), boot: work.boot },
            Self::Service(work) => WorkId::Service { host: work.host.clone() },
            Self::Restart(work) => WorkId::Restart { notification: work.notification },
            Self::Power(work) => WorkId::Power { host: work.host.clone(), job: work.job },
            Self::Blocklist(work) => WorkId::Blocklist { host: work.host.clone(), round: work.round, goal: work.goal },
            Self::Survey(work) => WorkId::Survey { token: work.token },
            Self::Tags(work) => WorkId::Tags { token: work.token, instance: work.instance },
            Self::Watch(work) => WorkId::Watch { token: work.token, instance: work.instance },
            Self::Evacuate(work) => WorkId::Evacuate { token: work.token, instance: work.instance },
        }
    }
}

/// A copy of a guest that is to be stopped.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Stray {
    /// Where it is.
    pub host: HostId,
    /// The boot of the host that listed it.
    pub boot: BootId,
}
