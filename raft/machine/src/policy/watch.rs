//! Counts watched silence. A controller remembers when it could not have heard a host, and whom it has refused.
//!
//! A pause, an election or an outage of its network is a *gap*. Silence counts outside the gaps, and adds up across
//! them, so a controller that keeps pausing still comes to a verdict.
//!
//! Invariant: neither a gap nor the time that agents need to reconnect after it counts as silence (rule 78 in
//! deploy/docs/safety.md).

use std::collections::BTreeMap;

use super::power_return::PowerReturns;
use super::verdict::fresh_heartbeat;
use crate::id::{ControllerId, HostId};
use crate::policy::View;
use crate::state::{Host, RECONNECT_TIME, State};
use crate::time::Millis;
use crate::token::LogIndex;

/// With more gaps than this, silence counts only from the end of the oldest. At one a minute that is two hours.
const GAPS_MAX: usize = 128;

/// An agent that is refused tries again much sooner than this.
const REFUSAL_COUNTS_FOR: Millis = Millis(60_000);

/// One controller's watch since its start. All times are on its own clock.
#[derive(Debug, Clone, Default)]
pub(super) struct Watch {
    began: Millis,
    /// Sorted and apart from each other. Each includes the time to reconnect.
    gaps: Vec<(Millis, Millis)>,
    /// The controller, and the last entry that it had applied when it started.
    pub(super) start: Option<(ControllerId, LogIndex)>,
    refused: BTreeMap<HostId, Millis>,
    pub(super) returns: PowerReturns,
}

impl Watch {
    /// Returns a watch that knows no more than a view does.
    pub(super) fn of(view: &View) -> Self {
        let mut watch = Self { began: view.since, ..Self::default() };
        if let Some(outage) = view.outage {
            watch.add_gap(outage.since, outage.seen);
        }
        watch
    }

    pub(super) fn add_gap(&mut self, mut from: Millis, until: Millis) {
        let mut until = until + RECONNECT_TIME;
        self.gaps.retain(|&(start, end)| {
            let is_apart = end < from || start > until;
            if !is_apart {
                (from, until) = (from.min(start), until.max(end));
            }
            is_apart
        });
        self.gaps.insert(self.gaps.partition_point(|(start, _)| *start < from), (from, until));
        if self.gaps.len() > GAPS_MAX {
            self.began = self.gaps.remove(0).1;
        }
    }

    /// Returns how much of a period this controller has watched.
    pub(super) fn watched(&self, from: Millis, until: Millis) -> Millis {
        let from = from.max(self.began);
        self.gaps.iter().fold(until - from, |left, &(start, end)| left - (end.min(until) - start.max(from)))
    }

    pub(super) fn note_refusal(&mut self, host: &HostId, now: Millis) {
        self.refused.retain(|_, at| now - *at <= REFUSAL_COUNTS_FOR);
        self.refused.insert(host.clone(), now);
    }

    pub(super) fn has_refused(&self, host: &HostId, now: Millis) -> bool {
        self.refused.get(host).is_some_and(|at| now - *at <= REFUSAL_COUNTS_FOR)
    }
}

/// What a controller knows of all hosts together. It takes a pass over them, so it is made only for a host that was never heard.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Census {
    /// Most of the hosts that should be sending heartbeats are heard.
    hears_most: bool,
    /// The same if one silent host among them is left out.
    hears_most_others: bool,
    /// The log has recorded a boot since this controller started.
    pub(super) has_new_boot: bool,
}

impl Census {
    pub(super) fn of(state: &State, view: &View, watch: &Watch, now: Millis) -> Self {
        let settings = state.settings();
        let (mut expected, mut heard, mut last_boot_at) = (0, 0, LogIndex(0));
        for (host, observed) in view.of_hosts(state) {
            last_boot_at = last_boot_at.max(host.agent.as_ref().map_or(LogIndex(0), |agent| agent.boot_at));
            if is_expected(host) {
                expected += 1;
                heard += usize::from(fresh_heartbeat(observed, &settings, now).is_some());
            }
        }
        Self {
            hears_most: heard * 2 > expected,
            hears_most_others: heard * 2 >= expected,
            has_new_boot: watch.start.is_some_and(|(_, stopped_at)| last_boot_at > stopped_at),
        }
    }

    /// Returns whether most hosts other than this silent one are heard.
    pub(super) fn hears_most_besides(&self, silent: &Host) -> bool {
        if is_expected(silent) { self.hears_most_others } else { self.hears_most }
    }
}

fn is_expected(host: &Host) -> bool {
    host.enrolment.is_some() && host.admitted_boot().is_some() && host.maintenance.is_none()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seconds(count: u64) -> Millis {
        Millis(1000).times(count)
    }

    #[test]
    fn a_gap_and_the_time_to_reconnect_count_once_however_often_they_are_noted() {
        let mut watch = Watch::default();
        for (from, until) in [(60, 62), (10, 12), (11, 13), (61, 61)] {
            watch.add_gap(seconds(from), seconds(until));
        }
        let watched = |from, until| watch.watched(seconds(from), seconds(until)).0 / 1000;
        assert_eq!([watched(0, 10), watched(0, 18), watched(0, 100), watched(15, 65)], [10, 10, 85, 42]);
    }

    #[test]
    fn time_before_a_forgotten_gap_does_not_count() {
        let mut watch = Watch::default();
        for minute in 1..=GAPS_MAX as u64 + 1 {
            watch.add_gap(seconds(60 * minute), seconds(60 * minute));
        }
        assert_eq!(watch.watched(Millis::ZERO, seconds(120)), seconds(55));
    }
}
