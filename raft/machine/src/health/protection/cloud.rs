//! What OpenStack has answered, for the forecast of evacuations. Hosts go by the names of their compute services, in
//! lower case. An answer that is missing or too old is `None`, or is left out of its map.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::id::{HostId, InstanceId};
use crate::openstack::servers::Aggregate;

/// The cloud's answers, and what the servers ask of it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CloudObservation {
    /// The answers.
    pub answers: CloudAnswers,
    /// The servers that Nova would be asked to move from each of the cluster's hosts, also those that are stopped.
    pub evacuees: BTreeMap<HostId, BTreeMap<InstanceId, ServerNeeds>>,
    /// The compute host of each member of a server group.
    pub member_hosts: BTreeMap<InstanceId, HostId>,
    /// The protected servers about which more has to be said than Nova's list says.
    pub exceptions: BTreeMap<InstanceId, ServerException>,
    /// The names of the servers on hosts that have failed. The log learns them only when Nova lists those servers.
    pub names: BTreeMap<InstanceId, String>,
}

/// The answers of Nova, Placement and Neutron.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CloudAnswers {
    /// Nova's services.
    pub services: Option<Arc<NovaServices>>,
    /// The group of each server that has a hard policy.
    pub groups: Option<Arc<BTreeMap<InstanceId, Arc<ServerGroup>>>>,
    /// The host aggregates.
    pub aggregates: Option<Arc<Vec<Aggregate>>>,
    /// The hosts that can bind ports.
    pub port_binding: Option<Arc<PortBinding>>,
    /// For each kind of server, the hosts on which Placement has room for one.
    pub candidates: BTreeMap<Arc<ServerKind>, Arc<Candidates>>,
    /// The questions whose last attempt has failed.
    pub failures: Vec<CloudFailure>,
}

/// A question to which a service gave no usable answer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CloudFailure {
    /// `Nova`, `Placement` or `Neutron`.
    pub service: &'static str,
    /// What went wrong.
    pub why: String,
    /// Whether the service refuses the credential.
    pub is_refusal: bool,
}

/// The services of Nova.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NovaServices {
    /// Those of `nova-scheduler` and `nova-conductor` of which no process is up.
    pub missing: Vec<&'static str>,
    /// The compute services.
    pub computes: BTreeMap<HostId, ComputeService>,
}

/// One `nova-compute`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ComputeService {
    /// Whether it takes servers.
    pub status: ComputeStatus,
    /// Its availability zone.
    pub zone: String,
}

/// Whether a compute service takes servers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ComputeStatus {
    /// It does.
    Enabled,
    /// It is disabled as a spare, so the cluster may enable it.
    Spare,
    /// It is disabled for another reason.
    Disabled,
    /// It does not report, is forced down, or its cell is down.
    Down,
}

/// The hosts on which Neutron can bind a port.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PortBinding {
    /// The cloud's network has no agents, so nothing speaks against any host.
    WithoutAgents,
    /// These have an agent that is alive.
    Hosts(BTreeSet<HostId>),
}

impl PortBinding {
    /// Returns whether a host can bind ports.
    pub fn works_on(&self, host: &HostId) -> bool {
        match self {
            Self::WithoutAgents => true,
            Self::Hosts(hosts) => hosts.contains(host),
        }
    }
}

/// A server group with a hard policy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServerGroup {
    /// Its policy.
    pub policy: GroupPolicy,
    /// Its servers.
    pub members: BTreeSet<InstanceId>,
}

/// A policy that Nova's scheduler never breaks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GroupPolicy {
    /// A member may only go to a host that has one.
    Affinity,
    /// A host takes at most so many members.
    AntiAffinity { per_host: u64 },
}

/// What a server asks of Placement. Servers of one kind have the same candidates.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct ServerKind {
    /// The amount of each resource class.
    pub resources: BTreeMap<String, u64>,
    /// The required traits, and the forbidden ones after a `!`.
    pub traits: BTreeSet<String>,
}

/// The hosts that have room for a kind of server, each with its free amounts in the order of [`ServerKind::resources`].
pub type Candidates = BTreeMap<HostId, Vec<u64>>;

/// What one server needs of its target.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct ServerNeeds {
    /// Its kind.
    pub kind: Arc<ServerKind>,
    /// The availability zone in which it must stay.
    pub zone: Option<String>,
    /// Whether it has a port.
    pub has_ports: bool,
    /// Whether it moves with a disk of its host. Naming its target would then skip the scheduler's filters.
    pub takes_disk: bool,
}

/// A protected server that is not simply running.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ServerException {
    /// Its owner has paused or rescued it, or Nova is building, moving or deleting it. That needs no operator (rule 59).
    SetAside,
    /// Nova has it as running, and its host's agent does not list it. A task of Nova's may explain that.
    NotRunning { has_task: bool },
    /// Its host's agent runs it, and Nova has it as stopped.
    StoppedInNova,
}
