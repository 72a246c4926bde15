//! Actions on the cluster: arming, settings, controllers, credentials and notification targets.

use quorumfence_machine::{CertificatesEnd, Change, ControllerId, IntegrationChange, Millis, Role, Settings};
use quorumfence_node_client::client::mutation;
use quorumfence_node_client::operation::arm::{consult_doctor, first_reason};
use quorumfence_node_client::operation::{commit, read};
use quorumfence_node_client::view::join_token::{Created, token};
use quorumfence_node_client::{Failure, rpc};
use quorumfence_node_pki::identity::Peer;
use quorumfence_proto::pb;
use quorumfence_proto::pb::foresee_request::Wish;
use quorumfence_proto::pb::{leader_transfer_request, member_wish};
use serde::Deserialize;
use utoipa::ToSchema;

use super::{Because, Justified, Reason};
use crate::api::web::call::{Call, Done, invalid};

#[derive(Debug, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct Arm {
    reason: Reason,
    /// Why to arm for the first time although the doctor objects.
    despite: Option<Reason>,
}

pub(crate) async fn arm(mut call: Call, Arm { reason, despite }: Arm) -> Result<Done, Failure> {
    let is_first = read::status(&mut call.client, false).await?.never_armed;
    let objections = consult_doctor(&mut call.client, is_first).await.objections;
    let reason =
        if is_first { first_reason(&reason.0, despite.as_ref().map(|why| &*why.0), &objections)? } else { reason.0 };
    call.commit_as("arm", Change::Arm { reason }, "").await?;
    let objections: String = objections.iter().map(|what| format!("; the doctor objects: {what}")).collect();
    call.done(format!("the cluster may fence{objections}"))
}

#[derive(Debug, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct Disarm {
    reason: Reason,
    /// After this long the cluster arms itself again.
    for_ms: Option<u64>,
}

pub(crate) async fn disarm(mut call: Call, Disarm { reason: Reason(reason), for_ms }: Disarm) -> Result<Done, Failure> {
    let change = match for_ms {
        Some(lasts) => Change::DisarmFor { reason, lasts: Millis(lasts) },
        None => Change::Disarm { reason },
    };
    call.commit(change, "").await?;
    call.done("the cluster starts no new fence; a power-off that was already sent may still arrive")
}

/// Declares the settings that a request may change, and how they apply.
macro_rules! settings {
    (times { $($time:ident: $key:ident,)* } counts { $($count:ident,)* }) => {
        /// What is left out stays as it is.
        #[derive(Debug, Deserialize, ToSchema)]
        #[serde(rename_all = "camelCase", deny_unknown_fields)]
        pub(crate) struct SettingsPatch {
            $($key: Option<u64>,)*
            $($count: Option<u32>,)*
        }

        impl SettingsPatch {
            fn over(&self, base: Settings) -> Settings {
                Settings {
                    $($time: self.$key.map_or(base.$time, Millis),)*
                    $($count: self.$count.unwrap_or(base.$count),)*
                    ..base
                }
            }
        }
    };
}

settings! {
    times {
        heartbeat_interval: heartbeat_interval_ms,
        suspect_after: suspect_after_ms,
        permit_life: permit_life_ms,
        device_deadline: device_deadline_ms,
        retry_pause: retry_pause_ms,
        human_retry_pause: human_retry_pause_ms,
        late_delivery: late_delivery_ms,
        storm_window: storm_window_ms,
    }
    counts { attempts_per_level, fences_in_flight_max, storm_fences_max, starts_per_host_max, max_restart_attempts, }
}

pub(crate) async fn set_settings(mut call: Call, patch: SettingsPatch) -> Result<Done, Failure> {
    let from = read::cluster(&mut call.client).await?.settings;
    let settings = patch.over(from.clone());
    if !call.foresees(Wish::Change(Change::SettingsSet { settings: settings.clone() }.into())).await? {
        let (mutation, client) = (Some(call.mutation("settings", "")), &mut call.client);
        let request = pb::SettingsSetRequest { mutation, settings: Some(settings.into()), from: Some(from.into()) };
        let at = rpc!(client.change, settings_set, request)?.at;
        call.committed(at);
    }
    call.done("the settings are changed")
}

pub(crate) async fn upgrade(mut call: Call, Justified { reason }: Justified) -> Result<Done, Failure> {
    if !call.foresees(Wish::Upgrade(pb::Unit {})).await? {
        let (mutation, client) = (call.mutation("upgrade", &reason.0), &mut call.client);
        let at = rpc!(client.change, upgrade, mutation)?.at;
        call.committed(at.unwrap_or_default());
    }
    call.done("the newest cluster version is in force")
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

pub(crate) async fn change_member(mut call: Call, request: MemberChange) -> Result<Done, Failure> {
    let id: ControllerId = call.path("controller")?;
    let (wish, now) = match (request.step, request.replaces) {
        (MemberStep::Promote, Some(old)) => {
            (member_wish::Wish::Replace(pb::MemberReplaceRequest { mutation: None, old, new: id.0 }), "votes")
        }
        (_, Some(_)) => return Err(invalid("replaces", "it goes with the step promote")),
        (MemberStep::Add, None) => (member_wish::Wish::Add(id.0), "is a member"),
        (MemberStep::Promote, None) => (member_wish::Wish::Promote(id.0), "votes"),
        (MemberStep::Demote, None) => (member_wish::Wish::Demote(id.0), "is a learner"),
        (MemberStep::Remove, None) => (member_wish::Wish::Remove(id.0), "is out of the cluster"),
    };
    if !call.foresees(Wish::Member(pb::MemberWish { wish: Some(wish.clone()) })).await? {
        let mutation = call.mutation("member", &request.reason.0);
        let at = commit::members(&mut call.client, wish, mutation).await?;
        call.committed(at);
    }
    call.done(format!("{id} {now}"))
}

pub(crate) async fn make_leader(mut call: Call, Because { reason }: Because) -> Result<Done, Failure> {
    let id: ControllerId = call.path("controller")?;
    let wish = Some(leader_transfer_request::Wish::To(id.0));
    let request = pb::LeaderTransferRequest { mutation: Some(call.mutation("leader", &reason)), wish };
    if !call.foresees(Wish::LeaderTransfer(request.clone())).await? {
        let client = &mut call.client;
        rpc!(client.change, leader_transfer, request)?;
    }
    call.done(format!("{id} leads"))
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

pub(crate) async fn create_join_token(mut call: Call, request: NewJoinToken) -> Result<Vec<Created>, Failure> {
    call.refuse_dry_run()?;
    let NewJoinToken { role, ttl_ms, uses } = request;
    let (role, name) = match role {
        JoinRole::Controller => (Role::Controller, "controller"),
        JoinRole::Agent => (Role::Agent, "agent"),
        JoinRole::Operator => (Role::Operator, "operator"),
        JoinRole::ReadOnly => (Role::ReadOnly, "read-only"),
    };
    let (role, remembered_as) = (pb::Role::from(role).into(), Some(call.mutation("token", "").request));
    let request = pb::TokenCreateRequest { mutation: Some(mutation("")), role, life_ms: ttl_ms, uses, remembered_as };
    let client = &mut call.client;
    let token = token(rpc!(client.change, token_create, request)?)?;
    Ok(vec![Created { id: token.id.clone(), role: name, uses, ttl_ms, token: token.expose() }])
}

pub(crate) async fn revoke_join_token(mut call: Call, Because { reason }: Because) -> Result<Done, Failure> {
    call.commit(Change::JoinTokenRevoke { id: call.path("name")? }, &reason).await?;
    call.done("the join token is revoked")
}

pub(crate) async fn revoke_api_token(mut call: Call, Because { reason }: Because) -> Result<Done, Failure> {
    call.commit(Change::Integration(IntegrationChange::TokenRevoke(call.path("name")?)), &reason).await?;
    call.done("the API token is revoked")
}

pub(crate) async fn revoke_certificates(call: Call, Justified { reason }: Justified) -> Result<Done, Failure> {
    end_certificates(call, CertificatesEnd::Refused, &reason.0).await
}

pub(crate) async fn rotate_certificates(call: Call, Because { reason }: Because) -> Result<Done, Failure> {
    end_certificates(call, CertificatesEnd::Renewed, &reason).await
}

async fn end_certificates(mut call: Call, end: CertificatesEnd, reason: &str) -> Result<Done, Failure> {
    let member: Peer = call.path("member")?;
    call.commit(Change::CertificatesEnd { of: member.clone().into(), end }, reason).await?;
    call.done(format!("certificates of {member} {end}"))
}

/// What is left out is empty: a target is replaced as a whole.
#[derive(Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct NewTarget {
    protocol: Protocol,
    url: String,
    /// A webhook's signing key, or the SMTP password.
    #[serde(default)]
    secret: String,
    #[serde(default)]
    user: String,
    #[serde(default)]
    from: String,
    #[serde(default)]
    to: Vec<String>,
    /// CA certificates (PEM) to trust beside the system's.
    #[serde(default)]
    ca_pem: String,
    /// Empty for all.
    #[serde(default)]
    topics: Vec<String>,
}

#[derive(Debug, Clone, Copy, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Protocol {
    Webhook,
    Slack,
    Mail,
}

pub(crate) async fn set_target(mut call: Call, request: NewTarget) -> Result<Done, Failure> {
    call.refuse_dry_run()?;
    let NewTarget { protocol, url, secret, user, from, to, ca_pem, topics } = request;
    let kind = match protocol {
        Protocol::Webhook => pb::TargetKind::Webhook,
        Protocol::Slack => pb::TargetKind::Slack,
        Protocol::Mail => pb::TargetKind::Mail,
    };
    let target = Some(pb::ClearTarget { kind: kind.into(), url, secret, user, from, to, ca_pem });
    let request =
        pb::NotifySetRequest { mutation: Some(call.mutation("target", "")), id: call.path("name")?, target, topics };
    let client = &mut call.client;
    let at = rpc!(client.change, notify_set, request)?.at;
    call.committed(at);
    call.done("the notification target is set")
}

pub(crate) async fn remove_target(mut call: Call, Because { reason }: Because) -> Result<Done, Failure> {
    call.commit(Change::Integration(IntegrationChange::TargetRemove(call.path("name")?)), &reason).await?;
    call.done("the notification target is removed")
}

pub(crate) async fn send_test(mut call: Call, _: Because) -> Result<Done, Failure> {
    call.refuse_dry_run()?;
    let (id, client): (String, _) = (call.path("name")?, &mut call.client);
    rpc!(client.read, notify_test, pb::IntegrationRequest { mutation: None, id: id.clone() })?;
    call.done(format!("{id} accepted a test message"))
}
