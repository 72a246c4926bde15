//! Conversions of commands, and their encoding in the Raft log.

use prost::Message;
use quorumfence_machine::{
    Actor, Added, BootId, Change, ClusterId, ClusterTime, Command, ControllerId, InstanceId, LogIndex, Millis,
    RequestId, Token, WallMillis,
};

use super::cluster::{version, version_number};
use super::segment::{label, label_message};
use super::{Error, byte, decode, fixed, list, missing, name, number, optional, optional_uuid, required, uuid};
use crate::pb;
use crate::pb::change::{self, Kind};

/// Returns a command's bytes for the log. Equal commands give equal bytes.
pub fn encode_command(command: &Command) -> Vec<u8> {
    pb::Command::from(command.clone()).encode_to_vec()
}

/// Reads a command from the log.
pub fn decode_command(bytes: &[u8]) -> Result<Command, Error> {
    decode::<pb::Command>(bytes)?.try_into()
}

impl From<Command> for pb::Command {
    fn from(command: Command) -> Self {
        let Command { by, wall, clock, request, change } = command;
        Self {
            by: Some(by.into()),
            wall_ms: wall.0,
            clock_ms: clock.0,
            request: request.map(|request| request.0.into()),
            change: Some(change.into()),
        }
    }
}

impl TryFrom<pb::Command> for Command {
    type Error = Error;
    fn try_from(message: pb::Command) -> Result<Self, Error> {
        let pb::Command { by, wall_ms, clock_ms, request, change } = message;
        Ok(Self {
            by: required(by, "by")?,
            wall: WallMillis(wall_ms),
            clock: ClusterTime(clock_ms),
            request: optional_uuid(request, "request")?.map(RequestId),
            change: required(change, "change")?,
        })
    }
}

impl From<Actor> for pb::Actor {
    fn from(actor: Actor) -> Self {
        use pb::actor::Kind;
        let kind = match actor {
            Actor::Controller(id) => Kind::Controller(id.0),
            Actor::Agent(host) => Kind::Agent(host.into()),
            Actor::Operator(name) => Kind::Operator(name),
            Actor::Reader(name) => Kind::Reader(name),
        };
        Self { kind: Some(kind) }
    }
}

impl TryFrom<pb::Actor> for Actor {
    type Error = Error;
    fn try_from(message: pb::Actor) -> Result<Self, Error> {
        use pb::actor::Kind;
        Ok(match message.kind.ok_or_else(|| missing("kind"))? {
            Kind::Controller(id) => Self::Controller(ControllerId(id)),
            Kind::Agent(host) => Self::Agent(name(host, "agent")?),
            Kind::Operator(name) => Self::Operator(name),
            Kind::Reader(name) => Self::Reader(name),
        })
    }
}

impl From<Change> for pb::Change {
    #[expect(clippy::too_many_lines, reason = "one arm per change reads best in one table")]
    fn from(change: Change) -> Self {
        let kind = match change {
            Change::ClusterCreate { cluster, name, address, settings, version } => {
                Kind::ClusterCreate(change::ClusterCreate {
                    cluster: cluster.0.into(),
                    name,
                    address,
                    settings: Some(settings.into()),
                    version: version_number(version),
                })
            }
            Change::ClusterUpgrade { to } => Kind::ClusterUpgrade(change::ClusterUpgrade { to: version_number(to) }),
            Change::ControllerRetire { controller } => {
                Kind::ControllerRetire(change::ControllerRetire { controller: controller.0 })
            }
            Change::SettingsSet { settings } => {
                Kind::SettingsSet(change::SettingsSet { settings: Some(settings.into()) })
            }
            Change::Arm { reason } => Kind::Arm(change::Arm { reason }),
            Change::Disarm { reason } => Kind::Disarm(change::Disarm { reason }),
            Change::JoinTokenCreate { id, secret_hash, role, life, uses } => {
                Kind::JoinTokenCreate(change::JoinTokenCreate {
                    id: id.into(),
                    secret_hash: secret_hash.into(),
                    role: pb::Role::from(role).into(),
                    life_ms: life.0,
                    uses,
                })
            }
            Change::DisarmFor { reason, lasts } => Kind::DisarmFor(change::DisarmFor { reason, lasts_ms: lasts.0 }),
            Change::InstanceRequest { instance, action } => Kind::InstanceRequest(change::InstanceRequest {
                instance: instance.0.into(),
                action: Some(action.into()),
            }),
            Change::StateCopy { host, upload } => {
                Kind::StateCopy(pb::StateCopyChange { host: host.into(), upload: Some(upload.into()) })
            }
            Change::InstanceForget { instance } => Kind::InstanceForget(instance.0.into()),
            Change::SegmentPlacement { segment, overcommit_percent, shared_storage } => {
                Kind::SegmentPlacement(change::SegmentPlacement {
                    segment: segment.into(),
                    overcommit_percent,
                    shared_storage: shared_storage.map(Into::into),
                })
            }
            Change::Host { host, step } => Kind::Host(pb::HostChange { host: host.into(), step: Some(step.into()) }),
            Change::Placement(change) => Kind::Placement(change.into()),
            Change::Policy(change) => Kind::Policy(change.into()),
            Change::Finding(change) => Kind::Finding(change.into()),
            Change::Key(step) => Kind::Key(step.into()),
            Change::Reconcile(steps) => {
                Kind::Reconcile(pb::Reconcile { steps: steps.into_iter().map(Into::into).collect() })
            }
            Change::LastHeard(heartbeats) => Kind::LastHeard(heartbeats.into()),
            Change::Definitions { host, boot, report } => Kind::Definitions(pb::DefinitionsChange {
                host: host.into(),
                boot: boot.0.into(),
                report: Some(report.into()),
            }),
            Change::Integration(change) => Kind::Integration(change.into()),
            Change::Rearm => Kind::Rearm(pb::Unit {}),
            Change::ReasonGive { wish, reason } => Kind::ReasonGive(pb::GivenReason { wish, reason }),
            Change::JoinTokenRevoke { id } => Kind::JoinTokenRevoke(change::JoinTokenRevoke { id: id.into() }),
            Change::Authority(step) => Kind::Authority(step.into()),
            Change::CertificatesEnd { of, end } => Kind::CertificatesEnd(change::CertificatesEnded {
                of: Some(of.into()),
                end: pb::CertificatesEnd::from(end).into(),
            }),
            Change::Join { id, secret_hash, joiner } => {
                Kind::Join(change::Join { id: id.into(), secret_hash: secret_hash.into(), joiner: Some(joiner.into()) })
            }
            Change::SegmentCreate { segment } => {
                Kind::SegmentCreate(change::SegmentCreate { segment: Some(segment.into()) })
            }
            Change::SegmentSwitch { segment, evacuation_enabled } => {
                Kind::SegmentSwitch(change::SegmentSwitch { segment: segment.into(), evacuation_enabled })
            }
            Change::SegmentSet { segment, evacuation_enabled, label } => {
                let (segment, label) = (segment.into(), label_message(label));
                Kind::SegmentSet(change::SegmentSet { segment, evacuation_enabled, label })
            }
            Change::SegmentDelete { segment } => Kind::SegmentDelete(segment.into()),
            Change::SegmentRecovery { segment, method, rules } => Kind::SegmentRecovery(pb::SegmentRecovery {
                segment: segment.into(),
                method: method.map(|method| pb::RecoveryMethod::from(method).into()),
                rules: rules.map(Into::into),
            }),
            Change::InstanceRestart { notification, after, step } => Kind::InstanceRestart(change::InstanceRestart {
                notification: notification.0,
                after: after.0,
                step: Some(step.into()),
            }),
            Change::HostService { host, step } => {
                Kind::HostService(change::HostService { host: host.into(), step: Some(step.into()) })
            }
            Change::HostPlace { host, segment, label, is_there } => {
                let (host, segment, label) = (host.into(), segment.into(), label_message(label));
                Kind::HostPlace(change::HostPlace { host, segment, label, is_there })
            }
            Change::HostRelease { host } => Kind::HostRelease(host.into()),
            Change::NotificationCreate { notice } => Kind::NotificationCreate(notice.into()),
            Change::NotificationSettle { notification } => Kind::NotificationSettle(notification.0),
            Change::HostEnrol { host, enrolment } => {
                Kind::HostEnrol(change::HostEnrol { host: host.into(), enrolment: Some(enrolment.into()) })
            }
            Change::DeviceCredentials { host, address, user, sealed_password, suite } => {
                let (host, suite) = (host.into(), suite.map(Into::into));
                Kind::DeviceCredentials(change::DeviceCredentials { host, address, user, sealed_password, suite })
            }
            Change::HostMaintenance { host, reason } => {
                Kind::HostMaintenance(change::HostMaintenance { host: host.into(), reason })
            }
            Change::HostConfirmDead { host, reason, boot } => {
                let boot = boot.map(|boot| boot.0.into());
                Kind::HostConfirmDead(change::HostConfirmDead { host: host.into(), reason, boot })
            }
            Change::AgentReport { host, report } => {
                Kind::AgentReport(change::AgentReported { host: host.into(), report: Some(report.into()) })
            }
            Change::Votes { controller, votes } => Kind::Votes(change::Votes {
                controller: controller.0,
                votes: votes.into_iter().map(Into::into).collect(),
            }),
            Change::HostAdmit { host, boot } => {
                Kind::HostAdmit(change::HostAdmit { host: host.into(), boot: boot.0.into() })
            }
            Change::FenceDecide { host, lost_at } => {
                Kind::FenceDecide(change::FenceDecide { host: host.into(), lost_at: lost_at.0 })
            }
            Change::PermitGrant { token, executor, level, life } => Kind::PermitGrant(change::PermitGrant {
                token: token.0.0,
                executor: executor.0,
                level: level.into(),
                life_ms: life.0,
            }),
            Change::FenceResult { token, permit, outcomes } => Kind::FenceResult(change::FenceResult {
                token: token.0.0,
                permit: permit.0,
                outcomes: outcomes.into_iter().map(Into::into).collect(),
            }),
            Change::FenceNewBoot { token, boot } => {
                Kind::FenceNewBoot(change::FenceNewBoot { token: token.0.0, boot: boot.0.into() })
            }
            Change::RecoveryPlan { token, moves } => Kind::RecoveryPlan(change::RecoveryPlan {
                token: token.0.0,
                moves: moves.into_iter().map(Into::into).collect(),
            }),
            Change::RecoveryResult { instance, token, outcome, reason } => {
                Kind::RecoveryResult(change::RecoveryResult {
                    instance: instance.0.into(),
                    token: token.0.0,
                    outcome: Some(outcome.into()),
                    reason: reason.0,
                })
            }
            Change::EvacuationPlan { token, instances, settled } => Kind::EvacuationPlan(change::EvacuationPlan {
                token: token.0.0,
                instances: Some(instances.into()),
                settled: settled.map(|intent| intent.0),
            }),
            Change::EvacuationIntent { token, instance, life } => Kind::EvacuationIntent(change::EvacuationIntent {
                token: token.0.0,
                instance: instance.map(|instance| instance.0.into()),
                life_ms: life.0,
            }),
            Change::EvacuationTags { token, instance, takes_part } => Kind::EvacuationTags(change::EvacuationTags {
                token: token.0.0,
                instance: instance.0.into(),
                takes_part: Some(takes_part.into()),
            }),
            Change::EvacuationResult { token, instance, intent, outcome, is_settled } => {
                Kind::EvacuationResult(change::EvacuationResult {
                    token: token.0.0,
                    instance: instance.0.into(),
                    intent: intent.0,
                    outcome: Some(outcome.into()),
                    is_settled,
                })
            }
        };
        Self { kind: Some(kind) }
    }
}

impl TryFrom<pb::Change> for Change {
    type Error = Error;
    #[expect(clippy::too_many_lines, reason = "one arm per change reads best in one table")]
    fn try_from(message: pb::Change) -> Result<Self, Error> {
        Ok(match message.kind.ok_or_else(|| missing("kind"))? {
            Kind::ClusterCreate(change) => cluster_create(change).map_err(|error| error.within("cluster_create"))?,
            Kind::ClusterUpgrade(change::ClusterUpgrade { to }) => Self::ClusterUpgrade { to: version(to) },
            Kind::ControllerRetire(change::ControllerRetire { controller }) => {
                Self::ControllerRetire { controller: ControllerId(controller) }
            }
            Kind::SettingsSet(change) => {
                Self::SettingsSet { settings: required(change.settings, "settings_set.settings")? }
            }
            Kind::Arm(change::Arm { reason }) => Self::Arm { reason },
            Kind::Disarm(change::Disarm { reason }) => Self::Disarm { reason },
            Kind::JoinTokenCreate(change) => {
                join_token_create(change).map_err(|error| error.within("join_token_create"))?
            }
            Kind::Authority(step) => Self::Authority(required(Some(step), "authority")?),
            Kind::CertificatesEnd(change) => {
                certificates_end(change).map_err(|error| error.within("certificates_end"))?
            }
            Kind::DisarmFor(change::DisarmFor { reason, lasts_ms }) => {
                Self::DisarmFor { reason, lasts: Millis(lasts_ms) }
            }
            Kind::InstanceRequest(change::InstanceRequest { instance, action }) => Self::InstanceRequest {
                instance: InstanceId(uuid(instance, "instance_request.instance")?),
                action: required(action, "instance_request.action")?,
            },
            Kind::StateCopy(change) => Self::StateCopy {
                host: name(change.host, "state_copy.host")?,
                upload: required(change.upload, "state_copy.upload")?,
            },
            Kind::InstanceForget(instance) => {
                Self::InstanceForget { instance: InstanceId(uuid(instance, "instance_forget")?) }
            }
            Kind::SegmentPlacement(change) => Self::SegmentPlacement {
                segment: name(change.segment, "segment_placement.segment")?,
                overcommit_percent: change.overcommit_percent,
                shared_storage: optional(change.shared_storage, "segment_placement.shared_storage")?,
            },
            Kind::Host(pb::HostChange { host, step }) => {
                Self::Host { host: name(host, "host.host")?, step: required(step, "host.step")? }
            }
            Kind::Placement(change) => Self::Placement(required(Some(change), "placement")?),
            Kind::Policy(change) => Self::Policy(required(Some(change), "policy")?),
            Kind::Finding(change) => Self::Finding(required(Some(change), "finding")?),
            Kind::Key(step) => Self::Key(required(Some(step), "key")?),
            Kind::Reconcile(reconcile) => Self::Reconcile(list(reconcile.steps, "reconcile.steps")?),
            Kind::LastHeard(heard) => Self::LastHeard(heard.into()),
            Kind::Definitions(change) => required(Some(change), "definitions")?,
            Kind::Integration(change) => Self::Integration(required(Some(change), "integration")?),
            Kind::Rearm(pb::Unit {}) => Self::Rearm,
            Kind::ReasonGive(pb::GivenReason { wish, reason }) => Self::ReasonGive { wish, reason },
            Kind::JoinTokenRevoke(change::JoinTokenRevoke { id }) => {
                Self::JoinTokenRevoke { id: name(id, "join_token_revoke.id")? }
            }
            Kind::Join(change) => join(change).map_err(|error| error.within("join"))?,
            Kind::SegmentCreate(change) => {
                Self::SegmentCreate { segment: required(change.segment, "segment_create.segment")? }
            }
            Kind::SegmentSwitch(change::SegmentSwitch { segment, evacuation_enabled }) => {
                Self::SegmentSwitch { segment: name(segment, "segment_switch.segment")?, evacuation_enabled }
            }
            Kind::SegmentSet(change::SegmentSet { segment, evacuation_enabled, label: written }) => {
                let segment = name(segment, "segment_set.segment")?;
                Self::SegmentSet { segment, evacuation_enabled, label: label(written)? }
            }
            Kind::SegmentDelete(segment) => Self::SegmentDelete { segment: name(segment, "segment_delete")? },
            Kind::HostPlace(change::HostPlace { host, segment, label: written, is_there }) => Self::HostPlace {
                host: name(host, "host_place.host")?,
                segment: name(segment, "host_place.segment")?,
                label: label(written)?,
                is_there,
            },
            Kind::SegmentRecovery(recovery) => required(Some(recovery), "segment_recovery")?,
            Kind::HostService(change::HostService { host, step }) => {
                Self::HostService { host: name(host, "host_service.host")?, step: required(step, "host_service.step")? }
            }
            Kind::InstanceRestart(change::InstanceRestart { notification, after, step }) => Self::InstanceRestart {
                notification: LogIndex(notification),
                after: LogIndex(after),
                step: required(step, "instance_restart.step")?,
            },
            Kind::HostRelease(host) => Self::HostRelease { host: name(host, "host_release")? },
            Kind::NotificationCreate(notice) => {
                Self::NotificationCreate { notice: required(Some(notice), "notification_create")? }
            }
            Kind::NotificationSettle(notification) => Self::NotificationSettle { notification: LogIndex(notification) },
            Kind::HostEnrol(change::HostEnrol { host, enrolment }) => Self::HostEnrol {
                host: name(host, "host_enrol.host")?,
                enrolment: required(enrolment, "host_enrol.enrolment")?,
            },
            Kind::DeviceCredentials(change) => {
                device_credentials(change).map_err(|error| error.within("device_credentials"))?
            }
            Kind::HostMaintenance(change::HostMaintenance { host, reason }) => {
                Self::HostMaintenance { host: name(host, "host_maintenance.host")?, reason }
            }
            Kind::HostConfirmDead(change::HostConfirmDead { host, reason, boot }) => {
                let boot = optional_uuid(boot, "host_confirm_dead.boot")?.map(BootId);
                Self::HostConfirmDead { host: name(host, "host_confirm_dead.host")?, reason, boot }
            }
            Kind::AgentReport(change::AgentReported { host, report }) => Self::AgentReport {
                host: name(host, "agent_report.host")?,
                report: required(report, "agent_report.report")?,
            },
            Kind::Votes(change::Votes { controller, votes }) => {
                Self::Votes { controller: ControllerId(controller), votes: list(votes, "votes.votes")? }
            }
            Kind::HostAdmit(change::HostAdmit { host, boot }) => {
                Self::HostAdmit { host: name(host, "host_admit.host")?, boot: BootId(uuid(boot, "host_admit.boot")?) }
            }
            Kind::FenceDecide(change::FenceDecide { host, lost_at }) => {
                Self::FenceDecide { host: name(host, "fence_decide.host")?, lost_at: LogIndex(lost_at) }
            }
            Kind::PermitGrant(change) => permit_grant(change).map_err(|error| error.within("permit_grant"))?,
            Kind::FenceResult(change::FenceResult { token, permit, outcomes }) => Self::FenceResult {
                token: Token(LogIndex(token)),
                permit: LogIndex(permit),
                outcomes: list(outcomes, "fence_result.outcomes")?,
            },
            Kind::FenceNewBoot(change::FenceNewBoot { token, boot }) => {
                Self::FenceNewBoot { token: Token(LogIndex(token)), boot: BootId(uuid(boot, "fence_new_boot.boot")?) }
            }
            Kind::RecoveryPlan(change::RecoveryPlan { token, moves }) => {
                Self::RecoveryPlan { token: Token(LogIndex(token)), moves: list(moves, "recovery_plan.moves")? }
            }
            Kind::RecoveryResult(change::RecoveryResult { instance, token, outcome, reason }) => Self::RecoveryResult {
                instance: InstanceId(uuid(instance, "recovery_result.instance")?),
                token: Token(LogIndex(token)),
                outcome: required(outcome, "recovery_result.outcome")?,
                reason: Added(reason),
            },
            Kind::EvacuationPlan(change::EvacuationPlan { token, instances, settled }) => Self::EvacuationPlan {
                token: Token(LogIndex(token)),
                instances: required(instances, "evacuation_plan.instances")?,
                settled: settled.map(LogIndex),
            },
            Kind::EvacuationIntent(change::EvacuationIntent { token, instance, life_ms }) => Self::EvacuationIntent {
                token: Token(LogIndex(token)),
                instance: optional_uuid(instance, "evacuation_intent.instance")?.map(InstanceId),
                life: Millis(life_ms),
            },
            Kind::EvacuationTags(change::EvacuationTags { token, instance, takes_part }) => Self::EvacuationTags {
                token: Token(LogIndex(token)),
                instance: InstanceId(uuid(instance, "evacuation_tags.instance")?),
                takes_part: required(takes_part, "evacuation_tags.takes_part")?,
            },
            Kind::EvacuationResult(change::EvacuationResult { token, instance, intent, outcome, is_settled }) => {
                Self::EvacuationResult {
                    token: Token(LogIndex(token)),
                    instance: InstanceId(uuid(instance, "evacuation_result.instance")?),
                    intent: LogIndex(intent),
                    outcome: required(outcome, "evacuation_result.outcome")?,
                    is_settled,
                }
            }
        })
    }
}

fn cluster_create(message: change::ClusterCreate) -> Result<Change, Error> {
    let change::ClusterCreate { cluster, name, address, settings, version: number } = message;
    Ok(Change::ClusterCreate {
        cluster: ClusterId(uuid(cluster, "cluster")?),
        name,
        address,
        settings: required(settings, "settings")?,
        version: version(number),
    })
}

fn certificates_end(message: change::CertificatesEnded) -> Result<Change, Error> {
    let change::CertificatesEnded { of, end } = message;
    Ok(Change::CertificatesEnd { of: required(of, "of")?, end: number::<pb::CertificatesEnd, _>(end, "end")? })
}

fn permit_grant(message: change::PermitGrant) -> Result<Change, Error> {
    let change::PermitGrant { token, executor, level, life_ms } = message;
    Ok(Change::PermitGrant {
        token: Token(LogIndex(token)),
        executor: ControllerId(executor),
        level: byte(level, "level")?,
        life: Millis(life_ms),
    })
}

fn device_credentials(change: change::DeviceCredentials) -> Result<Change, Error> {
    let change::DeviceCredentials { host, address, user, sealed_password, suite } = change;
    let suite = suite.map(|suite| byte(suite, "suite")).transpose()?;
    Ok(Change::DeviceCredentials { host: name(host, "host")?, address, user, sealed_password, suite })
}

fn join_token_create(message: change::JoinTokenCreate) -> Result<Change, Error> {
    let change::JoinTokenCreate { id, secret_hash, role, life_ms, uses } = message;
    Ok(Change::JoinTokenCreate {
        id: name(id, "id")?,
        secret_hash: fixed(secret_hash, "secret_hash")?,
        role: number::<pb::Role, _>(role, "role")?,
        life: Millis(life_ms),
        uses,
    })
}

fn join(message: change::Join) -> Result<Change, Error> {
    let change::Join { id, secret_hash, joiner } = message;
    Ok(Change::Join {
        id: name(id, "id")?,
        secret_hash: fixed(secret_hash, "secret_hash")?,
        joiner: required(joiner, "joiner")?,
    })
}
