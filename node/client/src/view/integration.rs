//! API tokens and notification targets as the command line shows them.

use quorumfence_machine::{ApiToken, NotifyTarget, WallMillis};
use quorumfence_proto::pb;
use serde::Serialize;
use utoipa::ToSchema;

use super::{dash, instant, required_field};
use crate::Failure;
use crate::client::from_proto;
use crate::output::Printed;
use crate::output::columns::{Column, Listed};

/// An API token, without its secret.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct ApiTokenView {
    pub name: String,
    pub role: &'static str,
    pub created_by: String,
    pub ends: String,
    pub expired: bool,
}

impl ApiTokenView {
    /// Converts a token.
    pub fn of(token: &ApiToken, now: WallMillis) -> Self {
        Self {
            name: token.id.to_string(),
            role: if token.read_only { "read-only" } else { "operator" },
            created_by: token.by.to_string(),
            ends: instant(token.ends),
            expired: token.ends <= now,
        }
    }
}

impl Printed for ApiTokenView {
    const KIND: &'static str = "ApiToken";
}

impl Listed for ApiTokenView {
    const COLUMNS: &'static [Column<Self>] = &[
        Column::new("NAME", |token| token.name.clone()),
        Column::new("ROLE", |token| token.role.into()),
        Column::new("CREATED BY", |token| token.created_by.clone()),
        Column::new("ENDS", |token| token.ends.clone() + if token.expired { " (expired)" } else { "" }),
    ];
    const NONE: &'static str = "There is no API token; 'quorumfence api-token create NAME' makes one.";
}

/// A notification target, without its secrets.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct NotifyTargetView {
    pub name: String,
    /// webhook, slack, teams, google-chat, mail or heartbeat.
    pub protocol: &'static str,
    pub destination: String,
    /// Empty for all.
    pub topics: Vec<String>,
    /// Notifications that it has not got yet.
    pub pending: u32,
    /// Why the leader's last attempt failed.
    pub failure: Option<String>,
    /// The recipients that have refused messages for good, since the target was last set.
    pub refusals: Vec<RefusalView>,
    /// The interval of a heartbeat.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub every_ms: Option<u64>,
    /// The time between reminders, if one was set; 0 for none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub repeat_ms: Option<u64>,
}

/// What one recipient has refused.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct RefusalView {
    /// Null unless the target is mail.
    pub recipient: Option<String>,
    pub messages: u32,
    /// Its last answer.
    pub answer: String,
}

impl NotifyTargetView {
    /// Converts a row of a controller's reply.
    pub fn of(row: pb::notify_list_reply::Target) -> Result<Self, Failure> {
        let target: NotifyTarget = from_proto(required_field(row.target)?)?;
        let refusals =
            target.recipients.iter().filter(|(_, progress)| progress.refused > 0).map(|(recipient, progress)| {
                RefusalView {
                    recipient: Some(recipient.clone()).filter(|address| !address.is_empty()),
                    messages: progress.refused,
                    answer: progress.answer.clone(),
                }
            });
        Ok(Self {
            protocol: target.protocol(),
            refusals: refusals.collect(),
            every_ms: target.heartbeat.map(|interval| interval.0),
            name: target.id.into(),
            destination: target.destination,
            topics: Vec::from_iter(target.topics),
            pending: row.pending,
            repeat_ms: row.repeat_ms,
            failure: row.failure,
        })
    }

    /// Returns what it gets.
    pub fn subscription(&self) -> String {
        match self.every_ms {
            Some(interval) => format!("a call every {}", crate::duration::written(interval)),
            None if self.topics.is_empty() => "all".into(),
            None => self.topics.join(","),
        }
    }

    /// Returns why deliveries fail, and what was refused.
    pub fn trouble(&self) -> Option<String> {
        let refusals = self.refusals.iter().map(|RefusalView { recipient, messages, answer }| {
            let whose = recipient.as_ref().map(|recipient| format!(" for {recipient}")).unwrap_or_default();
            format!("{messages} refused{whose}: {answer}")
        });
        Some(Vec::from_iter(self.failure.clone().into_iter().chain(refusals)).join("; "))
            .filter(|text| !text.is_empty())
    }
}

impl Printed for NotifyTargetView {
    const KIND: &'static str = "NotifyTarget";
}

impl Listed for NotifyTargetView {
    const COLUMNS: &'static [Column<Self>] = &[
        Column::new("NAME", |target| target.name.clone()),
        Column::new("PROTOCOL", |target| target.protocol.into()),
        Column::new("DESTINATION", |target| target.destination.clone()),
        Column::new("TOPICS", Self::subscription),
        Column::new("PENDING", |target| target.pending.to_string()),
        Column::new("FAILURE", |target| dash(target.trouble())),
    ];
    const NONE: &'static str = "Nobody is notified; 'quorumfence notify set --help' shows how to add a target.";
}
