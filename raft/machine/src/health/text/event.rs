//! Texts of events.

use std::fmt;

use crate::command::Destination;
use crate::event::{Event, EventRecord};
use crate::guest::Placement;
use crate::key_rotation::{KeyId, KeyStage};
use crate::outcome::Outcome;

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
            Self::KeyRotated { stage, key } => f.write_str(&describe_key_stage(*stage, *key)),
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
pub(super) fn describe_failure(why: &Outcome<()>) -> String {
    match why {
        Outcome::Observed(()) => "off was not read twice".into(),
        Outcome::Refused(refusal) => format!("refused, {refusal}"),
        Outcome::Unknown(doubt) => format!("unknown, {doubt}"),
    }
}

/// Describes that a rotation has reached a stage, in which `key` seals.
fn describe_key_stage(stage: KeyStage, key: Option<KeyId>) -> String {
    match (stage, key) {
        (KeyStage::Resealing, Some(key)) => {
            format!("cluster key {key} is in use, and stored secrets are encrypted again")
        }
        (KeyStage::Finished, Some(key)) => {
            format!("cluster key {key} encrypts all secrets; save a controller's directory again, and take a backup")
        }
        (KeyStage::Distributing, _) | (_, None) => "the cluster key is being replaced".into(),
    }
}
