//! Commands: requests to change the replicated state. Nothing else enters the log.

mod authority;
mod join;
mod probes;
mod report;
mod text;
mod vote;

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

pub use self::authority::{AuthorityStage, AuthorityStep, SealedAuthority};
pub use self::join::{CertificatesEnd, Joiner, Role};
pub use self::probes::{MoreProbes, PROBES_MAX};
pub use self::report::{AgentReport, InstanceReport};
pub(crate) use self::report::{moving_guests, postdates, predates, present_guests};
pub use self::vote::{Evidence, OffSeen, Uncertainty, Verdict, Vote};
use crate::added::Added;
use crate::definitions::DefinitionReport;
use crate::desired::ReconcileStep;
use crate::device::Level;
use crate::findings::FindingChange;
use crate::guest::{GuestAction, StateUpload};
use crate::id::{BootId, ClusterId, ControllerId, HostId, InstanceId, JoinTokenId, RequestId, SegmentId};
use crate::integration::IntegrationChange;
use crate::key_rotation::KeyStep;
use crate::lifecycle::HostStep;
use crate::location::PolicyChange;
use crate::openstack::evacuation::{Ending, NovaInstance};
use crate::openstack::notification::Notice;
use crate::openstack::restart::RestartStep;
use crate::openstack::rules::Rules;
use crate::openstack::service::ServiceStep;
use crate::outcome::{InstanceState, Outcome, Refusal};
use crate::placement::PlacementChange;
use crate::segment::{Label, RecoveryMethod, Segment};
use crate::state::Settings;
use crate::time::{ClusterTime, Millis, WallMillis};
use crate::token::{LogIndex, Token};
use crate::version::Version;

/// A request to change the replicated state, with who asked and when.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Command {
    /// Who asked.
    pub by: Actor,
    /// The proposing leader's wall clock. For display only.
    pub wall: WallMillis,
    /// The cluster's clock as the proposing leader continued it.
    pub clock: ClusterTime,
    /// Makes a request that is sent twice change the state once.
    pub request: Option<RequestId>,
    /// What to change.
    pub change: Change,
}

/// A member of the cluster, such as the one that asked for a change. Its name is taken from the peer's certificate, and
/// never from the message.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Actor {
    /// A controller that acts by itself.
    Controller(ControllerId),
    /// A host's agent.
    Agent(HostId),
    /// A person, by the name in the certificate.
    Operator(String),
    /// A person who has read-only access.
    Reader(String),
}

/// What to change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Change {
    /// Creates the cluster: the first command in every log.
    ClusterCreate {
        /// Its identity.
        cluster: ClusterId,
        /// What operators call it.
        name: String,
        /// The first controller's address, `host:port`.
        address: String,
        /// The first settings.
        settings: Settings,
        /// The cluster version with which it begins.
        #[serde(default)]
        version: Version,
    },
    /// Raises the cluster version. Idempotent; it never falls.
    ClusterUpgrade {
        /// A version that every controller supports.
        to: Version,
    },
    /// Retires a controller that left for good. Its address is free, and its id is never used again. Idempotent.
    ControllerRetire {
        /// The controller.
        controller: ControllerId,
    },
    /// Replaces the settings as a whole.
    SettingsSet {
        /// The new settings.
        settings: Settings,
    },
    /// Lets the cluster fence, and resets a storm limit that tripped.
    Arm {
        /// Why, in the operator's words.
        reason: String,
    },
    /// Stops new fences. From cluster version 4 on it also pauses those that are decided.
    Disarm {
        /// Why, in the operator's words.
        reason: String,
    },
    /// Stops new fences for a while. It is refused if the cluster is already disarmed for longer, because it would
    /// then arm the cluster earlier than anybody asked for.
    DisarmFor {
        /// Why, in the operator's words.
        reason: String,
        /// For how long, by the cluster's clock.
        lasts: Millis,
    },
    /// Lets the cluster fence again once the time of [`Self::DisarmFor`] is over. A tripped storm limit stays tripped. Idempotent.
    Rearm,
    /// Records an operator's next request and its reason in the history. Nothing else changes.
    ReasonGive { wish: String, reason: String },
    /// Creates a join token; only the hash of its secret enters the log.
    JoinTokenCreate {
        /// Its public half.
        id: JoinTokenId,
        /// SHA-256 of the secret.
        secret_hash: [u8; 32],
        /// What it admits.
        role: Role,
        /// How long it can be used, by the cluster's clock.
        life: Millis,
        /// How often it can be used.
        uses: u32,
    },
    /// Ends a join token before its time. Idempotent.
    JoinTokenRevoke {
        /// Its public half.
        id: JoinTokenId,
    },
    /// Revokes the certificates that a member has so far, or asks for their renewal.
    CertificatesEnd {
        /// The member that holds them.
        of: Actor,
        /// Whether they are revoked or renewed.
        end: CertificatesEnd,
    },
    /// Replaces the certificate authority, step by step.
    Authority(AuthorityStep),
    /// Uses a join token: allocates a controller's id, or binds a host's or a person's name to one certificate.
    Join {
        /// The token's public half.
        id: JoinTokenId,
        /// SHA-256 of the secret that the joiner showed.
        secret_hash: [u8; 32],
        /// Who joins.
        joiner: Joiner,
    },
    /// Creates a segment.
    SegmentCreate {
        /// The segment.
        segment: Segment,
    },
    /// Changes whether a segment's instances are moved after a fence. Its label stays as it is.
    SegmentSwitch { segment: SegmentId, evacuation_enabled: bool },
    /// Changes whether a segment's instances are moved after a fence, and its label.
    SegmentSet {
        /// The segment.
        segment: SegmentId,
        /// Whether they are moved; `None` leaves it as it is.
        evacuation_enabled: Option<bool>,
        /// Its label.
        label: Label,
    },
    /// Changes how a segment's instances are recovered; `None` leaves that as it is.
    SegmentRecovery { segment: SegmentId, method: Option<RecoveryMethod>, rules: Option<Rules> },
    /// Changes whether a host takes instances.
    HostService { host: HostId, step: ServiceStep },
    /// Takes the restart that a notification asked for one step further, if the entry `after` is still its last one.
    InstanceRestart { notification: LogIndex, after: LogIndex, step: RestartStep },
    /// Deletes a segment that has no host.
    SegmentDelete {
        /// The segment.
        segment: SegmentId,
    },
    /// Puts a host that is in no segment into one, without a fencing level, or changes the label of one that is there.
    HostPlace {
        /// The host.
        host: HostId,
        /// Its segment.
        segment: SegmentId,
        /// Its label.
        label: Label,
        /// Whether the host must be in the segment already. A new label then cannot bring back a host that has left.
        #[serde(default)]
        is_there: bool,
    },
    /// Takes a host out of its segment, and with it its fencing levels.
    HostRelease {
        /// The host.
        host: HostId,
    },
    /// Records a monitor's report about a host. The entry's index is the notification's name.
    NotificationCreate {
        /// The report.
        notice: Notice,
    },
    /// Records the outcome of a notification, once that is certain.
    NotificationSettle {
        /// The notification.
        notification: LogIndex,
    },
    /// Gives a host its segment, addresses and fencing levels; may be repeated to change them.
    HostEnrol {
        /// The host.
        host: HostId,
        /// Where it belongs and how to reach it.
        enrolment: Enrolment,
    },
    /// Replaces the account of one fencing device of an enrolled host.
    DeviceCredentials {
        /// The host.
        host: HostId,
        /// The device's address, as it was enrolled.
        address: String,
        /// The account.
        user: String,
        /// Its password, sealed with the cluster key.
        sealed_password: Vec<u8>,
        /// The RMCP+ cipher suite that worked with it.
        suite: Option<u8>,
    },
    /// Puts a host into maintenance or takes it out. A host in maintenance is never fenced and gets no instance.
    HostMaintenance {
        /// The host.
        host: HostId,
        /// The reason; `None` ends the maintenance.
        reason: Option<String>,
    },
    /// An operator confirms that a lost host is dead: a proof of class `Human`.
    HostConfirmDead {
        /// The host.
        host: HostId,
        /// Why the person is sure.
        reason: String,
        /// The boot that the host had reported last when the operator checked it, if known.
        #[serde(default)]
        boot: Option<BootId>,
    },
    /// Records an agent's facts and guests, when they differ from what the state holds.
    AgentReport {
        /// The host.
        host: HostId,
        /// What its agent says.
        report: AgentReport,
    },
    /// Records one controller's changed verdicts.
    Votes {
        /// The voter.
        controller: ControllerId,
        /// Its changed verdicts.
        votes: Vec<Vote>,
    },
    /// Admits a host's boot: from here on it may run instances.
    HostAdmit {
        /// The host.
        host: HostId,
        /// The boot that is admitted, and no other.
        boot: BootId,
    },
    /// Decides that a lost host is fenced. The entry's index is the token.
    FenceDecide {
        /// The host.
        host: HostId,
        /// The entry that made it lost.
        lost_at: LogIndex,
    },
    /// Permits an executor to act on a fence for a bounded time.
    PermitGrant {
        /// The fence.
        token: Token,
        /// Who may act.
        executor: ControllerId,
        /// The fencing level to use.
        level: u8,
        /// How long, on the executor's own monotonic clock, from before it asked.
        life: Millis,
    },
    /// Records what the executor saw at every device of the level, and ends its permit.
    FenceResult {
        /// The fence.
        token: Token,
        /// The permit that it acted under.
        permit: LogIndex,
        /// One per device of the level, in order.
        outcomes: Vec<Outcome<OffSeen>>,
    },
    /// The host came back under another boot, which proves that the old one is over.
    FenceNewBoot {
        /// The fence.
        token: Token,
        /// The new boot.
        boot: BootId,
    },
    /// Records where the guests of a fenced host go. This intent is committed before any order to start (rule 30).
    RecoveryPlan {
        /// The fence that the moves rest on.
        token: Token,
        /// One per instance.
        moves: Vec<Move>,
    },
    /// Records the result of one order to start.
    RecoveryResult {
        /// The instance.
        instance: InstanceId,
        /// The assignment's token.
        token: Token,
        /// What the agent saw.
        outcome: Outcome<InstanceState>,
        /// The hypervisor's reason for a refusal.
        #[serde(default, skip_serializing_if = "Added::is_unset")]
        reason: Added<String>,
    },
    /// Plans an evacuation: it records the guests that Nova has on a fenced host whose compute service is forced down.
    EvacuationPlan {
        /// The fence that it rests on.
        token: Token,
        /// Every instance, or why Nova did not list them.
        instances: Outcome<Vec<NovaInstance>>,
        /// The force-down intent whose call Nova answered, so that it cannot arrive late.
        settled: Option<LogIndex>,
    },
    /// Lets the proposer ask Nova once for a change. This intent is committed before the call (rule 30).
    EvacuationIntent {
        /// The fence that it rests on.
        token: Token,
        /// The instance that is to be evacuated; `None` to force the compute service down.
        instance: Option<InstanceId>,
        /// How long the call may be sent, on the proposer's own monotonic clock, from before it asked.
        life: Millis,
    },
    /// The result of an intent. The call is not repeated before it is committed.
    EvacuationResult {
        /// The fence that it rests on.
        token: Token,
        /// The instance.
        instance: InstanceId,
        /// The intent.
        intent: LogIndex,
        /// What Nova says.
        outcome: Outcome<Ending>,
        /// Whether no call can arrive any more under this intent: Nova answered the one call, or it was never sent.
        is_settled: bool,
    },
    /// Records what a guest's tags say, if they could not be read when the evacuation was planned.
    EvacuationTags {
        /// The fence that it rests on.
        token: Token,
        /// The instance.
        instance: InstanceId,
        /// Whether they ask to move it.
        takes_part: Outcome<bool>,
    },
    /// Asks the host of a libvirt guest to start, stop or tag it.
    InstanceRequest { instance: InstanceId, action: GuestAction },
    /// Removes a guest that no host has from the registry.
    InstanceForget { instance: InstanceId },
    /// Changes how a segment's libvirt guests are placed; `None` leaves a value as it is.
    SegmentPlacement { segment: SegmentId, overcommit_percent: Option<u32>, shared_storage: Option<BTreeSet<String>> },
    /// Changes a host's lifecycle.
    Host { host: HostId, step: HostStep },
    /// Changes a segment's policy or a location.
    Policy(PolicyChange),
    /// Changes an API token or a notification target.
    Integration(IntegrationChange),
    /// Stores a copy of a guest's TPM state or UEFI variables.
    StateCopy { host: HostId, upload: StateUpload },
    /// Changes a rule, a host's labels, a drain or a restore.
    Placement(PlacementChange),
    /// Accepts or announces findings.
    Finding(FindingChange),
    /// Takes a step in the rotation of the cluster key.
    Key(KeyStep),
    /// Takes the next steps for guests that should run and do not.
    Reconcile(Vec<(InstanceId, ReconcileStep)>),
    /// Dates the failure of hosts by the last heartbeats that a controller had before it stopped, by incident.
    LastHeard(Vec<(u64, WallMillis)>),
    /// Stores the leftovers and snapshot records that an agent has reported.
    Definitions {
        /// Its host.
        host: HostId,
        /// The boot that it runs in.
        boot: BootId,
        /// What it has found.
        report: DefinitionReport,
    },
}

/// Where a host belongs, how to probe it and how to fence it.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Enrolment {
    /// Its segment.
    pub segment: SegmentId,
    /// Address to ping; `None` leaves ping out of the evidence.
    pub ping: Option<String>,
    /// Health endpoint, `http://host:port/path` or `tcp://host:port`; `None` leaves it out of the evidence.
    pub health: Option<String>,
    /// Fencing levels, tried in order. All devices of one level must be off.
    pub levels: Vec<Level>,
    /// Further probes. An answer to any probe keeps the host from being fenced.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub more_probes: Added<MoreProbes>,
}

/// One instance's move to its new host.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Move {
    /// The instance.
    pub instance: InstanceId,
    /// Where it goes, or why it stays.
    pub to: Destination,
}

/// Where an instance goes.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Destination {
    /// To a host, in the boot that is admitted there; the agent refuses under any other.
    Host {
        /// The target.
        host: HostId,
        /// Its admitted boot.
        boot: BootId,
    },
    /// Nowhere yet; retried when a host returns.
    Parked(Parking),
}

/// Why an instance is parked.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Parking {
    /// No healthy host in the segment.
    NoHost,
    /// The healthy hosts that could run it have no room.
    NoRoom,
    /// Every start was refused, `max_restart_attempts` times.
    Refused(Refusal),
    /// The segment's evacuation is switched off.
    EvacuationDisabled,
    /// No healthy host has what the guest needs, or its state exists on its own host only.
    NoEligibleHost,
    /// Its host is only blocklisted in Ceph, and it can write elsewhere.
    MayStillWrite,
}
