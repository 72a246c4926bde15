//! Audit trail verification: parses exported files, checks hash chains and finds where two of them diverge.
//!
//! A file alone only shows whether its chain is consistent. An edit that also recomputes all later links is found by
//! comparing the file with the controllers, which all have the same links.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::io::{self, BufRead, Read};

use quorumfence_drivers::input;
use quorumfence_machine::{EVENTS_MAX, EventRecord};
use quorumfence_proto::CONTROL_MESSAGE_BYTES_MAX;
use quorumfence_raft::{Audited, Link};
use serde::{Deserialize, Serialize};

/// An event's content came in one message, and JSON needs up to six characters for a byte.
const LINE_BYTES_MAX: u64 = 8 * CONTROL_MESSAGE_BYTES_MAX as u64;

/// One line of an exported trail.
#[derive(Debug, Serialize, Deserialize)]
struct ExportedEvent {
    #[serde(flatten)]
    record: EventRecord,
    /// Of the event before this one.
    previous: Link,
    /// Of this event.
    link: Link,
}

/// The first inconsistency in a trail.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum ChainError {
    #[error("'quorumfence audit export' writes no such line")]
    Unreadable,
    #[error("the line is not UTF-8 text; if the file was saved as UTF-16, convert it back")]
    Encoding,
    #[error("the line is longer than the limit of {LINE_BYTES_MAX} bytes")]
    TooLong,
    #[error("its lines end in CR alone; save it with LF or CRLF line endings")]
    LineEnding,
    #[error("event {event} was changed: its hash does not match its content")]
    Changed { event: u64 },
    #[error("{} removed", events(*first, *last))]
    Removed { first: u64, last: u64 },
    #[error("event {event} was inserted: it comes after event {after}")]
    Inserted { event: u64, after: u64 },
    #[error("event {event} is not chained to the one before it: one of the two was replaced")]
    Replaced { event: u64 },
}

/// How a trail differs from one that is trusted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Comparison {
    /// They are equal up to this event.
    Equal { until: u64 },
    /// This is the first event that was changed, removed or inserted.
    Differs { event: u64, how: &'static str },
    /// The common events are equal but their links are not, so the difference is older than this event.
    DiffersBefore { event: u64 },
    /// There is no event of which both know the link.
    Apart,
}

/// The newest events of a file or controller, with their links and the link before them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Chain {
    first: u64,
    links: BTreeMap<u64, Link>,
    events: BTreeMap<u64, EventRecord>,
}

/// An exported file, up to its first error.
#[derive(Debug, Default)]
pub(super) struct Exported {
    pub(super) chain: Chain,
    /// The bytes after the last complete line, as a crash during an export leaves them.
    pub(super) rest: Vec<u8>,
    /// The line number and the error at which reading ended.
    pub(super) chain_error: Option<(usize, ChainError)>,
}

impl Chain {
    /// Appends the next event.
    pub(super) fn push(&mut self, audited: Audited) -> Result<(), ChainError> {
        let link = audited.link();
        let Audited { previous, record } = audited;
        let event = record.sequence;
        match self.head() {
            None if event == 0 => return Err(ChainError::Inserted { event, after: 0 }),
            None if event == 1 && previous != Link::default() => return Err(ChainError::Replaced { event }),
            None => {
                self.first = event;
                self.links.insert(event - 1, previous);
            }
            Some((last, _)) if event <= last => return Err(ChainError::Inserted { event, after: last }),
            // Events that were evicted by the entry that made them are in no trail, and the chain skips them.
            Some((_, head)) if previous == head => {}
            Some((last, _)) if event > last + 1 => {
                return Err(ChainError::Removed { first: last + 1, last: event - 1 });
            }
            Some(_) => return Err(ChainError::Replaced { event }),
        }
        self.links.insert(event, link);
        self.events.insert(event, record);
        if self.events.len() as u64 > EVENTS_MAX {
            self.events.pop_first();
            self.links.pop_first();
        }
        Ok(())
    }

    /// Returns the number of the first event.
    pub(super) fn first(&self) -> u64 {
        self.first
    }

    /// Returns the last event's number and link; `None` without any event.
    pub(super) fn head(&self) -> Option<(u64, Link)> {
        self.links.last_key_value().map(|(event, link)| (*event, *link))
    }

    /// Returns the link of an event, where it is known.
    pub(super) fn link(&self, event: u64) -> Option<Link> {
        self.links.get(&event).copied()
    }

    /// Returns the last event.
    pub(super) fn last(&self) -> Option<&EventRecord> {
        self.events.last_key_value().map(|(_, record)| record)
    }

    /// Finds where `other` diverges from this trusted chain.
    pub(super) fn compare(&self, other: &Self) -> Comparison {
        let (Some((mine, _)), Some((others, _))) = (self.head(), other.head()) else { return Comparison::Apart };
        let until = mine.min(others);
        let (Some(mine), Some(others)) = (self.link(until), other.link(until)) else { return Comparison::Apart };
        if mine == others {
            return Comparison::Equal { until };
        }
        let oldest = |chain: &Self| chain.events.keys().next().copied().unwrap_or(0);
        let from = oldest(self).max(oldest(other));
        let Some(event) = (from..=until).find(|event| self.events.get(event) != other.events.get(event)) else {
            return Comparison::DiffersBefore { event: from };
        };
        // The same event under another number tells which way the others moved.
        let content =
            |chain: &Self, event| chain.events.get(&event).cloned().map(|record| EventRecord { sequence: 0, ..record });
        let how = if content(self, event + 1).is_some_and(|next| content(other, event) == Some(next)) {
            "removed"
        } else if content(other, event + 1).is_some_and(|next| content(self, event) == Some(next)) {
            "inserted"
        } else {
            "changed"
        };
        Comparison::Differs { event, how }
    }
}

/// Returns the trail that most of these agree with, and how many do. A lagging trail agrees if it is a prefix.
pub(super) fn majority_trail<'a>(chains: &[&'a Chain]) -> Option<(&'a Chain, usize)> {
    let agreement = |chain: &Chain| {
        let equal = |other: &&&Chain| matches!(chain.compare(other), Comparison::Equal { .. });
        chains.iter().filter(equal).count()
    };
    let candidates = chains.iter().filter(|chain| chain.head().is_some()).map(|chain| (*chain, agreement(chain)));
    candidates.max_by_key(|(chain, agreeing)| (*agreeing, chain.head()))
}

/// Returns an event as its line in a file.
pub(super) fn line(audited: Audited) -> String {
    let link = audited.link();
    let Audited { previous, record } = audited;
    serde_json::to_string(&ExportedEvent { record, previous, link }).expect("events have text keys") + "\n"
}

/// Reads an exported trail up to its first error. A trail grows for years, so the limit is on each line.
pub(super) fn read(mut file: impl BufRead) -> io::Result<Exported> {
    let mut exported = Exported::default();
    for number in 1.. {
        let mut text = Vec::new();
        let length = file.by_ref().take(LINE_BYTES_MAX).read_until(b'\n', &mut text)?;
        if text.last() != Some(&b'\n') && (length as u64) < LINE_BYTES_MAX && !text.contains(&b'\r') {
            exported.rest = text;
            break;
        }
        if let Err(chain_error) = take(&mut exported.chain, &text) {
            exported.chain_error = Some((number, chain_error));
            break;
        }
    }
    Ok(exported)
}

fn take(chain: &mut Chain, text: &[u8]) -> Result<(), ChainError> {
    if text.len() as u64 >= LINE_BYTES_MAX {
        return Err(ChainError::TooLong);
    }
    if !text.ends_with(b"\n") {
        return Err(ChainError::LineEnding);
    }
    let text = input::text(text, LINE_BYTES_MAX).map_err(|_| ChainError::Encoding)?;
    let text = text.trim_ascii_end();
    if text.is_empty() {
        return Ok(());
    }
    let ExportedEvent { record, previous, link } = serde_json::from_str(text).map_err(|_| ChainError::Unreadable)?;
    let (event, audited) = (record.sequence, Audited { previous, record });
    // Compare the bytes too, so that a line cannot show anything that the link does not cover.
    if audited.link() != link || line(audited.clone()).trim_ascii_end() != text {
        return Err(ChainError::Changed { event });
    }
    chain.push(audited)
}

fn events(first: u64, last: u64) -> String {
    if first == last { format!("event {first} was") } else { format!("events {first} to {last} were") }
}
