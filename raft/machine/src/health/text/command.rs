//! Texts of commands. They leave out sealed values, hashes and guest definitions.

use std::fmt;

use crate::command::{AuthorityStage, AuthorityStep, CertificatesEnd, Change, Joiner, Uncertainty, Verdict, Vote};
use crate::guest::Placement;
use crate::key_rotation::KeyStep;
use crate::openstack::service::ServiceStep;
use crate::outcome::Outcome;

impl fmt::Display for Change {
    #[expect(clippy::too_many_lines, reason = "one arm per change reads best in one table")]
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::ClusterCreate { name, .. } => write!(f, "create cluster {name}"),
            Self::ClusterUpgrade { to } => write!(f, "raise the cluster version to {to}"),
            Self::ControllerRetire { controller } => write!(f, "retire {controller}"),
            Self::SettingsSet { .. } => f.write_str("change the settings"),
            Self::Arm { reason } => write!(f, "arm: {reason}"),
            Self::Disarm { reason } => write!(f, "disarm: {reason}"),
            Self::DisarmFor { reason, lasts } => write!(f, "disarm for {lasts}: {reason}"),
            Self::InstanceRequest { instance, action } => write!(f, "act on instance {instance}: {action}"),
            Self::StateCopy { host, upload } => {
                write!(f, "copy the {} of {} from {host}", upload.copy.kind.noun(), upload.copy.instance)
            }
            Self::InstanceForget { instance } => write!(f, "forget instance {instance}"),
            Self::SegmentPlacement { segment, overcommit_percent, shared_storage } => {
                write!(
                    f,
                    "change segment {segment}: {}",
                    Placement::describe(*overcommit_percent, shared_storage.as_ref())
                )
            }
            Self::Host { host, step } => write!(f, "act on host {host}: {step}"),
            Self::Policy(change) => change.fmt(f),
            Self::Placement(change) => change.fmt(f),
            Self::Finding(change) => change.fmt(f),
            Self::Integration(change) => change.fmt(f),
            Self::Rearm => f.write_str("arm again"),
            Self::ReasonGive { wish, reason } => write!(f, "note the reason to {wish}: {reason}"),
            Self::JoinTokenCreate { id, .. } => write!(f, "create join token {id}"),
            Self::JoinTokenRevoke { id } => write!(f, "revoke join token {id}"),
            Self::CertificatesEnd { of, end: CertificatesEnd::Refused } => write!(f, "revoke the certificates of {of}"),
            Self::CertificatesEnd { of, end: CertificatesEnd::Renewed } => write!(f, "renew the certificate of {of}"),
            Self::Authority(step) => step.fmt(f),
            Self::Key(step) => step.fmt(f),
            Self::Reconcile(steps) => write!(f, "take {} step(s) for guests that should run", steps.len()),
            Self::Definitions { host, .. } => write!(f, "record the leftovers and snapshot records on {host}"),
            Self::LastHeard(incidents) => write!(f, "record when {} failed host(s) were last heard", incidents.len()),
            Self::Join { id, joiner: Joiner::Controller { address }, .. } => {
                write!(f, "let the controller at {address} join with token {id}")
            }
            Self::Join { id, joiner: Joiner::Agent { host }, .. } => {
                write!(f, "let the agent of {host} join with token {id}")
            }
            Self::Join { id, joiner: Joiner::Operator { name }, .. } => {
                write!(f, "let operator {name} join with token {id}")
            }
            Self::Join { id, joiner: Joiner::Reader { name }, .. } => {
                write!(f, "let reader {name} join with token {id}")
            }
            Self::SegmentCreate { segment } => write!(f, "create segment {}", segment.id),
            Self::SegmentSwitch { segment, evacuation_enabled: true }
            | Self::SegmentSet { segment, evacuation_enabled: Some(true), .. } => {
                write!(f, "change segment {segment}, with evacuation")
            }
            Self::SegmentSwitch { segment, evacuation_enabled: false }
            | Self::SegmentSet { segment, evacuation_enabled: Some(false), .. } => {
                write!(f, "change segment {segment}, without evacuation")
            }
            Self::SegmentSet { segment, evacuation_enabled: None, .. } => write!(f, "change segment {segment}"),
            Self::SegmentRecovery { segment, .. } => write!(f, "change how segment {segment} recovers"),
            Self::HostService { host, step } => match step {
                ServiceStep::Reserve => write!(f, "reserve host {host}"),
                ServiceStep::Unreserve => write!(f, "take host {host} out of the reserve"),
                ServiceStep::Replace => write!(f, "find a reserved host for {host}"),
                ServiceStep::Migrate(server) => write!(f, "have Nova migrate {server} away from {host}"),
                ServiceStep::Drained => write!(f, "disable the compute service of the drained host {host}"),
                ServiceStep::Compared(_) => write!(f, "note which hosts could replace {host}"),
                ServiceStep::Intent { .. } => write!(f, "tell Nova of the compute service of {host}"),
                ServiceStep::Result { outcome, .. } => {
                    write!(f, "result of telling Nova of {host}: {}", outcome_text(outcome, "answered"))
                }
            },
            Self::InstanceRestart { notification, .. } => write!(f, "a step of the restart for {notification}"),
            Self::SegmentDelete { segment } => write!(f, "delete segment {segment}"),
            Self::HostPlace { host, segment, .. } => write!(f, "put host {host} into segment {segment}"),
            Self::HostRelease { host } => write!(f, "take host {host} out of its segment"),
            Self::NotificationCreate { notice } => write!(f, "report of host {}: {}", notice.host, notice.kind),
            Self::NotificationSettle { notification } => write!(f, "settle notification {notification}"),
            Self::HostEnrol { host, enrolment } => {
                let (segment, levels) = (&enrolment.segment, enrolment.levels.len());
                write!(f, "enrol host {host} in segment {segment} with {levels} fencing level(s)")
            }
            Self::DeviceCredentials { host, address, user, .. } => {
                write!(f, "log in to the fencing device {address} of host {host} as {user}")
            }
            Self::HostMaintenance { host, reason: Some(reason) } => write!(f, "maintain host {host}: {reason}"),
            Self::HostMaintenance { host, reason: None } => write!(f, "end the maintenance of host {host}"),
            Self::HostConfirmDead { host, reason, .. } => write!(f, "confirm host {host} dead: {reason}"),
            Self::AgentReport { host, report } => {
                write!(f, "report {} instance(s) on {host}, boot {}", report.instances.len(), report.boot)
            }
            Self::Votes { controller, votes } => write!(f, "votes of {controller}: {}", vote_list(votes)),
            Self::HostAdmit { host, boot } => write!(f, "admit host {host}, boot {boot}"),
            Self::FenceDecide { host, lost_at } => write!(f, "fence {host}, lost by {lost_at}"),
            Self::PermitGrant { token, executor, level, .. } => {
                write!(f, "let {executor} fence, token {token}, level {}", u16::from(*level) + 1)
            }
            Self::FenceResult { token, outcomes, .. } => {
                let outcomes: Vec<String> = outcomes.iter().map(|outcome| outcome_text(outcome, "off")).collect();
                write!(f, "result of a fence, token {token}: {}", outcomes.join("; "))
            }
            Self::FenceNewBoot { token, boot } => write!(f, "end a fence, token {token}: the host reports boot {boot}"),
            Self::RecoveryPlan { token, moves } => write!(f, "place {} instance(s), token {token}", moves.len()),
            Self::RecoveryResult { instance, token, outcome, .. } => {
                write!(f, "result of starting {instance}, token {token}: {}", outcome_text(outcome, "answered"))
            }
            Self::EvacuationPlan { token, instances: Outcome::Observed(instances), .. } => {
                write!(f, "plan the evacuation of {} instance(s), token {token}", instances.len())
            }
            Self::EvacuationPlan { token, instances, .. } => {
                write!(f, "no plan of an evacuation, token {token}: {}", outcome_text(instances, "listed"))
            }
            Self::EvacuationIntent { token, instance: None, .. } => {
                write!(f, "have Nova take the host for down, token {token}")
            }
            Self::EvacuationIntent { token, instance: Some(instance), .. } => {
                write!(f, "evacuate {instance}, token {token}")
            }
            Self::EvacuationTags { token, instance, takes_part } => {
                write!(f, "tags of {instance}, token {token}: {}", outcome_text(takes_part, "read"))
            }
            Self::EvacuationResult { token, instance, outcome, .. } => {
                write!(f, "result of evacuating {instance}, token {token}: {}", outcome_text(outcome, "ended"))
            }
        }
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Alive { .. } => "alive",
            Self::Unreachable => "unreachable",
            Self::PoweredOff => "powered off",
            Self::CannotTell(Uncertainty::CutOff) => "cannot tell (this controller is cut off)",
            Self::CannotTell(Uncertainty::AgentSilent) => "cannot tell (agent silent, host answers)",
            Self::CannotTell(Uncertainty::Waiting) => "silent (threshold not reached)",
            Self::CannotTell(Uncertainty::Stopping) => "stopped as announced",
            Self::CannotTell(Uncertainty::Booting) => "booting (was off, is on again)",
            Self::CannotTell(Uncertainty::Writing) => "cannot tell (agent silent, host writes to shared storage)",
            Self::CannotTell(Uncertainty::Frozen) => "cannot tell (host is frozen, its kernel answers)",
            Self::CannotTell(Uncertainty::Dumping) => "cannot tell (host saves a crash dump)",
            Self::CannotTell(Uncertainty::ProbeFailed) => "cannot tell (agent silent, a probe cannot be sent)",
            Self::CannotTell(Uncertainty::NeverSeen) => "cannot tell (never seen alive)",
            Self::CannotTell(Uncertainty::RunsThere) => "cannot tell (agent silent, this controller runs there)",
        })
    }
}

fn vote_list(votes: &[Vote]) -> String {
    let votes: Vec<String> = votes.iter().map(|vote| format!("{} {}", vote.host, vote.verdict)).collect();
    votes.join(", ")
}

fn outcome_text<T>(outcome: &Outcome<T>, observed: &str) -> String {
    match outcome {
        Outcome::Observed(_) => observed.into(),
        Outcome::Refused(refusal) => format!("refused, {refusal}"),
        Outcome::Unknown(doubt) => format!("unknown, {doubt}"),
    }
}

impl fmt::Display for CertificatesEnd {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Refused => "are revoked",
            Self::Renewed => "are to be renewed",
        })
    }
}

impl fmt::Display for AuthorityStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Begin { next, .. } => write!(f, "let authority {} sign", next.fingerprint),
            Self::Shown { members, .. } => write!(f, "note that {} member(s) renewed", members.len()),
            Self::Retire => f.write_str("retire the old authority"),
        }
    }
}

impl fmt::Display for AuthorityStage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Beside => "signs, and the old one is trusted beside it",
            Self::Alone => "alone is trusted",
        })
    }
}

impl fmt::Display for KeyStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Begin => f.write_str("replace the cluster key"),
            Self::Offer { key, .. } => write!(f, "distribute cluster key {key}"),
            Self::Ready { controller, key, .. } => write!(f, "note that {controller} is ready for cluster key {key}"),
            Self::Advance { key, .. } => write!(f, "go on with cluster key {key}"),
            Self::Reseal(values) => write!(f, "seal {} value(s) again", values.len()),
        }
    }
}
