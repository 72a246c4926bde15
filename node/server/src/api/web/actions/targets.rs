//! Actions on notification targets.

use quorumfence_machine::{IntegrationId, Millis};
use quorumfence_node_client::operation::Outcome;
use quorumfence_node_client::operation::access::{Revoke, SetNotifyTarget, heartbeat_interval};
use quorumfence_node_client::{Exit, Failure, rpc, view};
use quorumfence_proto::pb;
use serde::Deserialize;
use serde_json::{Map, Value};
use utoipa::ToSchema;

use super::OptionalReason;
use crate::api::web::call::{Call, decode, invalid, parse};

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
    /// For a heartbeat: the time between two calls. A minute by default.
    every_ms: Option<u64>,
    /// The time between reminders of an incident that waits for a person, or 0 for none. An hour by default.
    repeat_ms: Option<u64>,
}

#[derive(Debug, Clone, Copy, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Protocol {
    Webhook,
    Slack,
    Mail,
    Heartbeat,
    Teams,
    GoogleChat,
}

pub(crate) async fn set(call: Call, request: NewTarget) -> Result<Outcome, Failure> {
    let name = call.path("name")?;
    store(call, name, request).await
}

/// Adds the target of a form. Its protocol is in the path.
pub(crate) async fn create(call: Call, mut typed: Map<String, Value>) -> Result<Outcome, Failure> {
    let name: IntegrationId = parse("name", typed.remove("name").as_ref().and_then(Value::as_str).unwrap_or_default())?;
    if call.web.snapshot(&call.user).await.state.notify_targets().any(|target| target.id == name) {
        return Err(invalid("name", format!("notification target {name} exists; edit it, or choose another name")));
    }
    typed.insert("protocol".into(), call.path::<String>("protocol")?.into());
    let request = decode(Value::from(typed))?;
    store(call, name.into(), request).await
}

/// Replaces a target with that of a form, in which an empty URL or secret stands for the stored one.
pub(crate) async fn edit(call: Call, mut typed: Map<String, Value>) -> Result<Outcome, Failure> {
    let name: String = call.path("name")?;
    let snapshot = call.web.snapshot(&call.user).await;
    let target = snapshot.state.notify_targets().find(|target| target.id.as_str() == name);
    let target =
        target.ok_or_else(|| Failure::new(Exit::NotFound, format!("there is no notification target {name}")))?;
    let stored = snapshot.clear_target(target).unwrap_or_default();
    typed.insert("protocol".into(), target.protocol().into());
    typed.entry("url").or_insert_with(|| stored.url.clone().into());
    let mut request: NewTarget = decode(Value::from(typed))?;
    // Mail without a user needs no password.
    let needs_secret = !matches!(request.protocol, Protocol::Mail) || !request.user.is_empty();
    if needs_secret && request.secret.is_empty() && !stored.secret.is_empty() {
        if request.url != stored.url {
            return Err(invalid("secret", "a stored secret is never used with another URL; type it again"));
        }
        request.secret = stored.secret;
    }
    store(call, name, request).await
}

async fn store(call: Call, id: String, request: NewTarget) -> Result<Outcome, Failure> {
    call.refuse_dry_run()?;
    let NewTarget { protocol, url, secret, user, from, to, ca_pem, topics, every_ms, repeat_ms } = request;
    let heartbeat_ms = heartbeat_interval(matches!(protocol, Protocol::Heartbeat), every_ms.map(Millis))?;
    let kind = match protocol {
        Protocol::Webhook | Protocol::Heartbeat => pb::TargetKind::Webhook,
        Protocol::Slack => pb::TargetKind::Slack,
        Protocol::Teams => pb::TargetKind::Teams,
        Protocol::GoogleChat => pb::TargetKind::GoogleChat,
        Protocol::Mail => pb::TargetKind::Mail,
    };
    let target =
        Some(pb::ClearTarget { kind: kind.into(), url, secret, user, from, to, ca_pem, heartbeat_ms, repeat_ms });
    let request = pb::NotifySetRequest { mutation: None, id, target, topics };
    SetNotifyTarget(request).run(&mut call.context("")).await
}

pub(crate) async fn remove(call: Call, OptionalReason { reason }: OptionalReason) -> Result<Outcome, Failure> {
    Revoke::NotifyTarget(call.path("name")?).run(&mut call.context(&reason)).await
}

pub(crate) async fn send_test(mut call: Call, _: OptionalReason) -> Result<Outcome, Failure> {
    call.refuse_dry_run()?;
    let (id, client): (String, _) = (call.path("name")?, &mut call.client);
    rpc!(client.read, notify_test, pb::IntegrationRequest { mutation: None, id: id.clone() })?;
    Ok(Outcome::Committed(view::Change { log_index: 0, message: format!("{id} accepted a test message") }))
}
