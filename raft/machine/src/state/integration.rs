//! API tokens, notification targets and ended logins in the state.

use std::collections::BTreeMap;

use super::State;
use super::apply::Effect;
use crate::{
    ApiToken, EndedLogins, Event, IntegrationChange, IntegrationEvent, IntegrationId, LoginEnd, NotifyTarget,
    RecipientProgress, Rejected, Reply, WallMillis,
};

/// Most API tokens, expired ones included.
const TOKENS_MAX: usize = 256;

/// Most notification targets. Each commits a cursor of its own.
const TARGETS_MAX: usize = 16;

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
            let through = state.last_event().min(*through);
            let row = state.notify_targets.get_mut(target).ok_or_else(|| unknown("notification target", target))?;
            // A deposed leader's entry may come late.
            row.cursor = row.cursor.max(through);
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

fn record_progress(
    state: &mut State,
    target: &IntegrationId,
    mut recipients: BTreeMap<String, RecipientProgress>,
) -> Result<(), Rejected> {
    let last = state.last_event();
    let row = state.notify_targets.get_mut(target).ok_or_else(|| unknown("notification target", target))?;
    for (recipient, progress) in &mut recipients {
        // A deposed leader's entry may come late.
        let known = row.recipients.get(recipient).map_or(0, |known| known.cursor);
        progress.cursor = progress.cursor.min(last).max(known).max(row.cursor);
    }
    row.cursor = recipients.values().map(|progress| progress.cursor).min().unwrap_or(row.cursor);
    *row.recipients = recipients;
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

fn set_target(state: &mut State, target: &NotifyTarget) -> Result<IntegrationEvent, Rejected> {
    let known = state.notify_targets.get(&target.id);
    if known.is_none() && state.notify_targets.len() >= TARGETS_MAX {
        return Err(Rejected::Conflict(format!("there are {TARGETS_MAX} notification targets; remove one first")));
    }
    // A dead man's switch has had no events, and gets no old ones when it becomes something else.
    let known = known.filter(|known| known.heartbeat.is_none());
    let cursor = known.map_or(state.last_event(), |known| known.cursor);
    let mut recipients = known.map(|known| known.recipients.clone()).unwrap_or_default();
    for progress in recipients.values_mut() {
        *progress = RecipientProgress { cursor: progress.cursor, ..RecipientProgress::default() };
    }
    state.notify_targets.insert(target.id.clone(), NotifyTarget { cursor, recipients, ..target.clone() });
    Ok(IntegrationEvent::TargetSet { target: target.id.clone(), destination: target.destination.clone() })
}
