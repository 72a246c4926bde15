//! Accepted and announced findings in the state.

use std::collections::{BTreeMap, BTreeSet};

use super::State;
use super::apply::Effect;
use crate::protection::{Acceptance, FindingChange, FindingEvent, FindingRecord};
use crate::{ClusterTime, Command, Event, Millis, Rejected, Reply, WallMillis};

/// Most acceptances of one code.
const ACCEPTED_MAX: usize = 1000;

/// A report of a lost quorum is compared with this many events.
const RECENT_EVENTS: u64 = 1000;

/// The reports of one loss come within this time, and the next loss lasts at least as long before it is reported.
const SAME_LOSS: Millis = Millis(10_000);

impl State {
    /// Returns the records of the codes that have an acceptance or an announcement.
    pub fn finding_records(&self) -> impl Iterator<Item = &FindingRecord> {
        self.findings.values()
    }

    /// Returns the record of one code.
    pub fn finding_record(&self, code: &str) -> Option<&FindingRecord> {
        self.findings.values().find(|record| record.code == code)
    }

    /// Returns the acceptance that covers a finding at this time.
    pub fn acceptance(&self, code: &str, subject: &str, now: WallMillis) -> Option<&Acceptance> {
        let accepted = &self.finding_record(code)?.accepted;
        let given = accepted.get(subject).into_iter().chain(accepted.get(""));
        given.into_iter().find(|acceptance| acceptance.until.is_none_or(|until| now < until))
    }
}

pub(super) fn change(state: &mut State, command: &Command, change: &FindingChange) -> Effect {
    let event = match change.clone() {
        FindingChange::Accept { code, subject, reason, lasts } => {
            let until = lasts.map(|lasts| WallMillis(command.wall.0.saturating_add(lasts.0)));
            accept(state, &code, &subject, Acceptance { by: command.by.clone(), reason: reason.clone(), until })?;
            Some(FindingEvent::Accepted { code, subject, reason, lasts })
        }
        FindingChange::Reopen { code, subject } => {
            update(state, &code, |record| record.accepted.remove(&subject)).ok_or_else(|| {
                Rejected::Conflict(
                    "that finding is not accepted; 'quorumfence finding list' shows those that are".into(),
                )
            })?;
            Some(FindingEvent::Reopened { code, subject })
        }
        FindingChange::Began { code, mut subjects, text } => {
            // A deposed leader's entry may repeat the new one's.
            update(state, &code, |record| {
                subjects.retain(|subject, name| record.announced.insert(subject.clone(), name.clone()).is_none());
            });
            (!subjects.is_empty()).then_some(FindingEvent::Began { code, subjects, text })
        }
        FindingChange::Ended { code, subjects } => {
            let subjects = update(state, &code, |record| withdraw(record, &subjects));
            (!subjects.is_empty()).then_some(FindingEvent::Ended { code, subjects })
        }
        FindingChange::QuorumRegained { term, lasted } => {
            (!is_reported(state, term, command.clock)).then_some(FindingEvent::QuorumRegained { term, lasted })
        }
    };
    Ok((Reply::Done, Vec::from_iter(event.map(Event::FindingChanged))))
}

fn accept(state: &mut State, code: &str, subject: &str, acceptance: Acceptance) -> Result<(), Rejected> {
    update(state, code, |record| {
        if record.accepted.len() >= ACCEPTED_MAX && !record.accepted.contains_key(subject) {
            return Err(Rejected::Conflict(format!(
                "{ACCEPTED_MAX} findings {code} are accepted; reopen one, or accept the code for all subjects"
            )));
        }
        record.accepted.insert(subject.into(), acceptance);
        Ok(())
    })
}

fn withdraw(record: &mut FindingRecord, subjects: &BTreeSet<String>) -> BTreeMap<String, String> {
    subjects.iter().filter_map(|subject| record.announced.remove_entry(subject)).collect()
}

/// Changes the record of a code. An empty one is not kept.
fn update<T>(state: &mut State, code: &str, change: impl FnOnce(&mut FindingRecord) -> T) -> T {
    let code = code.to_string();
    let mut record = state.findings.get(&code).cloned().unwrap_or_default();
    let result = change(&mut record);
    if record.accepted.is_empty() && record.announced.is_empty() {
        state.findings.remove(&code);
    } else {
        state.findings.insert(code.clone(), FindingRecord { code, ..record });
    }
    result
}

/// Every controller that noticed the loss reports it. A leader whose followers come back goes on in its term.
fn is_reported(state: &State, term: u64, now: ClusterTime) -> bool {
    let recent = state.events_from(state.last_event().saturating_sub(RECENT_EVENTS));
    recent.filter(|record| now.since(record.clock) < SAME_LOSS).any(|record| {
        matches!(record.event, Event::FindingChanged(FindingEvent::QuorumRegained { term: known, .. }) if known == term)
    })
}
