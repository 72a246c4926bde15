//! Actions on the cluster: arming, settings, controllers, and credentials.

use quorumfence_machine::{ControllerId, Millis, Role};
use quorumfence_node_client::Failure;
use quorumfence_node_client::operation::access::{
    CreateJoinToken, RenewCertificate, Revoke, RotateClusterKey, revocable,
};
use quorumfence_node_client::operation::member::{MemberOperation, TransferLeader, UpgradeCluster};
use quorumfence_node_client::operation::settings::{SetSettings, SettingsPatch};
use quorumfence_node_client::operation::{Outcome, arm, read};
use quorumfence_node_client::view::join_token::Created;
use serde::Deserialize;
use utoipa::ToSchema;

use super::{OptionalReason, Reason, RequiredReason};
use crate::api::web::call::{Call, invalid};

#[derive(Debug, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct Arm {
    reason: Reason,
    /// Why to arm for the first time although the doctor objects.
    despite: Option<Reason>,
}

pub(crate) async fn arm(call: Call, Arm { reason, despite }: Arm) -> Result<Outcome, Failure> {
    let request = arm::Arm { despite: despite.map(|why| why.0) };
    let (mut outcome, preview) = request.run(&mut call.context(&reason.0), |_| ()).await?;
    let gaps = Vec::from_iter(preview.survival.iter().filter(|answer| !answer.covered).map(|gap| gap.sentence()));
    if !gaps.is_empty() {
        outcome = outcome.and(format!("its gaps are these. {}", gaps.join(" ").trim_end_matches('.')));
    }
    Ok(preview.objections.iter().fold(outcome, |outcome, what| outcome.and(format!("the doctor objects: {what}"))))
}

#[derive(Debug, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct Disarm {
    reason: Reason,
    /// After this long the cluster arms itself again.
    for_ms: Option<u64>,
}

pub(crate) async fn disarm(call: Call, Disarm { reason: Reason(reason), for_ms }: Disarm) -> Result<Outcome, Failure> {
    arm::Disarm { lasts: for_ms.map(Millis) }.run(&mut call.context(&reason)).await
}

pub(crate) async fn set_settings(mut call: Call, patch: SettingsPatch) -> Result<Outcome, Failure> {
    let from = read::cluster(&mut call.client).await?.settings;
    SetSettings { from, values: patch.into() }.run(&mut call.context("")).await
}

pub(crate) async fn upgrade(call: Call, RequiredReason { reason }: RequiredReason) -> Result<Outcome, Failure> {
    Ok(UpgradeCluster.run(&mut call.context(&reason.0)).await?.0)
}

pub(crate) async fn rotate_key(call: Call, RequiredReason { reason }: RequiredReason) -> Result<Outcome, Failure> {
    RotateClusterKey.run(&mut call.context(&reason.0)).await
}

/// The place that a controller is to have.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub(crate) enum MemberStep {
    /// Makes a joined controller a learner.
    Add,
    /// Makes a learner a voter.
    Promote,
    /// Makes a voter a learner.
    Demote,
    /// Takes a learner out for good.
    Remove,
}

#[derive(Debug, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct MemberChange {
    step: MemberStep,
    /// With `promote`: the voter whose vote it gets.
    replaces: Option<u64>,
    reason: Reason,
}

pub(crate) async fn change_member(call: Call, request: MemberChange) -> Result<Outcome, Failure> {
    let operation = match (request.step, request.replaces) {
        (MemberStep::Promote, Some(old)) => MemberOperation::Replace(ControllerId(old)),
        (_, Some(_)) => return Err(invalid("replaces", "it goes with the step promote")),
        (MemberStep::Add, None) => MemberOperation::Add,
        (MemberStep::Promote, None) => MemberOperation::Promote,
        (MemberStep::Demote, None) => MemberOperation::Demote,
        (MemberStep::Remove, None) => MemberOperation::Remove,
    };
    operation.run(&mut call.context(&request.reason.0), call.path("controller")?).await
}

pub(crate) async fn make_leader(call: Call, OptionalReason { reason }: OptionalReason) -> Result<Outcome, Failure> {
    Ok(TransferLeader(Some(call.path("controller")?)).run(&mut call.context(&reason)).await?.0)
}

#[derive(Debug, Clone, Copy, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum JoinRole {
    Controller,
    Agent,
    Operator,
    ReadOnly,
}

#[derive(Debug, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct NewJoinToken {
    role: JoinRole,
    ttl_ms: u64,
    uses: u32,
}

pub(crate) async fn create_join_token(call: Call, request: NewJoinToken) -> Result<Vec<Created>, Failure> {
    call.refuse_dry_run()?;
    let role = match request.role {
        JoinRole::Controller => Role::Controller,
        JoinRole::Agent => Role::Agent,
        JoinRole::Operator => Role::Operator,
        JoinRole::ReadOnly => Role::ReadOnly,
    };
    let request = CreateJoinToken { role, ttl: Millis(request.ttl_ms), uses: request.uses };
    Ok(Vec::from_iter(request.run(&mut call.context("")).await?.1))
}

pub(crate) async fn revoke_join_token(
    call: Call,
    OptionalReason { reason }: OptionalReason,
) -> Result<Outcome, Failure> {
    Revoke::JoinToken(call.path("name")?).run(&mut call.context(&reason)).await
}

pub(crate) async fn revoke_api_token(
    call: Call,
    OptionalReason { reason }: OptionalReason,
) -> Result<Outcome, Failure> {
    Revoke::ApiToken(call.path("name")?).run(&mut call.context(&reason)).await
}

pub(crate) async fn revoke_certificates(
    call: Call,
    RequiredReason { reason }: RequiredReason,
) -> Result<Outcome, Failure> {
    let member = revocable(&call.path::<String>("member")?).map_err(|why| invalid("member", why))?;
    Revoke::Certificates(member).run(&mut call.context(&reason.0)).await
}

pub(crate) async fn rotate_certificates(
    call: Call,
    OptionalReason { reason }: OptionalReason,
) -> Result<Outcome, Failure> {
    RenewCertificate(call.path("member")?).run(&mut call.context(&reason)).await
}
