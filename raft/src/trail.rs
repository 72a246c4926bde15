//! The audit trail: every event of the log, chained to the one before it.
//!
//! ```text
//!   32 zeros ──▶ link 1 = SHA-256(zeros, event 1) ──▶ link 2 = SHA-256(link 1, event 2) ──▶ ...
//! ```
//!
//! Equal logs give equal links, so one link authenticates all events up to its own, on every controller. Links are
//! recomputed from the events at each start, so an event altered on one controller's disk makes its links differ from
//! its peers'. Only the anchor is stored: the link before the oldest retained event. It is in the cluster row, and so
//! in every snapshot and backup.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use prost::Message;
use quorumfence_machine::{EventRecord, State};
use quorumfence_proto::pb;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

/// The chain hash of an event and all events before it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct Link(pub [u8; 32]);

/// The string is not a valid link.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("a link has 64 lower-case hexadecimal digits")]
pub struct ParseLinkError;

/// An event of the audit trail.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Audited {
    /// The link of the event before it.
    pub previous: Link,
    /// The event.
    pub record: EventRecord,
}

impl Audited {
    /// Returns the event's own link.
    #[must_use]
    pub fn link(&self) -> Link {
        self.previous.then(&self.record)
    }
}

impl Link {
    /// Returns the link of an event that follows this one's.
    ///
    /// An event's bytes never change, whatever later releases add to it: `proto/tests/frozen` holds them to it.
    fn then(self, record: &EventRecord) -> Self {
        let event = pb::EventRecord::from(record.clone()).encode_to_vec();
        Self(Sha256::new().chain_update(self.0).chain_update(event).finalize().into())
    }
}

/// The links of the events that a state keeps.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Trail {
    /// By event; the first belongs to the last event that is not kept.
    links: BTreeMap<u64, Link>,
}

impl Trail {
    /// Chains the events of a state to the last one that it does not keep; without any, the chain begins here.
    pub(crate) fn open(anchor: Option<(u64, Link)>, state: &State) -> Self {
        let mut trail = Self { links: BTreeMap::from([anchor.unwrap_or_default()]) };
        trail.follow(state);
        trail
    }

    /// Chains the events since the last call, and drops the links of expired ones.
    pub(crate) fn follow(&mut self, state: &State) {
        let (last, mut link) = self.links.last_key_value().map(|(event, link)| (*event, *link)).expect("one is kept");
        for record in state.events_from(last + 1) {
            link = link.then(record);
            self.links.insert(record.sequence, link);
        }
        let oldest = state.events_from(0).next().map_or(0, |record| record.sequence);
        while self.links.keys().nth(1).is_some_and(|event| *event < oldest) {
            self.links.pop_first();
        }
    }

    /// Returns the anchor from which the chain is recomputed at the next start.
    pub(crate) fn anchor(&self) -> (u64, Link) {
        self.links.first_key_value().map(|(event, link)| (*event, *link)).expect("one is kept")
    }

    /// Returns the events of the trail from number `first` on.
    pub(crate) fn events<'a>(&'a self, state: &'a State, first: u64) -> impl Iterator<Item = Audited> + 'a {
        let first = first.max(self.anchor().0 + 1);
        state.events_from(first).filter_map(|record| {
            let (_, previous) = self.links.range(..record.sequence).next_back()?;
            Some(Audited { previous: *previous, record: record.clone() })
        })
    }
}

impl fmt::Display for Link {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

impl fmt::Debug for Link {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl FromStr for Link {
    type Err = ParseLinkError;

    fn from_str(text: &str) -> Result<Self, ParseLinkError> {
        let mut link = Self::default();
        hex::decode_to_slice(text, &mut link.0).map_err(|_| ParseLinkError)?;
        // Only the canonical, lower-case form is accepted.
        if link.to_string() == text { Ok(link) } else { Err(ParseLinkError) }
    }
}

impl From<Link> for String {
    fn from(link: Link) -> Self {
        hex::encode(link.0)
    }
}

impl TryFrom<String> for Link {
    type Error = ParseLinkError;

    fn try_from(text: String) -> Result<Self, ParseLinkError> {
        text.parse()
    }
}

#[cfg(test)]
mod tests {
    use quorumfence_machine::{
        Actor, Change, ClusterId, ClusterTime, Command, ControllerId, EVENTS_MAX, LogIndex, Record, Settings, Version,
        WallMillis,
    };

    use super::*;

    fn command(number: u64, change: Change) -> Command {
        let by = Actor::Operator("ada".into());
        Command { by, wall: WallMillis(1_700_000_000_000 + number), clock: ClusterTime(number), request: None, change }
    }

    fn founded() -> State {
        let mut state = State::default();
        let (cluster, name, address) = (ClusterId([7; 16]), "lab".into(), "ctl1:7420".into());
        let create =
            Change::ClusterCreate { cluster, name, address, settings: Settings::default(), version: Version::FIRST };
        assert!(state.apply(LogIndex(1), &command(1, create)).reply.is_ok());
        state
    }

    fn arm(state: &mut State, number: u64) {
        let change = Change::Arm { reason: format!("reason {number}") };
        assert!(state.apply(LogIndex(number), &command(number, change)).reply.is_ok());
    }

    /// Whoever keeps an exported trail compares it with these for years.
    #[test]
    fn the_links_of_a_known_history_are_frozen() {
        let mut state = founded();
        arm(&mut state, 2);
        let trail = Trail::open(None, &state);
        let links: Vec<String> = trail.links.values().map(Link::to_string).collect();
        let frozen = [
            "0000000000000000000000000000000000000000000000000000000000000000",
            "518990fdbc9ff65f923acba959400c5971723bafd64a45f916a89fac18aacb7e",
            "b95730d9af37d36db07d1b9b0156eb5cff9c9468136ee8f7d757ed98637a7c2a",
            "24169bc3e0fd9afc922f977e00073f94949370ad15f5af9cf2de9194af7120c2",
        ];
        assert_eq!(links, frozen);
    }

    #[test]
    fn the_chain_is_the_same_whenever_it_is_opened() {
        let mut state = founded();
        let mut followed = Trail::open(None, &state);
        for number in 2..EVENTS_MAX + 20 {
            arm(&mut state, number);
            followed.follow(&state);
            if number % 4999 == 0 {
                let rows = state.records();
                assert_eq!(Trail::open(Some(followed.anchor()), &State::from_records(rows)), followed, "at {number}");
            }
        }
        let (event, _) = followed.anchor();
        assert_eq!(Some(event + 1), state.events_from(0).next().map(|record| record.sequence));
        assert_eq!(followed.links.len() as u64, EVENTS_MAX + 1);
        let all: Vec<Audited> = followed.events(&state, 0).collect();
        assert_eq!(all.len() as u64, EVENTS_MAX);
        for pair in all.windows(2) {
            assert_eq!(pair[0].link(), pair[1].previous);
        }
    }

    /// One command of ten thousand hosts' votes may push its own first events out.
    #[test]
    fn events_that_nobody_could_see_leave_the_chain_whole() {
        let mut state = founded();
        let mut trail = Trail::open(None, &state);
        let (before, link) = trail.links.last_key_value().map(|(event, link)| (*event, *link)).unwrap();
        for number in 2..EVENTS_MAX + 100 {
            arm(&mut state, number);
        }
        trail.follow(&state);
        assert_eq!(trail.anchor(), (before, link));
        let first = trail.events(&state, 0).next().unwrap();
        assert_eq!((first.previous, first.record.sequence), (link, state.events_from(0).next().unwrap().sequence));
    }

    #[test]
    fn a_changed_event_changes_every_link_from_there_on() {
        let mut state = founded();
        for number in 2..10 {
            arm(&mut state, number);
        }
        let mut changed = state.records();
        for row in &mut changed {
            if let Record::Event(event) = row
                && event.sequence == 5
            {
                event.by = Actor::Controller(ControllerId(1));
            }
        }
        let (whole, forged) = (Trail::open(None, &state), Trail::open(None, &State::from_records(changed)));
        let differ = whole.links.iter().filter(|(event, link)| forged.links[event] != **link).map(|(event, _)| *event);
        assert_eq!(differ.collect::<Vec<_>>(), (5..=10).collect::<Vec<_>>());
    }

    #[test]
    fn a_link_has_one_text() {
        let link = Link(std::array::from_fn(|place| u8::try_from(place * 7).unwrap()));
        let text = link.to_string();
        assert_eq!(text.parse(), Ok(link));
        for other in
            [text.to_uppercase(), text[..62].into(), text.clone() + "00", format!("+{}", &text[1..]), "é".repeat(32)]
        {
            assert_eq!(other.parse::<Link>(), Err(ParseLinkError), "{other}");
        }
    }
}
