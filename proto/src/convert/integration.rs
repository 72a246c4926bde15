//! Conversions of API tokens, notification targets and ended logins.

use std::collections::BTreeMap;

use quorumfence_machine::{
    Added, ApiToken, EndedLogins, IntegrationChange, IntegrationEvent, LoginEnd, Millis, NotifyTarget,
    RecipientProgress, WallMillis,
};

use super::{Error, fixed, missing, name, number, plain_enum, required, sorted, sorted_map};
use crate::pb;
use crate::pb::{integration_change as change, integration_event as event};

plain_enum!(TargetKind { Webhook, Slack, Mail, Teams, GoogleChat });

impl From<ApiToken> for pb::ApiToken {
    fn from(ApiToken { id, secret_hash, read_only, by, ends }: ApiToken) -> Self {
        Self { id: id.into(), secret_hash: secret_hash.into(), read_only, by: Some(by.into()), ends_ms: ends.0 }
    }
}

impl TryFrom<pb::ApiToken> for ApiToken {
    type Error = Error;

    fn try_from(pb::ApiToken { id, secret_hash, read_only, by, ends_ms }: pb::ApiToken) -> Result<Self, Error> {
        Ok(Self {
            id: name(id, "id")?,
            secret_hash: fixed(secret_hash, "secret_hash")?,
            read_only,
            by: required(by, "by")?,
            ends: WallMillis(ends_ms),
        })
    }
}

fn progress_messages(recipients: BTreeMap<String, RecipientProgress>) -> Vec<pb::RecipientProgress> {
    let messages =
        recipients.into_iter().map(|(recipient, RecipientProgress { cursor, refused, answer, is_refusing })| {
            pb::RecipientProgress { recipient, cursor, refused, answer, is_refusing }
        });
    messages.collect()
}

fn progress(messages: Vec<pb::RecipientProgress>, field: &str) -> Result<BTreeMap<String, RecipientProgress>, Error> {
    let entries =
        messages.into_iter().map(|pb::RecipientProgress { recipient, cursor, refused, answer, is_refusing }| {
            (recipient, RecipientProgress { cursor, refused, answer, is_refusing })
        });
    sorted_map(entries.collect(), field)
}

impl From<NotifyTarget> for pb::NotifyTarget {
    fn from(
        NotifyTarget { id, kind, destination, topics, sealed, cursor, recipients, heartbeat }: NotifyTarget,
    ) -> Self {
        Self {
            id: id.into(),
            kind: pb::TargetKind::from(kind).into(),
            destination,
            topics: Vec::from_iter(topics),
            sealed,
            cursor,
            recipients: progress_messages(recipients.0),
            heartbeat_ms: heartbeat.map(|interval| interval.0),
        }
    }
}

impl TryFrom<pb::NotifyTarget> for NotifyTarget {
    type Error = Error;

    fn try_from(message: pb::NotifyTarget) -> Result<Self, Error> {
        let pb::NotifyTarget { id, kind, destination, topics, sealed, cursor, recipients, heartbeat_ms } = message;
        Ok(Self {
            id: name(id, "id")?,
            kind: number::<pb::TargetKind, _>(kind, "kind")?,
            destination,
            topics: sorted(topics, "topics")?.into_iter().collect(),
            sealed,
            cursor,
            recipients: Added(progress(recipients, "recipients")?),
            heartbeat: Added(heartbeat_ms.map(Millis)),
        })
    }
}

impl From<EndedLogins> for pb::EndedLogins {
    fn from(EndedLogins { user, tickets, all_until }: EndedLogins) -> Self {
        let tickets =
            tickets.into_iter().map(|(id, expires)| pb::ended_logins::Ticket { id: id.into(), expires_ms: expires.0 });
        Self { user: Some(user.into()), tickets: tickets.collect(), all_until_ms: all_until.0 }
    }
}

impl TryFrom<pb::EndedLogins> for EndedLogins {
    type Error = Error;

    fn try_from(pb::EndedLogins { user, tickets, all_until_ms }: pb::EndedLogins) -> Result<Self, Error> {
        let mut entries = Vec::new();
        for ticket in tickets {
            entries.push((fixed(ticket.id, "tickets.id")?, WallMillis(ticket.expires_ms)));
        }
        Ok(Self {
            user: required(user, "user")?,
            tickets: sorted_map(entries, "tickets")?,
            all_until: WallMillis(all_until_ms),
        })
    }
}

impl From<IntegrationChange> for pb::IntegrationChange {
    fn from(change: IntegrationChange) -> Self {
        let kind = match change {
            IntegrationChange::TokenCreate(token) => change::Kind::TokenCreate(token.into()),
            IntegrationChange::TokenRevoke(id) => change::Kind::TokenRevoke(id.into()),
            IntegrationChange::TargetSet(target) => change::Kind::TargetSet(target.into()),
            IntegrationChange::TargetRemove(id) => change::Kind::TargetRemove(id.into()),
            IntegrationChange::Delivered { target, through } => {
                change::Kind::Delivered(change::Delivered { target: target.into(), through })
            }
            IntegrationChange::Progress { target, recipients } => change::Kind::Progress(change::Progress {
                target: target.into(),
                recipients: progress_messages(recipients),
            }),
            IntegrationChange::LoginEnd(LoginEnd { user, ticket, expires }) => change::Kind::LoginEnd(pb::LoginEnd {
                user: Some(user.into()),
                ticket: ticket.into(),
                expires_ms: expires.0,
            }),
        };
        Self { kind: Some(kind) }
    }
}

impl TryFrom<pb::IntegrationChange> for IntegrationChange {
    type Error = Error;

    fn try_from(message: pb::IntegrationChange) -> Result<Self, Error> {
        Ok(match message.kind.ok_or_else(|| missing("kind"))? {
            change::Kind::TokenCreate(token) => Self::TokenCreate(required(Some(token), "token_create")?),
            change::Kind::TokenRevoke(id) => Self::TokenRevoke(name(id, "token_revoke")?),
            change::Kind::TargetSet(target) => Self::TargetSet(required(Some(target), "target_set")?),
            change::Kind::TargetRemove(id) => Self::TargetRemove(name(id, "target_remove")?),
            change::Kind::Delivered(change::Delivered { target, through }) => {
                Self::Delivered { target: name(target, "delivered.target")?, through }
            }
            change::Kind::Progress(change::Progress { target, recipients }) => Self::Progress {
                target: name(target, "progress.target")?,
                recipients: progress(recipients, "progress.recipients")?,
            },
            change::Kind::LoginEnd(pb::LoginEnd { user, ticket, expires_ms }) => Self::LoginEnd(LoginEnd {
                user: required(user, "login_end.user")?,
                ticket: fixed(ticket, "login_end.ticket")?,
                expires: WallMillis(expires_ms),
            }),
        })
    }
}

impl From<IntegrationEvent> for pb::IntegrationEvent {
    fn from(event: IntegrationEvent) -> Self {
        let kind = match event {
            IntegrationEvent::TokenCreated { token, read_only } => {
                event::Kind::TokenCreated(event::TokenCreated { token: token.into(), read_only })
            }
            IntegrationEvent::TokenRevoked(id) => event::Kind::TokenRevoked(id.into()),
            IntegrationEvent::TargetSet { target, destination } => {
                event::Kind::TargetSet(event::TargetSet { target: target.into(), destination })
            }
            IntegrationEvent::TargetRemoved(id) => event::Kind::TargetRemoved(id.into()),
        };
        Self { kind: Some(kind) }
    }
}

impl TryFrom<pb::IntegrationEvent> for IntegrationEvent {
    type Error = Error;

    fn try_from(message: pb::IntegrationEvent) -> Result<Self, Error> {
        Ok(match message.kind.ok_or_else(|| missing("kind"))? {
            event::Kind::TokenCreated(event::TokenCreated { token, read_only }) => {
                Self::TokenCreated { token: name(token, "token_created.token")?, read_only }
            }
            event::Kind::TokenRevoked(id) => Self::TokenRevoked(name(id, "token_revoked")?),
            event::Kind::TargetSet(event::TargetSet { target, destination }) => {
                Self::TargetSet { target: name(target, "target_set.target")?, destination }
            }
            event::Kind::TargetRemoved(id) => Self::TargetRemoved(name(id, "target_removed")?),
        })
    }
}
