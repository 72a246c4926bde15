//! Fence retries: the executor, time and level of the attempt after a failed one.
//!
//! One controller's route to a BMC may be broken while another's works. So after an unknown outcome the next voter
//! tries, and the slow rounds over all levels rotate through the voters. Every level begins with the leader, which
//! commits fastest.

use std::collections::BTreeSet;
use std::ops::Bound;

use super::{Fence, Stage, saturating_u8};
use crate::state::{Cluster, Host};
use crate::{ClusterTime, ControllerId, Doubt, Level, OffSeen, Outcome, PasswordRetry, Refusal, Verdict, Version};

/// An attempt that did not prove its host off.
pub(super) struct FailedAttempt<'a> {
    /// The outcome to record in the event.
    pub(super) why: &'a Outcome<()>,
    /// Whether some device did not answer, or the permit ended before it was asked.
    pub(super) in_doubt: bool,
    /// Who made it.
    pub(super) executor: ControllerId,
    /// Whether Ceph's blocklist or the host's watchdog may still give the proof.
    pub(super) has_fallback: bool,
}

impl FailedAttempt<'_> {
    /// Returns whether a device refused, so that the next level is tried at once.
    pub(super) fn is_refusal(&self) -> bool {
        matches!(self.why, Outcome::Refused(refusal) if *refusal != Refusal::PermitEnded)
    }
}

impl Fence {
    /// Moves on after an attempt that was not allowed to order. That is no failure of a device, and calls no person.
    pub(super) fn try_later(&mut self, levels: usize, cluster: &Cluster) {
        let pause = cluster.settings.retry_pause.times(1 << self.attempt.min(10));
        self.not_before = cluster.clock.after(pause.min(cluster.settings.human_retry_pause));
        self.attempt += 1;
        if self.control.read_only {
            // The voters may have read Off at another level.
            self.level = self.next_level(levels).or(self.first_level(levels)).unwrap_or(0);
        }
    }

    /// Moves on after a failed attempt. Returns whether a person has become needed.
    pub(super) fn attempt_failed(&mut self, failed: FailedAttempt<'_>, levels: usize, cluster: &Cluster) -> bool {
        let Cluster { clock, settings, voters, version, .. } = cluster;
        // An attempt that was taken over from an absent voter counts as that voter's.
        let next = voter_after(voters, self.executor.unwrap_or(failed.executor));
        let is_working = self.stage == Stage::Working;
        self.attempt += 1;
        self.failed += 1;
        // A read-only fence began because some level reads Off, so it does not dwell on one that is silent.
        // Nor does one whose fallbacks wait until each level has failed.
        let passes_on = *failed.why == Outcome::Unknown(Doubt::NoEffect)
            || ((self.control.read_only || failed.has_fallback) && self.next_level(levels).is_some());
        *self.devices.is_exhausted |= failed.has_fallback && self.next_level(levels).is_none();
        if *version >= Version::RETRIES_PASSWORDS {
            self.note_password(*failed.why == Outcome::Refused(Refusal::Credentials), *clock);
        }
        if failed.is_refusal() {
            if *version < Version::GENERAL_DEVICES || *failed.why == Outcome::Refused(Refusal::Credentials) {
                self.refused.insert(self.level);
            }
        } else if self.failed < settings.attempts_per_level && is_working && !passes_on {
            let doublings = (self.failed - 1).min(10);
            self.not_before = clock.after(settings.retry_pause.times(1 << doublings));
            if failed.in_doubt {
                self.executor = next;
            }
            return false;
        }
        self.failed = 0;
        self.not_before = *clock;
        if let Some(next) = self.next_level(levels) {
            self.level = next;
            if is_working && !*self.devices.is_exhausted {
                self.executor = None;
            }
            return false;
        }
        self.not_before = clock.after(settings.human_retry_pause);
        if self.first_level(levels).is_none() {
            let first_retry = self.devices.retries.values().map(|retry| retry.not_before).min();
            self.not_before = first_retry.unwrap_or(self.not_before);
        }
        self.level = self.first_level(levels).unwrap_or(0);
        self.executor = next;
        if failed.has_fallback {
            return false;
        }
        self.stage = Stage::NeedsHuman;
        is_working
    }

    /// Gives a read-only fence to a voter that has read Off. Such a fence goes round its levels, and each of them would
    /// otherwise begin with a leader that cannot reach the device.
    pub(super) fn pass_to_reader(&mut self, unable: ControllerId, readers: &BTreeSet<ControllerId>) {
        if self.control.read_only {
            self.executor = voter_after(readers, unable).or(self.executor);
        }
    }

    /// The count outlasts other failures, which do not show that the password works.
    fn note_password(&mut self, is_refused: bool, clock: ClusterTime) {
        if !is_refused {
            self.refused.remove(&self.level);
            return;
        }
        let retry = self.devices.retries.entry(self.level).or_default();
        retry.refusals = retry.refusals.saturating_add(1);
        retry.not_before = clock.after(PasswordRetry::pause(retry.refusals));
    }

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
        self.refused.contains(&level)
            && self.devices.retries.get(&level).is_none_or(|retry| self.not_before < retry.not_before)
    }

    fn first_level(&self, levels: usize) -> Option<u8> {
        (0..saturating_u8(levels)).find(|level| !self.skips(*level))
    }

    fn next_level(&self, levels: usize) -> Option<u8> {
        (self.level.saturating_add(1)..saturating_u8(levels)).find(|level| !self.skips(*level))
    }

    /// Starts over when the host is enrolled again. Returns whether an operator has become needed, because no level is
    /// left.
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

/// Returns the voters whose vote says that a host reads Off.
pub(super) fn readers_of_off(host: Option<&Host>, cluster: &Cluster) -> BTreeSet<ControllerId> {
    let votes = host.into_iter().flat_map(|host| &host.votes);
    let readers = votes.filter(|(voter, vote)| vote.verdict == Verdict::PoweredOff && cluster.voters.contains(voter));
    readers.map(|(voter, _)| *voter).collect()
}

/// Returns the voter that comes after this one, in a circle; `None` when there is no other.
fn voter_after(voters: &BTreeSet<ControllerId>, before: ControllerId) -> Option<ControllerId> {
    let after = voters.range((Bound::Excluded(before), Bound::Unbounded)).next();
    after.or(voters.first()).copied().filter(|next| *next != before)
}
