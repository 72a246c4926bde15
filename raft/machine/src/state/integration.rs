//! API tokens, notification targets and ended logins in the state.
//!
//! A target's *cursor* is the number of the last event that needs no further delivery. It is replicated so that a new
//! leader continues where the old one stopped. A cursor never moves back, and never passes the newest event.

use std::collections::BTreeMap;

use super::State;
use super::apply::Effect;
use crate::added::Added;
use crate::event::Event;
use crate::id::IntegrationId;
use crate::integration::{ApiToken, IntegrationChange, IntegrationEvent, NotifyTarget, RecipientProgress};
use crate::login::{EndedLogins, LoginEnd};
use crate::reply::{Rejected, Reply};
use crate::time::WallMillis;

/// At most this many API tokens exist, expired ones included.
const TOKENS_MAX: usize = 256;

/// At most this many notification targets exist. Each commits a cursor of its own.
pub const TARGETS_MAX: usize = 16;

impl State {
    /// Returns the API tokens, by name.
    pub fn api_tokens(&self) -> impl Iterator<Item = &ApiToken> {
        self.api_tokens.values()
    }

    /// Returns the notification targets, by name.
    pub fn notify_targets(&self) -> impl Iterator<Item = &NotifyTarget> {
        self.notify_targets.values()
    }

    /// Returns whether a login has ended before its time.
    pub fn has_login_ended(&self, end: &LoginEnd) -> bool {
        self.ended_logins.get(&end.user).is_some_and(|record| record.covers(end))
    }

    /// Returns the number of the newest event.
    pub fn last_event(&self) -> u64 {
        self.events.last_key().unwrap_or(0)
    }
}

pub(super) fn change(state: &mut State, change: &IntegrationChange, now: WallMillis) -> Effect {
    let event = match change {
        IntegrationChange::TokenCreate(token) => create_token(state, token)?,
        IntegrationChange::TokenRevoke(id) => {
            state.api_tokens.remove(id).ok_or_else(|| unknown("API token", id))?;
            IntegrationEvent::TokenRevoked(id.clone())
        }
        IntegrationChange::TargetSet(target) => set_target(state, target)?,
        IntegrationChange::TargetRemove(id) => {
            state.notify_targets.remove(id).ok_or_else(|| unknown("notification target", id))?;
            IntegrationEvent::TargetRemoved(id.clone())
        }
        IntegrationChange::Delivered { target, through } => {
            advance_cursor(state, target, *through)?;
            return Ok((Reply::Done, Vec::new()));
        }
        IntegrationChange::Progress { target, recipients } => {
            record_progress(state, target, recipients.clone())?;
            return Ok((Reply::Done, Vec::new()));
        }
        IntegrationChange::LoginEnd(end) => {
            end_login(state, end, now)?;
            return Ok((Reply::Done, Vec::new()));
        }
    };
    Ok((Reply::Done, vec![Event::IntegrationChanged(event)]))
}

/// Records the end of a login, and deletes the records of users whose ended logins have all expired.
fn end_login(state: &mut State, end: &LoginEnd, now: WallMillis) -> Result<(), Rejected> {
    let mut record = state.ended_logins.get(&end.user).cloned().unwrap_or_else(|| EndedLogins::new(end.user.clone()));
    if !record.add(end, now) {
        return Err(Rejected::Conflict("that login has ended already".into()));
    }
    let obsolete = state.ended_logins.values().filter(|other| other.is_obsolete(now));
    for user in Vec::from_iter(obsolete.map(|other| other.user.clone())) {
        state.ended_logins.remove(&user);
    }
    state.ended_logins.insert(end.user.clone(), record);
    Ok(())
}

fn advance_cursor(state: &mut State, id: &IntegrationId, through: u64) -> Result<(), Rejected> {
    let through = state.last_event().min(through);
    let target = state.notify_targets.get_mut(id).ok_or_else(|| unknown("notification target", id))?;
    // A deposed leader's entry may come late, with an older cursor.
    target.cursor = target.cursor.max(through);
    Ok(())
}

/// Replaces the progress of all of a target's recipients. The target's own cursor follows the slowest of them.
fn record_progress(
    state: &mut State,
    id: &IntegrationId,
    mut recipients: BTreeMap<String, RecipientProgress>,
) -> Result<(), Rejected> {
    let last_event = state.last_event();
    let target = state.notify_targets.get_mut(id).ok_or_else(|| unknown("notification target", id))?;
    for (recipient, progress) in &mut recipients {
        progress.cursor = progress.cursor.min(last_event);
        // A deposed leader's entry may come late, with older cursors.
        progress.cursor = progress.cursor.max(target.cursor);
        if let Some(stored) = target.recipients.get(recipient) {
            progress.cursor = progress.cursor.max(stored.cursor);
        }
    }
    if let Some(slowest) = recipients.values().map(|progress| progress.cursor).min() {
        target.cursor = slowest;
    }
    *target.recipients = recipients;
    Ok(())
}

fn unknown(what: &str, id: &IntegrationId) -> Rejected {
    Rejected::Conflict(format!("there is no {what} {id}"))
}

fn create_token(state: &mut State, token: &ApiToken) -> Result<IntegrationEvent, Rejected> {
    if state.api_tokens.contains(&token.id) {
        return Err(Rejected::Conflict(format!("API token {} exists; revoke it, or choose another name", token.id)));
    }
    if state.api_tokens.len() >= TOKENS_MAX {
        return Err(Rejected::Conflict(format!("there are {TOKENS_MAX} API tokens; revoke one first")));
    }
    state.api_tokens.insert(token.id.clone(), token.clone());
    Ok(IntegrationEvent::TokenCreated { token: token.id.clone(), read_only: token.read_only })
}

/// Adds a target, which gets only future events, or replaces one, which keeps its cursors and forgets its refusals.
fn set_target(state: &mut State, target: &NotifyTarget) -> Result<IntegrationEvent, Rejected> {
    let known = state.notify_targets.get(&target.id);
    if known.is_none() && state.notify_targets.len() >= TARGETS_MAX {
        return Err(Rejected::Conflict(format!("there are {TARGETS_MAX} notification targets; remove one first")));
    }
    let mut updated = NotifyTarget { cursor: state.last_event(), recipients: Added::default(), ..target.clone() };
    // A heartbeat target (a dead man's switch) gets no events. Its replacement starts like a new target, or it would be
    // sent all the old ones.
    if let Some(known) = known
        && known.heartbeat.is_none()
    {
        updated.cursor = known.cursor;
        for (recipient, progress) in known.recipients.iter() {
            let progress = RecipientProgress { cursor: progress.cursor, ..RecipientProgress::default() };
            updated.recipients.insert(recipient.clone(), progress);
        }
    }
    state.notify_targets.insert(target.id.clone(), updated);
    Ok(IntegrationEvent::TargetSet { target: target.id.clone(), destination: target.destination.clone() })
}
