//! Integrations: API tokens, and the targets that notifications are sent to. No decision depends on them.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::added::Added;
use crate::command::Actor;
use crate::id::IntegrationId;
use crate::login::LoginEnd;
use crate::time::{Millis, WallMillis};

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
    /// A workflow of Microsoft Teams.
    Teams,
    /// An incoming webhook of Google Chat.
    GoogleChat,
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
    /// How far each recipient is, by mail address. A target of another kind has one recipient, whose name is empty.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub recipients: Added<BTreeMap<String, RecipientProgress>>,
    /// Makes a webhook a dead man's switch, which is called at this interval and gets no events.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub heartbeat: Added<Option<Millis>>,
}

/// The deliveries to one recipient of a target.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct RecipientProgress {
    /// The last event that needs no further delivery to it.
    pub cursor: u64,
    /// The messages that it has refused for good since its target was last set.
    pub refused: u32,
    /// Its answer to the last of those.
    pub answer: String,
    /// Whether it has accepted nothing since.
    pub is_refusing: bool,
}

impl NotifyTarget {
    /// Returns the name of its protocol in commands and documents.
    pub fn protocol(&self) -> &'static str {
        if self.heartbeat.is_some() { "heartbeat" } else { self.kind.name() }
    }
}

/// A change of an API token, a notification target or a login.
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
    /// Replaces the progress of a target's recipients. Its cursor follows the slowest.
    Progress {
        /// The target.
        target: IntegrationId,
        /// All of its recipients.
        recipients: BTreeMap<String, RecipientProgress>,
    },
    /// Ends a login to the console. It is refused if that has ended already.
    LoginEnd(LoginEnd),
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
            Self::Teams => "teams",
            Self::GoogleChat => "google-chat",
        }
    }
}
