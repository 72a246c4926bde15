//! Hosts that seem silent because this controller is behind (rules 21 and 25).
//!
//! A controller that lacks processor time, or that a whole site calls again after an outage, keeps its ticks and hears most hosts.
//! So it takes itself neither for paused nor for cut off, while the others wait for it. All controllers have the same load, so a
//! majority would condemn them. It votes about each of these as if it were cut off: a vote that stayed would go on saying that the
//! host is heard, against a monitor's report and a person's word.
//!
//! | silence does not count of a host | for how long |
//! | --- | --- |
//! | in whose line something is not read | until it is read |
//! | that is still to be probed | until it was |
//! | whose agent was kept waiting and hung up | [`EXCUSED`] |
//! | whose agent hung up as one of a crowd | [`CROWD_LASTS_MAX`] |
//! | without a line, while a crowd calls or calls are taken late | until that is over, and [`CROWD_LASTS_MAX`] at most |
//!
//! A host that loses its power leaves a line that is open and empty. Until that is cut, ten seconds later, no crowd excuses it.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use quorumfence_machine::{CALL_AGAIN, HostId, Millis, Sight, Uncertainty, Verdict, Vote};

use crate::controller::{Board, HungUp};

/// An agent that got no answer hangs up, and its calls wait as its heartbeats did. It has so long to get through.
const EXCUSED: Millis = CALL_AGAIN.times(3);

/// So many hosts are a crowd when they call within [`CALL_AGAIN`], or hang up within [`EXCUSED`]. A controller takes a hundred
/// calls a second with a tenth of a core. Hosts are counted and not calls, so that a few agents cannot hold a verdict back.
const CROWD: usize = 32;

/// Ten thousand agents take minutes on two cores that bear them too. Whoever calls for longer calls again and again, and must not keep a
/// dead host from being condemned for ever.
const CROWD_LASTS_MAX: Millis = Millis(300_000);

/// A call needs four turns of the thread that takes it, and an agent gives it up after two seconds.
const TURN_MAX: Millis = Millis(500);

/// Between two log lines about it.
const TELL_AGAIN: Millis = Millis(60_000);

/// What shows that this controller is behind.
#[derive(Debug, Default)]
pub(super) struct Behind {
    /// Hosts that called a short time ago, and when.
    callers: BTreeMap<HostId, Millis>,
    /// Since when they have been a crowd.
    crowded: Option<Millis>,
    /// From when until when the thread that takes calls was seen to be late. It has a time of its own: a controller that is always
    /// a little late must still excuse the next crowd.
    late: Option<Range<Millis>>,
    /// Hosts that hung up in a crowd and have not called since, and when. At a controller that is starved each may give its call up
    /// before its turn, so that none is seen to call.
    scattered: BTreeMap<HostId, Millis>,
    /// The newest seat at the last look.
    seat: u64,
    /// Whom the last look did not condemn.
    withheld: BTreeSet<HostId>,
    told: Option<Millis>,
}

impl Behind {
    /// Makes `CannotTell` of the votes that condemn a host for a silence which may be this controller's own fault.
    pub(super) fn withhold<'a>(
        &mut self,
        votes: impl Iterator<Item = &'a mut Vote>,
        board: &mut Board,
        is_unprobed: impl Fn(&HostId, &Sight) -> bool,
        now: Millis,
    ) {
        self.follow_callers(board, now);
        self.follow_listener(board, now);
        self.follow_hang_ups(board, now);
        let since = [self.crowded, self.late.as_ref().map(|late| late.start)];
        let calls_wait = since.into_iter().flatten().any(|since| now - since <= CROWD_LASTS_MAX);
        let is_excused = |host: &HostId| {
            let waits = match board.attending.get(host) {
                Some(presence) => presence.backlog.waits(),
                None => {
                    calls_wait
                        || self.scattered.contains_key(host)
                        || board.hung_up.get(host).is_some_and(|hung_up| hung_up.was_kept_waiting)
                }
            };
            waits || board.view.hosts.get(host).is_some_and(|sight| is_unprobed(host, sight))
        };
        let mut withheld = BTreeSet::new();
        for vote in votes.filter(|vote| vote.verdict == Verdict::Unreachable && is_excused(&vote.host)) {
            vote.verdict = Verdict::CannotTell(Uncertainty::CutOff);
            withheld.insert(vote.host.clone());
        }
        board.noticed.verdicts_withheld += withheld.difference(&self.withheld).count() as u64;
        self.withheld = withheld;
        self.tell(now);
    }

    fn follow_callers(&mut self, board: &Board, now: Millis) {
        self.callers.retain(|_, at| now - *at <= CALL_AGAIN);
        let known = std::mem::replace(&mut self.seat, board.newest_seat());
        if known < self.seat {
            for (host, _) in board.attending.iter().filter(|(_, presence)| presence.seat > known) {
                self.callers.insert(host.clone(), now);
                self.scattered.remove(host);
            }
        }
        self.crowded = (self.callers.len() >= CROWD).then(|| self.crowded.unwrap_or(now));
    }

    fn follow_listener(&mut self, board: &Board, now: Millis) {
        self.late.take_if(|late| now - late.end > CALL_AGAIN);
        if board.listened.is_some_and(|at| now - at > TURN_MAX) {
            self.late.get_or_insert(now..now).end = now;
        }
    }

    fn follow_hang_ups(&mut self, board: &mut Board, now: Millis) {
        board.hung_up.retain(|_, hung_up| now - hung_up.at <= EXCUSED);
        self.scattered.retain(|_, at| now - *at <= CROWD_LASTS_MAX);
        if board.hung_up.len() >= CROWD {
            self.scattered.extend(board.hung_up.iter().map(|(host, HungUp { at, .. })| (host.clone(), *at)));
        }
    }

    fn tell(&mut self, now: Millis) {
        if self.withheld.is_empty() || self.told.is_some_and(|told| now - told < TELL_AGAIN) {
            return;
        }
        self.told = Some(now);
        tracing::warn!(
            silent = self.withheld.len(),
            callers = self.callers.len(),
            hung_up = self.scattered.len(),
            "hosts are silent that may only be waiting for this controller, so it does not condemn them yet. After an outage this \
             passes; if it goes on, give the controller more processor time, or find out why agents lose their connections"
        );
    }
}

#[cfg(test)]
mod tests;
