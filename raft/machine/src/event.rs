//! Events: the changes that applied commands made. They form the cluster's ordered history and its audit trail.

mod plain;

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::findings::FindingEvent;
use crate::{
    Actor, Added, AuthorityStage, BootId, CertificatesEnd, ClusterTime, ControllerId, Destination, Driver, Finding,
    GuestEvent, HostEvent, HostId, InstanceId, IntegrationEvent, JoinTokenId, KeyId, KeyStage, LogIndex, Millis,
    NoticeKind, Outcome, Placement, PolicyEvent, Proof, RecoveryMethod, Refusal, Rules, SegmentId, ServiceChange,
    Settings, Stay, Token, Verdict, Version, WallMillis,
};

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

impl EventRecord {
    /// Returns the event as a sentence, with the guest's name in front of its UUID.
    pub fn message(&self) -> String {
        let text = self.event.to_string();
        if let Some(id) = self.event.unnamed_guest()
            && !self.instance_name.is_empty()
        {
            return text.replacen(&id.to_string(), &format!("{} ({id})", self.instance_name.0), 1);
        }
        text
    }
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

impl fmt::Display for Event {
    #[expect(clippy::too_many_lines, reason = "one arm per event reads best in one table")]
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::ClusterCreated { name } => write!(f, "cluster {name} created"),
            Self::ClusterUpgraded { version } => write!(f, "cluster version {version} is in force"),
            Self::SettingsChanged { .. } => write!(f, "settings changed"),
            Self::Armed { reason } => write!(f, "armed: {reason}"),
            Self::Disarmed { reason } => write!(f, "disarmed: {reason}"),
            Self::RearmPlanned { after } => write!(f, "the cluster arms itself again in {after}"),
            Self::Rearmed => write!(f, "armed: {}", crate::state::REARMED),
            Self::ReasonGiven { wish, reason } => write!(f, "asked to {wish}: {reason}"),
            Self::JoinTokenCreated { id } => write!(f, "join token {id} created"),
            Self::JoinTokenRevoked { id } => write!(f, "join token {id} revoked"),
            Self::ControllerJoined { controller } => write!(f, "{controller} joined"),
            Self::ControllerRetired { controller } => write!(f, "{controller} left for good"),
            Self::VotersChanged { voters } => {
                let names: Vec<String> = voters.iter().map(ToString::to_string).collect();
                write!(f, "voters are {}", names.join(", "))
            }
            Self::AgentJoined { host } => write!(f, "agent of {host} joined"),
            Self::PersonJoined { person } => write!(f, "{person} joined"),
            Self::CertificatesEnded { of, end } => write!(f, "certificates of {of} {end}"),
            Self::AuthorityChanged { fingerprint, stage } => write!(f, "authority {fingerprint} {stage}"),
            Self::SegmentCreated { segment } => write!(f, "segment {segment} created"),
            Self::SegmentChanged { segment, evacuation_enabled: true } => {
                write!(f, "segment {segment} changed: evacuation is on")
            }
            Self::SegmentChanged { segment, evacuation_enabled: false } => {
                write!(f, "segment {segment} changed: evacuation is off")
            }
            Self::RecoveryChanged { segment, method, rules } => {
                write!(f, "segment {segment} recovers by method {method}, with {rules}")
            }
            Self::ServiceChanged { host, news } => write!(f, "host {host} {news}"),
            Self::HostChanged { host, what } => write!(f, "host {host} {what}"),
            Self::PolicyChanged(what) => what.fmt(f),
            Self::IntegrationChanged(what) => what.fmt(f),
            Self::FindingChanged(what) => what.fmt(f),
            Self::KeyRotated { stage, key } => f.write_str(&crate::key_rotation::describe(*stage, *key)),
            Self::SegmentDeleted { segment } => write!(f, "segment {segment} deleted"),
            Self::HostReleased { host } => write!(f, "host {host} left its segment and is no longer monitored"),
            Self::HostReported { host, kind } => write!(f, "a monitor says of host {host}: {kind}"),
            Self::NotificationSettled { notification, finding, .. } => {
                write!(f, "notification {notification} is settled: {finding}")
            }
            Self::HostEnrolled { host, levels } => {
                write!(f, "host {host} enrolled with {} fencing level(s)", levels.len())
            }
            Self::MaintenanceStarted { host, reason } => write!(f, "host {host} in maintenance: {reason}"),
            Self::MaintenanceEnded { host } => write!(f, "host {host} out of maintenance"),
            Self::HostBooted { host, boot } => write!(f, "host {host} reports boot {boot}"),
            Self::HostAdmitted { host, boot } => write!(f, "host {host} admitted, boot {boot}"),
            Self::VoteCast { controller, host, verdict } => write!(f, "{controller} votes: {host} {verdict}"),
            Self::HostLost { host, votes, voters } => write!(f, "host {host} lost by {votes} of {voters} votes"),
            Self::HostRegained { host } => write!(f, "host {host} is up again; nothing was moved"),
            Self::HostRebooted { host, boot } => write!(f, "host {host} rebooted by itself, boot {boot}"),
            Self::FenceDecided { host, token } => write!(f, "fence {host} decided, token {token}"),
            Self::PermitGranted { host, token, executor, level, attempt } => {
                write!(
                    f,
                    "{executor} may fence {host}, token {token}, level {}, attempt {attempt}",
                    u16::from(*level) + 1
                )
            }
            Self::FenceAttemptFailed { host, token, level, why } => {
                write!(
                    f,
                    "level {} did not prove {host} off, token {token}: {}",
                    u16::from(*level) + 1,
                    describe_failure(why)
                )
            }
            Self::FenceNeedsHuman { host, token } => {
                write!(
                    f,
                    "no level proves {host} off, token {token}; nothing moves until one does or a person confirms"
                )
            }
            Self::HostFenced { host, token, proof } => write!(f, "host {host} fenced, token {token}: {proof}"),
            Self::StormBrakeClosed { host } => write!(f, "storm limit tripped at {host}; 'arm' resets it"),
            Self::InstanceRegistered { instance, name, host } => write!(f, "instance {name} ({instance}) on {host}"),
            Self::InstanceMoved { instance, from, to } => write!(f, "instance {instance} moved {from} to {to}"),
            Self::InstanceStray { instance, host, owner } => {
                write!(f, "instance {instance} was found on {host}; its owner is {owner}")
            }
            Self::RecoveryPlanned { instance, from, to, token } => match to {
                Destination::Host { host, .. } => {
                    write!(f, "start {instance} ordered, {from} to {host}, token {token}")
                }
                Destination::Parked(why) => write!(f, "instance {instance} of {from} parked: {why}"),
            },
            Self::InstanceChanged { instance, host, what } => write!(f, "instance {instance} on {host}: {what}"),
            Self::PlacementChanged { segment, placement: Placement { overcommit_percent, shared_storage } } => {
                write!(
                    f,
                    "segment {segment} changed: {}",
                    Placement::describe(Some(*overcommit_percent), Some(shared_storage))
                )
            }
            Self::StartRefused { instance, host, token, reason, .. } if !reason.is_empty() => {
                write!(f, "{host} refused to start {instance}, token {token}: {}", reason.0)
            }
            Self::StartRefused { instance, host, token, refusal, .. } => {
                write!(f, "{host} refused to start {instance}, token {token}: {refusal}")
            }
            Self::InstanceStarted { instance, host, token } => {
                write!(f, "instance {instance} runs on {host}, token {token}")
            }
            Self::RecoveryFinished { host, token, started, parked } => {
                write!(f, "recovery of {host} finished, token {token}: {started} started, {parked} parked")
            }
            Self::EvacuationPlanned { host, token, instances } => {
                write!(f, "Nova has {instances} instance(s) on {host}, token {token}")
            }
            Self::EvacuationBegun { instance, host, token } => {
                write!(f, "Nova is asked to evacuate {instance} from {host}, token {token}")
            }
            Self::InstanceEvacuated { instance, from, to, token } => {
                write!(f, "Nova moved {instance} from {from} to {to}, token {token}")
            }
            Self::EvacuationUnknown { host, token } => {
                write!(f, "Nova did not say what it had on {host}, token {token}; instances there may be off")
            }
            Self::InstanceStays { instance, host, token, why } => {
                write!(f, "instance {instance} stays on {host}, token {token}: {why}")
            }
        }
    }
}

/// Describes why a call to a fencing device did not prove what it was meant to.
pub(crate) fn describe_failure(why: &Outcome<()>) -> String {
    match why {
        Outcome::Observed(()) => "off was not read twice".into(),
        Outcome::Refused(refusal) => format!("refused, {refusal}"),
        Outcome::Unknown(doubt) => format!("unknown, {doubt}"),
    }
}
