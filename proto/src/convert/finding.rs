//! Conversions of accepted and announced findings.

use std::collections::BTreeMap;

use quorumfence_machine::protection::{Acceptance, FindingChange, FindingEvent, FindingRecord};
use quorumfence_machine::{Millis, WallMillis};

use super::{Error, each, missing, required, sorted, sorted_map};
use crate::pb::finding_change::{Ended, Kind as ChangeKind};
use crate::pb::finding_event::Kind as EventKind;
use crate::pb::{self, FindingAccepted, FindingReopened, FindingsAnnounced, QuorumRegained};

fn subject_messages(subjects: BTreeMap<String, String>) -> Vec<pb::FindingSubject> {
    subjects.into_iter().map(|(subject, name)| pb::FindingSubject { subject, name }).collect()
}

fn names_by_subject(messages: Vec<pb::FindingSubject>, field: &str) -> Result<BTreeMap<String, String>, Error> {
    sorted_map(messages.into_iter().map(|message| (message.subject, message.name)).collect(), field)
}

impl From<(String, Acceptance)> for pb::Acceptance {
    fn from((subject, Acceptance { by, reason, until }): (String, Acceptance)) -> Self {
        Self { subject, by: Some(by.into()), reason, until_ms: until.map(|until| until.0) }
    }
}

fn acceptance(pb::Acceptance { subject, by, reason, until_ms }: pb::Acceptance) -> Result<(String, Acceptance), Error> {
    Ok((subject, Acceptance { by: required(by, "by")?, reason, until: until_ms.map(WallMillis) }))
}

impl From<FindingRecord> for pb::FindingRecord {
    fn from(FindingRecord { code, accepted, announced }: FindingRecord) -> Self {
        Self { code, accepted: accepted.into_iter().map(Into::into).collect(), announced: subject_messages(announced) }
    }
}

impl TryFrom<pb::FindingRecord> for FindingRecord {
    type Error = Error;

    fn try_from(pb::FindingRecord { code, accepted, announced }: pb::FindingRecord) -> Result<Self, Error> {
        Ok(Self {
            code,
            accepted: sorted_map(each(accepted, "accepted", acceptance)?, "accepted")?,
            announced: names_by_subject(announced, "announced")?,
        })
    }
}

impl From<FindingChange> for pb::FindingChange {
    fn from(change: FindingChange) -> Self {
        let kind = match change {
            FindingChange::Accept { code, subject, reason, lasts } => {
                ChangeKind::Accept(FindingAccepted { code, subject, reason, lasts_ms: lasts.map(|lasts| lasts.0) })
            }
            FindingChange::Reopen { code, subject } => ChangeKind::Reopen(FindingReopened { code, subject }),
            FindingChange::Began { code, subjects, text } => {
                ChangeKind::Began(FindingsAnnounced { code, subjects: subject_messages(subjects), text })
            }
            FindingChange::Ended { code, subjects } => {
                ChangeKind::Ended(Ended { code, subjects: Vec::from_iter(subjects) })
            }
            FindingChange::Incidents(news) => ChangeKind::Incidents((*news).into()),
            FindingChange::QuorumRegained { term, lasted } => {
                ChangeKind::QuorumRegained(QuorumRegained { term, lasted_ms: lasted.map(|lasted| lasted.0) })
            }
        };
        Self { kind: Some(kind) }
    }
}

impl TryFrom<pb::FindingChange> for FindingChange {
    type Error = Error;

    fn try_from(message: pb::FindingChange) -> Result<Self, Error> {
        Ok(match message.kind.ok_or_else(|| missing("kind"))? {
            ChangeKind::Accept(FindingAccepted { code, subject, reason, lasts_ms }) => {
                Self::Accept { code, subject, reason, lasts: lasts_ms.map(Millis) }
            }
            ChangeKind::Reopen(FindingReopened { code, subject }) => Self::Reopen { code, subject },
            ChangeKind::Began(FindingsAnnounced { code, subjects, text }) => {
                Self::Began { code, subjects: names_by_subject(subjects, "began.subjects")?, text }
            }
            ChangeKind::Ended(Ended { code, subjects }) => {
                Self::Ended { code, subjects: sorted(subjects, "ended.subjects")?.into_iter().collect() }
            }
            ChangeKind::Incidents(news) => Self::Incidents(Box::new(required(Some(news), "incidents")?)),
            ChangeKind::QuorumRegained(QuorumRegained { term, lasted_ms }) => {
                Self::QuorumRegained { term, lasted: lasted_ms.map(Millis) }
            }
        })
    }
}

impl From<FindingEvent> for pb::FindingEvent {
    fn from(event: FindingEvent) -> Self {
        let kind = match event {
            FindingEvent::Accepted { code, subject, reason, lasts } => {
                EventKind::Accepted(FindingAccepted { code, subject, reason, lasts_ms: lasts.map(|lasts| lasts.0) })
            }
            FindingEvent::Reopened { code, subject } => EventKind::Reopened(FindingReopened { code, subject }),
            FindingEvent::Began { code, subjects, text } => {
                EventKind::Began(FindingsAnnounced { code, subjects: subject_messages(subjects), text })
            }
            FindingEvent::Ended { code, subjects } => {
                EventKind::Ended(FindingsAnnounced { code, subjects: subject_messages(subjects), text: String::new() })
            }
            FindingEvent::Incidents(news) => EventKind::Incidents((*news).into()),
            FindingEvent::QuorumRegained { term, lasted } => {
                EventKind::QuorumRegained(QuorumRegained { term, lasted_ms: lasted.map(|lasted| lasted.0) })
            }
        };
        Self { kind: Some(kind) }
    }
}

impl TryFrom<pb::FindingEvent> for FindingEvent {
    type Error = Error;

    fn try_from(message: pb::FindingEvent) -> Result<Self, Error> {
        Ok(match message.kind.ok_or_else(|| missing("kind"))? {
            EventKind::Accepted(FindingAccepted { code, subject, reason, lasts_ms }) => {
                Self::Accepted { code, subject, reason, lasts: lasts_ms.map(Millis) }
            }
            EventKind::Reopened(FindingReopened { code, subject }) => Self::Reopened { code, subject },
            EventKind::Began(FindingsAnnounced { code, subjects, text }) => {
                Self::Began { code, subjects: names_by_subject(subjects, "began.subjects")?, text }
            }
            EventKind::Ended(FindingsAnnounced { code, subjects, text: _ }) => {
                Self::Ended { code, subjects: names_by_subject(subjects, "ended.subjects")? }
            }
            EventKind::Incidents(news) => Self::Incidents(Box::new(required(Some(news), "incidents")?)),
            EventKind::QuorumRegained(QuorumRegained { term, lasted_ms }) => {
                Self::QuorumRegained { term, lasted: lasted_ms.map(Millis) }
            }
        })
    }
}
