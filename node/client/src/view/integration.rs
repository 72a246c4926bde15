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
    /// webhook, slack or mail.
    pub protocol: &'static str,
    pub destination: String,
    /// Empty for all.
    pub topics: Vec<String>,
    /// Notifications that it has not got yet.
    pub pending: u32,
    /// Why the leader's last attempt failed.
    pub failure: Option<String>,
}

impl NotifyTargetView {
    /// Converts a row of a controller's reply.
    pub fn of(row: pb::notify_list_reply::Target) -> Result<Self, Failure> {
        let NotifyTarget { id, kind, destination, topics, .. } = from_proto(required_field(row.target)?)?;
        let (topics, pending, failure) = (Vec::from_iter(topics), row.pending, row.failure);
        Ok(Self { name: id.into(), protocol: kind.name(), destination, topics, pending, failure })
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
        Column::new("TOPICS", |target| if target.topics.is_empty() { "all".into() } else { target.topics.join(",") }),
        Column::new("PENDING", |target| target.pending.to_string()),
        Column::new("FAILURE", |target| dash(target.failure.as_ref())),
    ];
    const NONE: &'static str = "Nobody is notified; 'quorumfence notify set --help' shows how to add a target.";
}
