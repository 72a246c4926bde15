//! Events: the changes that applied commands made. They form the cluster's ordered history and its audit trail.

use serde::{Deserialize, Serialize};

use crate::added::Added;
use crate::command::{Actor, AuthorityStage, CertificatesEnd, Destination, Verdict};
use crate::device::Driver;
use crate::findings::FindingEvent;
use crate::guest::{GuestEvent, Placement};
use crate::id::{BootId, ControllerId, HostId, InstanceId, JoinTokenId, SegmentId};
use crate::integration::IntegrationEvent;
use crate::key_rotation::{KeyId, KeyStage};
use crate::lifecycle::HostEvent;
use crate::location::PolicyEvent;
use crate::openstack::evacuation::Stay;
use crate::openstack::notification::{Finding, NoticeKind};
use crate::openstack::rules::Rules;
use crate::openstack::service::ServiceChange;
use crate::outcome::{Outcome, Refusal};
use crate::segment::RecoveryMethod;
use crate::state::{Proof, Settings};
use crate::time::{ClusterTime, Millis, WallMillis};
use crate::token::{LogIndex, Token};
use crate::version::Version;

/// One event with its place in the history.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct EventRecord {
    /// Its number, from 1, without gaps.
    pub sequence: u64,
    /// The entry that caused it.
    pub at: LogIndex,
    /// The proposer's wall clock, for display.
    pub wall: WallMillis,
    /// The cluster's clock.
    pub clock: ClusterTime,
    /// Who asked for the change.
    pub by: Actor,
    /// What changed.
    pub event: Event,
    /// The name of the libvirt guest that the event is about.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub instance_name: Added<String>,
}

/// What changed. Add a new variant at the end: the state digest, which releases compare, includes its position.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Event {
    /// The cluster exists.
    ClusterCreated { name: String },
    /// The settings were replaced. The new values are missing if an older release recorded the event.
    SettingsChanged { settings: Option<Box<Settings>> },
    /// The cluster may fence.
    Armed { reason: String },
    /// The cluster does not start new fences.
    Disarmed { reason: String },
    /// A join token was created.
    JoinTokenCreated { id: JoinTokenId },
    /// A join token was revoked.
    JoinTokenRevoked { id: JoinTokenId },
    /// A controller joined and has its id.
    ControllerJoined { controller: ControllerId },
    /// The set of voters changed.
    VotersChanged { voters: Vec<ControllerId> },
    /// A host's agent joined.
    AgentJoined { host: HostId },
    /// A segment was created.
    SegmentCreated { segment: SegmentId },
    /// A host was enrolled with these fencing drivers, level by level.
    HostEnrolled { host: HostId, levels: Vec<Vec<Driver>> },
    /// A host is in maintenance.
    MaintenanceStarted { host: HostId, reason: String },
    /// A host's maintenance ended.
    MaintenanceEnded { host: HostId },
    /// A host's agent reports a boot that is not the admitted one.
    HostBooted { host: HostId, boot: BootId },
    /// A boot of a host was admitted, so it may be given guests.
    HostAdmitted { host: HostId, boot: BootId },
    /// A controller changed its verdict on a host.
    VoteCast { controller: ControllerId, host: HostId, verdict: Verdict },
    /// A majority sees the host dead.
    HostLost { host: HostId, votes: u8, voters: u8 },
    /// The host was lost and no majority sees it dead any more; nothing had been decided.
    HostRegained { host: HostId },
    /// The host rebooted by itself: its guests no longer run.
    HostRebooted { host: HostId, boot: BootId },
    /// The cluster decided to fence the host. There is no proof yet.
    FenceDecided { host: HostId, token: Token },
    /// A controller, the executor, may use the devices of one fencing level.
    PermitGranted { host: HostId, token: Token, executor: ControllerId, level: u8, attempt: u32 },
    /// A level did not prove the host off.
    FenceAttemptFailed { host: HostId, token: Token, level: u8, why: Outcome<()> },
    /// Every level was tried; a person is needed, and the levels are tried again slowly.
    FenceNeedsHuman { host: HostId, token: Token },
    /// The host is proven to run its guests no longer.
    HostFenced { host: HostId, token: Token, proof: Proof },
    /// The storm limit tripped: too many fences in the window. `arm` resets it.
    StormBrakeClosed { host: HostId },
    /// A guest was registered.
    InstanceRegistered { instance: InstanceId, name: String, host: HostId },
    /// A guest moved between running hosts, as in a live migration.
    InstanceMoved { instance: InstanceId, from: HostId, to: HostId },
    /// A guest runs on a host that does not own it.
    InstanceStray { instance: InstanceId, host: HostId, owner: HostId },
    /// A guest's recovery was planned. The token is the assignment's.
    RecoveryPlanned { instance: InstanceId, from: HostId, to: Destination, token: Token },
    /// A start was refused.
    StartRefused {
        instance: InstanceId,
        host: HostId,
        token: Token,
        refusal: Refusal,
        /// The hypervisor's own reason.
        #[serde(default, skip_serializing_if = "Added::is_unset")]
        reason: Added<String>,
    },
    /// The guest runs again.
    InstanceStarted { instance: InstanceId, host: HostId, token: Token },
    /// Every guest that was to be recovered under this fence runs or is parked.
    RecoveryFinished { host: HostId, token: Token, started: u32, parked: u32 },
    /// A person joined.
    PersonJoined { person: Actor },
    /// A member's certificates were revoked, or must be renewed.
    CertificatesEnded { of: Actor, end: CertificatesEnd },
    /// The cluster version was raised.
    ClusterUpgraded { version: Version },
    /// A controller left for good.
    ControllerRetired { controller: ControllerId },
    /// A segment was changed.
    SegmentChanged { segment: SegmentId, evacuation_enabled: bool },
    /// A segment was deleted.
    SegmentDeleted { segment: SegmentId },
    /// A host is in no segment any more, and has no fencing level.
    HostReleased { host: HostId },
    /// A monitor reported something about a host.
    HostReported { host: HostId, kind: NoticeKind },
    /// The outcome of a monitor's report is known.
    NotificationSettled { host: HostId, notification: LogIndex, finding: Finding },
    /// Nova has listed the servers of a fenced host.
    EvacuationPlanned { host: HostId, token: Token, instances: u32 },
    /// Nova is asked to move a server.
    EvacuationBegun { instance: InstanceId, host: HostId, token: Token },
    /// Nova moved a server.
    InstanceEvacuated { instance: InstanceId, from: HostId, to: HostId, token: Token },
    /// A Nova server of a fenced host was not moved.
    InstanceStays { instance: InstanceId, host: HostId, token: Token, why: Stay },
    /// A host came back before Nova listed its servers.
    EvacuationUnknown { host: HostId, token: Token },
    /// An operator gave a reason for a request. Its outcome is another event.
    ReasonGiven { wish: String, reason: String },
    /// Another certificate authority signs, or the one before it was retired.
    AuthorityChanged { fingerprint: String, stage: AuthorityStage },
    /// A segment's recovery method or rules changed.
    RecoveryChanged { segment: SegmentId, method: RecoveryMethod, rules: Rules },
    /// A host's reserve status or its compute service in Nova changed.
    ServiceChanged { host: HostId, news: ServiceChange },
    /// A timed disarm began. The cluster arms itself again after this duration.
    RearmPlanned { after: Millis },
    /// A timed disarm ended.
    Rearmed,
    /// Something happened to a libvirt guest on a host.
    InstanceChanged { instance: InstanceId, host: HostId, what: GuestEvent },
    /// A segment's memory overcommitment or its shared storage changed.
    PlacementChanged { segment: SegmentId, placement: Placement },
    /// Something happened in a host's lifecycle.
    HostChanged { host: HostId, what: HostEvent },
    /// A segment's policy or a location was changed.
    PolicyChanged(PolicyEvent),
    /// An API token or a notification target changed.
    IntegrationChanged(IntegrationEvent),
    /// A finding was accepted or announced.
    FindingChanged(FindingEvent),
    /// A rotation of the cluster key has reached a stage, in which this key seals; `None` is the cluster's first.
    KeyRotated { stage: KeyStage, key: Option<KeyId> },
}

impl Event {
    /// Returns the host and the fencing token that the event is about, if it is about a host.
    pub fn subject(&self) -> Option<(&HostId, Option<Token>)> {
        match self {
            Self::AgentJoined { host }
            | Self::HostEnrolled { host, .. }
            | Self::ServiceChanged { host, .. }
            | Self::HostChanged { host, .. }
            | Self::HostReleased { host }
            | Self::HostReported { host, .. }
            | Self::NotificationSettled { host, .. }
            | Self::MaintenanceStarted { host, .. }
            | Self::MaintenanceEnded { host }
            | Self::HostBooted { host, .. }
            | Self::HostAdmitted { host, .. }
            | Self::VoteCast { host, .. }
            | Self::HostLost { host, .. }
            | Self::HostRegained { host }
            | Self::HostRebooted { host, .. }
            | Self::StormBrakeClosed { host }
            | Self::InstanceRegistered { host, .. }
            | Self::InstanceStray { host, .. }
            | Self::InstanceMoved { to: host, .. } => Some((host, None)),
            Self::FenceDecided { host, token }
            | Self::PermitGranted { host, token, .. }
            | Self::FenceAttemptFailed { host, token, .. }
            | Self::FenceNeedsHuman { host, token }
            | Self::HostFenced { host, token, .. }
            | Self::StartRefused { host, token, .. }
            | Self::InstanceStarted { host, token, .. }
            | Self::RecoveryPlanned { from: host, token, .. }
            | Self::RecoveryFinished { host, token, .. }
            | Self::EvacuationPlanned { host, token, .. }
            | Self::EvacuationBegun { host, token, .. }
            | Self::InstanceEvacuated { from: host, token, .. }
            | Self::InstanceStays { host, token, .. }
            | Self::EvacuationUnknown { host, token } => Some((host, Some(*token))),
            Self::ClusterCreated { .. }
            | Self::SettingsChanged { .. }
            | Self::Armed { .. }
            | Self::Disarmed { .. }
            | Self::RearmPlanned { .. }
            | Self::PlacementChanged { .. }
            | Self::InstanceChanged { .. }
            | Self::PolicyChanged(_)
            | Self::IntegrationChanged(_)
            | Self::FindingChanged(_)
            | Self::KeyRotated { .. }
            | Self::Rearmed
            | Self::JoinTokenCreated { .. }
            | Self::ReasonGiven { .. }
            | Self::JoinTokenRevoked { .. }
            | Self::PersonJoined { .. }
            | Self::CertificatesEnded { .. }
            | Self::AuthorityChanged { .. }
            | Self::ControllerJoined { .. }
            | Self::ControllerRetired { .. }
            | Self::ClusterUpgraded { .. }
            | Self::VotersChanged { .. }
            | Self::SegmentCreated { .. }
            | Self::SegmentChanged { .. }
            | Self::RecoveryChanged { .. }
            | Self::SegmentDeleted { .. } => None,
        }
    }

    /// Returns the guest or the server that the event is about.
    pub fn guest(&self) -> Option<InstanceId> {
        if let Self::InstanceRegistered { instance, .. }
        | Self::EvacuationBegun { instance, .. }
        | Self::InstanceEvacuated { instance, .. }
        | Self::InstanceStays { instance, .. }
        | Self::NotificationSettled { finding: Finding::Instance { instance, .. }, .. } = self
        {
            return Some(*instance);
        }
        self.unnamed_guest()
    }

    /// Returns the libvirt guest that the event is about, unless the event has the guest's name itself.
    pub(crate) fn unnamed_guest(&self) -> Option<InstanceId> {
        let (Self::InstanceMoved { instance, .. }
        | Self::InstanceStray { instance, .. }
        | Self::RecoveryPlanned { instance, .. }
        | Self::StartRefused { instance, .. }
        | Self::InstanceStarted { instance, .. }
        | Self::InstanceChanged { instance, .. }) = self
        else {
            return None;
        };
        Some(*instance)
    }
}
