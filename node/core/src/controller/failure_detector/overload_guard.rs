//! Overload guard: withholds dead votes while this controller's own lag may explain a host's silence.
//!
//! A controller that is short of CPU, or in a reconnect storm, keeps ticking and receives most heartbeats. It looks
//! neither paused nor cut off, while the remaining hosts wait for it. All controllers have the same load, so a majority
//! would vote those hosts dead. The guard votes `CannotTell` instead: leaving the old vote would keep asserting that
//! the host is alive, against a monitor's report or an operator's confirmation (rules 21 and 25 in
//! deploy/docs/safety.md).
//!
//! | a host's silence is ignored if | for how long |
//! | --- | --- |
//! | its connection has unread data | until the data is read |
//! | it has not been probed yet | until the probe ends |
//! | its agent was kept waiting and disconnected | [`RECONNECT_GRACE`] |
//! | its agent was part of a mass disconnect | [`STORM_DURATION_MAX`] |
//! | it is unconnected during a reconnect storm or acceptor lag | until that ends, at most [`STORM_DURATION_MAX`] |
//!
//! A host that loses power leaves an open, empty connection. No storm excuses it until that closes, ten seconds later.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use quorumfence_machine::{CALL_AGAIN, HostId, Millis, Sight, Uncertainty, Verdict, Vote};

use crate::controller::{Board, HungUp};

/// Time to reconnect for an agent that timed out. Its connection attempts queue as its heartbeats did.
const EXCUSED: Millis = CALL_AGAIN.times(3);

/// This many hosts are a storm if they connect within [`CALL_AGAIN`] or disconnect within [`RECONNECT_GRACE`]. A
/// controller accepts a hundred connections a second on a tenth of a core. Hosts are counted, not connections, so that
/// a few agents cannot delay a verdict.
const CROWD: usize = 32;

/// Ten thousand agents need minutes to reconnect on two cores that also run them. A longer storm is a reconnect loop,
/// and must not shield a dead host for ever.
const CROWD_LASTS_MAX: Millis = Millis(300_000);

/// A connection needs the acceptor thread to run four times, and an agent times out after two seconds.
const TURN_MAX: Millis = Millis(500);

/// Interval between warnings.
const TELL_AGAIN: Millis = Millis(60_000);

/// Tracks signs that this controller is overloaded.
#[derive(Debug, Default)]
pub(super) struct Behind {
    /// Hosts that connected recently, and when.
    callers: BTreeMap<HostId, Millis>,
    /// Start of the current reconnect storm.
    crowded: Option<Millis>,
    /// The period in which the acceptor thread lagged. Timed separately, so that a controller that always lags a little
    /// still makes allowance for the next storm.
    late: Option<Range<Millis>>,
    /// Hosts that left in a mass disconnect and have not reconnected, and when. At a starved controller every attempt
    /// may time out before it is accepted, so that no reconnect storm is visible.
    scattered: BTreeMap<HostId, Millis>,
    /// The newest session id at the last tick.
    seat: u64,
    /// Hosts whose dead vote was withheld at the last tick.
    withheld: BTreeSet<HostId>,
    told: Option<Millis>,
}

impl Behind {
    /// Turns `Unreachable` into `CannotTell` where the silence may be this controller's fault.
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
