//! Actions on rules, labels and restores.

use quorumfence_machine::Millis;
use quorumfence_node_client::operation::Outcome;
use quorumfence_node_client::operation::label::{self, LabelOperation};
use quorumfence_node_client::operation::relocation::{self, Restore};
use quorumfence_node_client::operation::rule::{RuleOperation, RuleValues};
use quorumfence_node_client::view::dry_run::DryRunReport;
use quorumfence_node_client::{Failure, view};
use serde::Deserialize;
use utoipa::ToSchema;

use super::OptionalReason;
use super::instances::live_options;
use crate::api::web::call::{Call, invalid, parse};

/// A whole rule. Guests are given by name or by UUID.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct RuleRequest {
    /// Only where the path has none.
    name: Option<String>,
    /// apart, together, hosts or order.
    kind: String,
    guests: Vec<String>,
    /// A guest stays down rather than break the rule.
    #[serde(default)]
    hard: bool,
    /// For apart: the key of the label in which their hosts must differ.
    domain: Option<String>,
    /// For hosts: the label that their hosts need, as key=value.
    label: Option<String>,
    /// For order: the guests that they wait for.
    #[serde(default)]
    after: Vec<String>,
    /// For order: those must answer through their guest agents.
    #[serde(default)]
    wait_for_agent: bool,
    delay_ms: Option<u64>,
    /// Five minutes by default.
    timeout_ms: Option<u64>,
    /// For the audit trail.
    #[serde(default)]
    reason: String,
}

impl RuleRequest {
    fn operation(self) -> RuleOperation {
        RuleOperation::Set(RuleValues {
            kind: self.kind,
            guests: self.guests,
            is_hard: self.hard,
            domain: self.domain,
            label: self.label,
            after: self.after,
            waits_for_agent: self.wait_for_agent,
            delay: self.delay_ms.map(Millis),
            timeout: self.timeout_ms.map(Millis),
        })
    }
}

pub(crate) async fn set_rule(call: Call, given: RuleRequest) -> Result<Outcome, Failure> {
    if given.name.is_some() {
        return Err(invalid("name", "the path names the rule"));
    }
    let mut context = call.context(&given.reason);
    given.operation().run(&mut context, &call.path("rule")?).await
}

/// Unlike [`set_rule`], it replaces none.
pub(crate) async fn create_rule(mut call: Call, given: RuleRequest) -> Result<Outcome, Failure> {
    let id = parse("name", given.name.as_deref().unwrap_or_default())?;
    if quorumfence_node_client::operation::read::rules(&mut call.client, false)
        .await?
        .iter()
        .any(|view| view.rule.id == id)
    {
        return Err(invalid("name", format!("rule {id} exists already")));
    }
    let mut context = call.context(&given.reason);
    given.operation().run(&mut context, &id).await
}

pub(crate) async fn delete_rule(call: Call, OptionalReason { reason }: OptionalReason) -> Result<Outcome, Failure> {
    RuleOperation::Delete.run(&mut call.context(&reason), &call.path("rule")?).await
}

#[derive(Debug, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct SetLabels {
    /// All of the host's labels, each as key=value.
    labels: Vec<String>,
    /// For the audit trail.
    #[serde(default)]
    reason: String,
}

pub(crate) async fn set_labels(call: Call, SetLabels { labels, reason }: SetLabels) -> Result<Outcome, Failure> {
    LabelOperation::Replace(label::parse(&labels)?).run(&mut call.context(&reason), &call.path("host")?).await
}

#[derive(Debug, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct StartRestore {
    /// How a source's libvirt reaches the host's; qemu+ssh://{host}/system by default.
    uri: Option<String>,
    /// One hour by default.
    migration_timeout_ms: Option<u64>,
    #[serde(default)]
    tls: bool,
    /// Migrates although libvirt does not recognise the storage as coherent.
    #[serde(default)]
    allow_unsafe: bool,
    /// For the audit trail.
    #[serde(default)]
    reason: String,
}

pub(crate) async fn restore(call: Call, given: StartRestore) -> Result<Outcome, Failure> {
    let options = live_options(given.uri, given.migration_timeout_ms, given.tls, given.allow_unsafe);
    let restore = Restore { host: call.path("host")?, options };
    let mut context = call.context(&given.reason);
    if context.is_dry_run() {
        let events = restore.plan(&mut context.client).await?.iter().map(|row| row.line().trim_end().into()).collect();
        return Ok(Outcome::DryRun(DryRunReport { events, next: Vec::new() }));
    }
    let log_index = restore.begin(&mut context).await?;
    let message = format!("host {} gets its guests back, one after another", restore.host);
    Ok(Outcome::Committed(view::Change { log_index, message }))
}

pub(crate) async fn cancel_relocation(
    call: Call,
    OptionalReason { reason }: OptionalReason,
) -> Result<Outcome, Failure> {
    relocation::cancel(&mut call.context(&reason), &call.path("host")?).await
}
