//! Accepted and announced findings in the state.
//!
//! A *finding* is an obstacle to recovery. Its *code* names the kind of obstacle, and its *subject* the host, guest or
//! other thing that it affects. Findings are computed outside the log. The state records only which of them an operator
//! has accepted, and which have been announced by an event, so that a new leader does not announce them again.

use std::collections::{BTreeMap, BTreeSet};

use super::State;
use super::apply::Effect;
use crate::command::Command;
use crate::event::Event;
use crate::findings::{Acceptance, FindingChange, FindingEvent, FindingRecord};
use crate::reply::{Rejected, Reply};
use crate::time::{ClusterTime, Millis, WallMillis};

/// An acceptance with this subject covers every finding of its code.
const ALL_SUBJECTS: &str = "";

/// One code has at most this many acceptances.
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

    /// Returns the unexpired acceptance that covers a finding: the one for its subject, or else the one for its code.
    pub fn acceptance(&self, code: &str, subject: &str, now: WallMillis) -> Option<&Acceptance> {
        self.covering_acceptance(code, subject, now).map(|(_, acceptance)| acceptance)
    }

    /// Returns a finding's [`Self::acceptance`], with the subject that it was given for.
    pub(crate) fn covering_acceptance(
        &self,
        code: &str,
        subject: &str,
        now: WallMillis,
    ) -> Option<(&String, &Acceptance)> {
        let accepted = &self.finding_record(code)?.accepted;
        for key in [subject, ALL_SUBJECTS] {
            let Some((key, acceptance)) = accepted.get_key_value(key) else { continue };
            let has_expired = acceptance.until.is_some_and(|until| until <= now);
            if !has_expired {
                return Some((key, acceptance));
            }
        }
        None
    }
}

pub(super) fn change(state: &mut State, command: &Command, change: &FindingChange) -> Effect {
    let event = match change.clone() {
        FindingChange::Accept { code, subject, reason, lasts } => {
            let until = lasts.map(|lasts| WallMillis(command.wall.0.saturating_add(lasts.0)));
            accept(state, &code, &subject, Acceptance { by: command.by.clone(), reason: reason.clone(), until })?;
            if lasts.is_none() {
                super::openstack::servers::second_copies::accepted(state, &code, &subject);
            }
            FindingEvent::Accepted { code, subject, reason, lasts }
        }
        FindingChange::Reopen { code, subject } => {
            let removed = update(state, &code, |record| record.accepted.remove(&subject));
            if removed.is_none() {
                let message = "that finding is not accepted; 'quorumfence finding list' shows those that are";
                return Err(Rejected::Conflict(message.into()));
            }
            FindingEvent::Reopened { code, subject }
        }
        FindingChange::Began { code, subjects, text } => {
            // A deposed leader's entry may repeat the new leader's, so only new subjects get an event.
            let subjects = update(state, &code, |record| announce(record, subjects));
            if subjects.is_empty() {
                return Ok((Reply::Done, Vec::new()));
            }
            FindingEvent::Began { code, subjects, text }
        }
        FindingChange::Ended { code, subjects } => {
            let subjects = update(state, &code, |record| withdraw(record, &subjects));
            if subjects.is_empty() {
                return Ok((Reply::Done, Vec::new()));
            }
            FindingEvent::Ended { code, subjects }
        }
        FindingChange::QuorumRegained { term, lasted } => {
            if is_quorum_loss_reported(state, term, command.clock) {
                return Ok((Reply::Done, Vec::new()));
            }
            FindingEvent::QuorumRegained { term, lasted }
        }
        FindingChange::Incidents(news) => {
            if !super::incidents::announce(state, &news) {
                return Ok((Reply::Done, Vec::new()));
            }
            FindingEvent::Incidents(news)
        }
    };
    Ok((Reply::Done, vec![Event::FindingChanged(event)]))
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

/// Marks subjects as announced, and returns those that were not announced before, with their names.
fn announce(record: &mut FindingRecord, subjects: BTreeMap<String, String>) -> BTreeMap<String, String> {
    let mut new_subjects = BTreeMap::new();
    for (subject, name) in subjects {
        let previous = record.announced.insert(subject.clone(), name.clone());
        if previous.is_none() {
            new_subjects.insert(subject, name);
        }
    }
    new_subjects
}

/// Ends the acceptance of a finding about which there is more to know than when it was accepted.
pub(super) fn end_acceptance(state: &mut State, code: &str, subject: &str) {
    update(state, code, |record| record.accepted.remove(subject));
}

/// Removes the announcements of subjects, and returns those that had one, with their names.
fn withdraw(record: &mut FindingRecord, subjects: &BTreeSet<String>) -> BTreeMap<String, String> {
    subjects.iter().filter_map(|subject| record.announced.remove_entry(subject)).collect()
}

/// Changes the record of a code. The record is created if it is missing, and deleted if it ends up empty.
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

/// Returns whether this loss of the quorum has an event already. Every controller that noticed a loss reports it.
///
/// The term alone does not identify a loss: a leader whose followers come back continues in the same term.
fn is_quorum_loss_reported(state: &State, term: u64, now: ClusterTime) -> bool {
    let recent = state.events_from(state.last_event().saturating_sub(RECENT_EVENTS));
    recent.filter(|record| now.since(record.clock) < SAME_LOSS).any(|record| {
        matches!(record.event, Event::FindingChanged(FindingEvent::QuorumRegained { term: known, .. }) if known == term)
    })
}
