//! Coverage check: every kind of change, event, reason and rejection must occur in a journal.

use std::collections::BTreeSet;
use std::fmt::Debug;

use quorumfence_machine::{Applied, Change, Event, Reason, Rejected, Report};
use serde::de::DeserializeOwned;

/// Returns the name of a value's enum variant.
pub(crate) fn variant(value: &impl Debug) -> String {
    format!("{value:?}").chars().take_while(char::is_ascii_alphanumeric).collect()
}

/// Returns the names of all variants of an enum, which serde lists when it meets an unknown one.
fn variants<T: DeserializeOwned + Debug>() -> Vec<String> {
    let error = serde_json::from_str::<T>("\"?\"").expect_err("no variant has this name").to_string();
    let (_, names) = error.split_once("expected one of").expect("serde lists the variants");
    names.split('`').skip(1).step_by(2).map(String::from).collect()
}

#[test]
fn every_kind_is_missing_until_a_journal_shows_it() {
    let missing = Shown::default().missing();
    for kind in ["ClusterCreate", "PolicyChanged", "MinimumHealthy", "NeedsVersion"] {
        assert!(missing.iter().any(|name| name == kind), "{kind}: {missing:?}");
    }
}

/// The kinds that journals show.
#[derive(Debug, Default)]
pub(crate) struct Shown {
    changes: BTreeSet<String>,
    events: BTreeSet<String>,
    reasons: BTreeSet<String>,
    rejections: BTreeSet<String>,
}

impl Shown {
    pub(crate) fn take(&mut self, asked: &Change, applied: &Applied, report: &Report) {
        self.changes.insert(variant(asked));
        self.take_events(&applied.events);
        self.reasons.extend(report.hosts.values().flatten().map(variant));
        if let Err(rejected) = &applied.reply {
            self.rejections.insert(variant(rejected));
        }
        if let Err(Rejected::Held(why)) = &applied.reply {
            self.reasons.insert(variant(why));
        }
    }

    pub(crate) fn take_events(&mut self, events: &[Event]) {
        self.events.extend(events.iter().map(variant));
    }

    /// Returns every kind that no entry shows. Which controllers answer a leader is in no log, so none can show what it
    /// holds back for want of them; the policy's own tests do.
    pub(crate) fn missing(&self) -> Vec<String> {
        let lists = [
            (variants::<Change>(), &self.changes),
            (variants::<Event>(), &self.events),
            (variants::<Reason>(), &self.reasons),
            (variants::<Rejected>(), &self.rejections),
        ];
        let missing = lists.into_iter().flat_map(|(all, shown)| all.into_iter().filter(|kind| !shown.contains(kind)));
        missing.filter(|kind| *kind != "BreaksQuorum").collect()
    }
}
