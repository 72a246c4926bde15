//! Integrations: API tokens, and the targets that notifications are sent to. No decision depends on them.

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::{Actor, IntegrationId, WallMillis};

/// A bearer token for the REST API.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ApiToken {
    /// Its name.
    pub id: IntegrationId,
    /// SHA-256 of its secret.
    pub secret_hash: [u8; 32],
    /// Whether it may only read.
    pub read_only: bool,
    /// Its creator.
    pub by: Actor,
    /// When it expires. This is wall time, because a controller without a quorum must be able to tell.
    pub ends: WallMillis,
}

/// How notifications reach a target.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum TargetKind {
    /// Signed CloudEvents over HTTP.
    Webhook,
    /// An incoming webhook of Slack or a compatible service.
    Slack,
    /// Mail through an SMTP server.
    Mail,
}

/// A receiver of notifications.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct NotifyTarget {
    /// Its name.
    pub id: IntegrationId,
    /// Its protocol.
    pub kind: TargetKind,
    /// Where messages go, without any secret.
    pub destination: String,
    /// The topics that it gets; empty for all.
    pub topics: BTreeSet<String>,
    /// Its URL and secrets, sealed with the cluster key.
    pub sealed: Vec<u8>,
    /// The last event that needs no further delivery.
    pub cursor: u64,
}

/// A change of an API token or a notification target.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum IntegrationChange {
    /// Creates a token.
    TokenCreate(ApiToken),
    /// Deletes a token.
    TokenRevoke(IntegrationId),
    /// Adds a target, which gets the events from here on, or replaces one, which keeps its cursor.
    TargetSet(NotifyTarget),
    /// Deletes a target.
    TargetRemove(IntegrationId),
    /// Advances a target's cursor.
    Delivered {
        /// The target.
        target: IntegrationId,
        /// The new cursor.
        through: u64,
    },
}

/// What happened to an API token or a notification target.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum IntegrationEvent {
    TokenCreated { token: IntegrationId, read_only: bool },
    TokenRevoked(IntegrationId),
    TargetSet { target: IntegrationId, destination: String },
    TargetRemoved(IntegrationId),
}

impl TargetKind {
    /// Returns its name in commands and documents.
    pub fn name(self) -> &'static str {
        match self {
            Self::Webhook => "webhook",
            Self::Slack => "slack",
            Self::Mail => "mail",
        }
    }
}

impl fmt::Display for IntegrationChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TokenCreate(token) => write!(f, "create API token {}", token.id),
            Self::TokenRevoke(id) => write!(f, "revoke API token {id}"),
            Self::TargetSet(target) => write!(f, "set notification target {}", target.id),
            Self::TargetRemove(id) => write!(f, "remove notification target {id}"),
            Self::Delivered { target, through } => write!(f, "record that {target} has the events up to {through}"),
        }
    }
}

impl fmt::Display for IntegrationEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TokenCreated { token, read_only: true } => write!(f, "read-only API token {token} created"),
            Self::TokenCreated { token, read_only: false } => write!(f, "operator API token {token} created"),
            Self::TokenRevoked(token) => write!(f, "API token {token} revoked"),
            Self::TargetSet { target, destination } => write!(f, "notification target {target} sends to {destination}"),
            Self::TargetRemoved(target) => write!(f, "notification target {target} removed"),
        }
    }
}
