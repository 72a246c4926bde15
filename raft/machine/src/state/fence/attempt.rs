//! Fence retries: the executor, time and level of the attempt after a failed one.
//!
//! | the failed attempt | the next attempt |
//! | --- | --- |
//! | was not allowed to send an order | comes after a pause; no failure is counted |
//! | leaves hope for its level | is at the same level, after a pause that doubles |
//! | was refused, had no effect, or was the level's last | is at the next level, at once |
//! | ended the last level | begins a new round after a long pause; an operator is called unless a fallback remains |
//!
//! One controller's route to a BMC may be broken while another's works. So after an unknown outcome the next voter
//! tries, and the slow rounds over all levels rotate through the voters. In the first round every level begins with
//! the leader, which commits fastest.
//!
//! Invariant: no failure ends a fence. Only a level that refused its password is left out, because BMCs lock accounts
//! (rule 11 in deploy/docs/safety.md).

use std::collections::BTreeSet;
use std::ops::Bound;

use super::{Fence, Permit, Stage, saturating_u8};
use crate::command::{OffSeen, Verdict};
use crate::device::Level;
use crate::event::Event;
use crate::id::ControllerId;
use crate::lifecycle::PasswordRetry;
use crate::outcome::{Doubt, Outcome, Refusal};
use crate::state::{Cluster, Host, State};
use crate::version::Version;

/// The facts about an attempt that choose the next one, if it has failed.
pub(super) struct Attempt {
    /// The failure that stands for the whole attempt.
    pub(super) why: Outcome<()>,
    /// Whether some device did not answer, or the permit ended before it was asked.
    in_doubt: bool,
    /// Whether its permit allowed only a reading, and some device answered without reading Off twice.
    only_read_on: bool,
    /// The voter that made it.
    executor: ControllerId,
    /// The level that it tried, from 0.
    level: u8,
    /// The number of levels that the host has.
    levels: usize,
    /// Whether the fence was paused when the result arrived.
    is_paused: bool,
    /// Whether Ceph's blocklist or the host's watchdog may still give the proof.
    has_fallback: bool,
    /// The voters whose vote says that the host reads Off.
    readers_of_off: BTreeSet<ControllerId>,
}

impl Attempt {
    /// Gathers the facts about the attempt under a permit. `failures` has an entry for each device not proven off.
    pub(super) fn assess(state: &State, fence: &Fence, permit: &Permit, failures: &[Outcome<()>]) -> Self {
        let host = state.host(&fence.host);
        Self {
            why: main_failure(state, failures),
            in_doubt: failures
                .iter()
                .any(|failure| matches!(failure, Outcome::Unknown(_) | Outcome::Refused(Refusal::PermitEnded))),
            only_read_on: *permit.read_only && failures.contains(&Outcome::Observed(())),
            executor: permit.executor,
            level: permit.level,
            levels: host.map(Host::levels).unwrap_or_default().len(),
            is_paused: state.fence_hold(fence).is_some(),
            has_fallback: host.is_some_and(|host| state.awaits_fallback(host, state.clock())),
            readers_of_off: readers_of_off(state, fence),
        }
    }

    /// Returns whether a device refused, so that the next level is tried at once.
    fn is_refusal(&self) -> bool {
        matches!(self.why, Outcome::Refused(refusal) if refusal != Refusal::PermitEnded)
    }

    /// Returns whether a read-only permit or a pause of the fence may be all that kept it from succeeding.
    fn was_held_back(&self) -> bool {
        self.only_read_on || (self.is_paused && self.in_doubt && !self.is_refusal())
    }
}

impl Fence {
    /// Plans the attempt after a failed one, and returns the events of the failure.
    pub(super) fn record_failure(&mut self, attempt: &Attempt, cluster: &Cluster) -> Vec<Event> {
        let was_working = self.stage == Stage::Working;
        // An attempt that was taken over from an absent voter counts as that voter's.
        let voter = self.executor.unwrap_or(attempt.executor);
        if attempt.was_held_back() {
            self.try_later(attempt.levels, cluster);
        } else if attempt.level == self.level {
            // A late result from another level does not count against the present one.
            self.count_failure(attempt, voter_after(&cluster.voters, voter), cluster);
        }
        // A read-only fence passes to a voter that has read Off. It goes round its levels, and each of them would
        // otherwise begin with a leader that cannot reach the device.
        if attempt.in_doubt
            && self.control.read_only
            && cluster.version >= Version::PASSES_TO_READERS
            && let Some(reader) = voter_after(&attempt.readers_of_off, voter)
        {
            self.executor = Some(reader);
        }

        let mut events = vec![Event::FenceAttemptFailed {
            host: self.host.clone(),
            token: self.token,
            level: attempt.level,
            why: attempt.why.clone(),
        }];
        if was_working && self.stage == Stage::NeedsHuman {
            events.push(Event::FenceNeedsHuman { host: self.host.clone(), token: self.token });
        }
        events
    }

    /// Moves on after an attempt that was not allowed to order. That is no failure of a device, and calls no person.
    fn try_later(&mut self, levels: usize, cluster: &Cluster) {
        let pause = cluster.settings.retry_pause.times(1 << self.attempt.min(10));
        self.not_before = cluster.clock.after(pause.min(cluster.settings.human_retry_pause));
        self.attempt += 1;
        if self.control.read_only {
            // The voters may have read Off at another level.
            self.level = self.next_level(levels).or(self.first_level(levels)).unwrap_or(0);
        }
    }

    /// Counts a failure against the present level, and then repeats that level or leaves it.
    fn count_failure(&mut self, attempt: &Attempt, next_voter: Option<ControllerId>, cluster: &Cluster) {
        self.attempt += 1;
        self.failed += 1;
        let has_next_level = self.next_level(attempt.levels).is_some();
        if attempt.has_fallback && !has_next_level {
            *self.devices.is_exhausted = true;
        }
        self.note_refusal(attempt, cluster);

        let is_futile = attempt.is_refusal() || attempt.why == Outcome::Unknown(Doubt::NoEffect);
        // A read-only fence began because some level reads Off, so it does not dwell on one that is silent.
        // Nor does one whose fallbacks wait until each level has failed.
        let hurries_on = has_next_level && (self.control.read_only || attempt.has_fallback);
        // Once an operator is called, each level gets one attempt in a round.
        let has_attempts_left = self.stage == Stage::Working && self.failed < cluster.settings.attempts_per_level;
        if is_futile || hurries_on || !has_attempts_left {
            self.leave_level(attempt, next_voter, cluster);
            return;
        }
        let doublings = (self.failed - 1).min(10);
        self.not_before = cluster.clock.after(cluster.settings.retry_pause.times(1 << doublings));
        if attempt.in_doubt {
            self.executor = next_voter;
        }
    }

    /// Goes on to the next level at once, or after the last level to the next round.
    fn leave_level(&mut self, attempt: &Attempt, next_voter: Option<ControllerId>, cluster: &Cluster) {
        self.failed = 0;
        // The time is always set before the level is chosen: it decides whether a refused password is due again.
        self.not_before = cluster.clock;
        if let Some(level) = self.next_level(attempt.levels) {
            self.level = level;
            let is_first_round = self.stage == Stage::Working && !*self.devices.is_exhausted;
            if is_first_round {
                self.executor = None;
            }
            return;
        }

        self.not_before = cluster.clock.after(cluster.settings.human_retry_pause);
        let skips_every_level = self.first_level(attempt.levels).is_none();
        if skips_every_level
            && let Some(first_retry) = self.devices.retries.values().map(|retry| retry.not_before).min()
        {
            self.not_before = first_retry;
        }
        self.level = self.first_level(attempt.levels).unwrap_or(0);
        self.executor = next_voter;
        if !attempt.has_fallback {
            self.stage = Stage::NeedsHuman;
        }
    }

    /// Records whether the present level is to be left out for a refusal, and until when.
    fn note_refusal(&mut self, attempt: &Attempt, cluster: &Cluster) {
        let refused_password = attempt.why == Outcome::Refused(Refusal::Credentials);
        // Before cluster version 4, any refusal rules a level out.
        if refused_password || (attempt.is_refusal() && cluster.version < Version::GENERAL_DEVICES) {
            self.refused.insert(self.level);
        }
        if cluster.version < Version::RETRIES_PASSWORDS {
            return;
        }
        if refused_password {
            let retry = self.devices.retries.entry(self.level).or_default();
            retry.refusals = retry.refusals.saturating_add(1);
            retry.not_before = cluster.clock.after(PasswordRetry::pause(retry.refusals));
        } else {
            // The count of refusals stays, because another failure does not show that the password works.
            self.refused.remove(&self.level);
        }
    }

    /// Remembers the devices that went from On to Off at this fence's order, and forgets one that ignored an order.
    pub(super) fn note_switched(&mut self, level: &Level, outcomes: &[Outcome<OffSeen>]) {
        for (device, outcome) in level.devices.iter().zip(outcomes) {
            if matches!(outcome, Outcome::Observed(seen) if seen.ordered) {
                self.devices.switched.insert(device.name());
            } else if *outcome == Outcome::Unknown(Doubt::NoEffect) {
                self.devices.switched.remove(&device.name());
            }
        }
    }

    /// Returns whether the next attempt must leave out a level, because that refused its password.
    pub(in crate::state) fn skips(&self, level: u8) -> bool {
        if !self.refused.contains(&level) {
            return false;
        }
        match self.devices.retries.get(&level) {
            Some(retry) => self.not_before < retry.not_before,
            // A refusal from before cluster version 5 has no retry.
            None => true,
        }
    }

    fn first_level(&self, levels: usize) -> Option<u8> {
        (0..saturating_u8(levels)).find(|level| !self.skips(*level))
    }

    fn next_level(&self, levels: usize) -> Option<u8> {
        (self.level.saturating_add(1)..saturating_u8(levels)).find(|level| !self.skips(*level))
    }

    /// Starts over at the first level, after a change of the host's levels or an operator's order. Returns whether an
    /// operator has become needed, because no level is left.
    pub(in crate::state) fn levels_changed(&mut self, levels: usize) -> bool {
        let was_working = match self.stage {
            Stage::Working => true,
            Stage::NeedsHuman => false,
            Stage::Proven { .. } => return false,
        };
        self.level = 0;
        self.failed = 0;
        self.attempt += 1;
        self.refused.clear();
        self.devices.retries.clear();
        self.not_before = self.decided;
        self.executor = None;
        self.stage = if levels == 0 { Stage::NeedsHuman } else { Stage::Working };
        // What the old devices say proves nothing. The permits' ends stay: a late order to them may still arrive.
        for permit in &mut self.permits {
            permit.ended = true;
        }
        was_working && levels == 0
    }
}

/// Returns the failure that stands for a whole attempt. A refusal outranks the others, and a refused password outranks
/// any other refusal, because its device must not be asked again soon.
fn main_failure(state: &State, failures: &[Outcome<()>]) -> Outcome<()> {
    let refused_password = Outcome::Refused(Refusal::Credentials);
    if state.protects_hosts() && failures.contains(&refused_password) {
        return refused_password;
    }
    if let Some(refusal) = failures.iter().find(|failure| matches!(failure, Outcome::Refused(_))) {
        return refusal.clone();
    }
    // An attempt can fail although no device did: an outcome may be missing, or the settings may not accept Off.
    failures.first().cloned().unwrap_or(Outcome::Observed(()))
}

/// Returns the voters whose vote says that a fence's host reads Off.
fn readers_of_off(state: &State, fence: &Fence) -> BTreeSet<ControllerId> {
    let Some(cluster) = state.cluster() else { return BTreeSet::new() };
    let Some(host) = state.host(&fence.host) else { return BTreeSet::new() };
    let readers =
        host.votes.iter().filter(|(voter, vote)| vote.verdict == Verdict::PoweredOff && cluster.voters.contains(voter));
    readers.map(|(voter, _)| *voter).collect()
}

/// Returns the voter that comes after this one, in a circle; `None` when there is no other.
fn voter_after(voters: &BTreeSet<ControllerId>, before: ControllerId) -> Option<ControllerId> {
    let after = voters.range((Bound::Excluded(before), Bound::Unbounded)).next();
    after.or(voters.first()).copied().filter(|next| *next != before)
}
