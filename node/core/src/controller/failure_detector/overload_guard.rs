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

use quorumfence_machine::{HostId, HostObservation, Millis, RECONNECT_TIME, Uncertainty, Verdict, Vote};

use crate::controller::{Disconnect, LocalState};

/// Time to reconnect for an agent that timed out. Its connection attempts queue as its heartbeats did.
const RECONNECT_GRACE: Millis = RECONNECT_TIME.times(3);

/// This many hosts are a storm if they connect within [`RECONNECT_TIME`] or disconnect within [`RECONNECT_GRACE`]. A
/// controller accepts a hundred connections a second on a tenth of a core. Hosts are counted, not connections, so that
/// a few agents cannot delay a verdict.
const STORM_HOSTS: usize = 32;

/// Ten thousand agents need minutes to reconnect on two cores that also run them. A longer storm is a reconnect loop,
/// and must not shield a dead host for ever.
const STORM_DURATION_MAX: Millis = Millis(300_000);

/// A connection needs the acceptor thread to run four times, and an agent times out after two seconds.
const ACCEPTOR_LAG_MAX: Millis = Millis(500);

/// Interval between warnings.
const WARN_INTERVAL: Millis = Millis(60_000);

/// Tracks signs that this controller is overloaded.
#[derive(Debug, Default)]
pub(super) struct OverloadGuard {
    /// Hosts that connected recently, and when.
    recent_connects: BTreeMap<HostId, Millis>,
    /// Start of the current reconnect storm.
    storm_since: Option<Millis>,
    /// The period in which the acceptor thread lagged. Timed separately, so that a controller that always lags a little
    /// still makes allowance for the next storm.
    late: Option<Range<Millis>>,
    /// Hosts that left in a mass disconnect and have not reconnected, and when. At a starved controller every attempt
    /// may time out before it is accepted, so that no reconnect storm is visible.
    mass_disconnected: BTreeMap<HostId, Millis>,
    /// Hosts whose dead vote was withheld at the last tick.
    withheld: BTreeSet<HostId>,
    warned_at: Option<Millis>,
}

impl OverloadGuard {
    /// Turns `Unreachable` into `CannotTell` where the silence may be this controller's fault.
    pub(super) fn withhold<'a>(
        &mut self,
        votes: impl Iterator<Item = &'a mut Vote>,
        local: &mut LocalState,
        is_unprobed: impl Fn(&HostId, &HostObservation) -> bool,
        now: Millis,
    ) {
        self.track_connects(local, now);
        self.track_acceptor(local, now);
        self.track_disconnects(local, now);
        let since = [self.storm_since, self.late.as_ref().map(|late| late.start)];
        let connects_are_delayed = since.into_iter().flatten().any(|since| now - since <= STORM_DURATION_MAX);
        let is_excused = |host: &HostId| {
            let waits = match local.sessions.get(host) {
                Some(session) => session.backlog.has_unread(),
                None => {
                    connects_are_delayed
                        || self.mass_disconnected.contains_key(host)
                        || local.disconnected.get(host).is_some_and(|disconnected| disconnected.was_kept_waiting)
                }
            };
            waits
                || local.has_unread_connection(host)
                || local.view.hosts.get(host).is_some_and(|observation| is_unprobed(host, observation))
        };
        let mut withheld = BTreeSet::new();
        for vote in votes.filter(|vote| vote.verdict == Verdict::Unreachable && is_excused(&vote.host)) {
            vote.verdict = Verdict::CannotTell(Uncertainty::CutOff);
            withheld.insert(vote.host.clone());
        }
        local.local_counters.verdicts_withheld += withheld.difference(&self.withheld).count() as u64;
        self.withheld = withheld;
        self.log_withheld(now);
    }

    fn track_connects(&mut self, local: &mut LocalState, now: Millis) {
        self.recent_connects.retain(|_, at| now - *at <= RECONNECT_TIME);
        for host in std::mem::take(&mut local.connected) {
            if local.sessions.contains_key(&host) {
                self.mass_disconnected.remove(&host);
                self.recent_connects.insert(host, now);
            }
        }
        self.storm_since = (self.recent_connects.len() >= STORM_HOSTS).then(|| self.storm_since.unwrap_or(now));
    }

    fn track_acceptor(&mut self, local: &LocalState, now: Millis) {
        self.late.take_if(|late| now - late.end > RECONNECT_TIME);
        if local.acceptor_ran_at.is_some_and(|at| now - at > ACCEPTOR_LAG_MAX) {
            self.late.get_or_insert(now..now).end = now;
        }
    }

    fn track_disconnects(&mut self, local: &mut LocalState, now: Millis) {
        local.disconnected.retain(|_, disconnected| now - disconnected.at <= RECONNECT_GRACE);
        self.mass_disconnected.retain(|_, at| now - *at <= STORM_DURATION_MAX);
        if local.disconnected.len() >= STORM_HOSTS {
            self.mass_disconnected
                .extend(local.disconnected.iter().map(|(host, Disconnect { at, .. })| (host.clone(), *at)));
        }
    }

    fn log_withheld(&mut self, now: Millis) {
        if self.withheld.is_empty() || self.warned_at.is_some_and(|warned_at| now - warned_at < WARN_INTERVAL) {
            return;
        }
        self.warned_at = Some(now);
        tracing::warn!(
            silent = self.withheld.len(),
            callers = self.recent_connects.len(),
            hung_up = self.mass_disconnected.len(),
            "silent hosts may only be waiting for this controller, so it does not vote them dead yet. After an outage this \
             passes; if it goes on, give the controller more processor time, or find out why agents lose their connections"
        );
    }
}

#[cfg(test)]
mod tests;
