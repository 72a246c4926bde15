//! Counters and histograms for metrics.
//!
//! Event counters follow the replicated history from this controller's position at startup. A restart therefore neither
//! repeats nor skips an event, and all controllers count alike.

use std::collections::BTreeMap;

use quorumfence_machine::{
    Destination, Event, EventRecord, GuestEvent, HostId, Millis, Outcome, ProofClass, State, Token,
};

use super::Phases;

/// Upper bounds of the cumulative histogram buckets.
pub const DURATION_BUCKETS: [Millis; 9] = [
    Millis(100),
    Millis(500),
    Millis(1000),
    Millis(2000),
    Millis(5000),
    Millis(10_000),
    Millis(30_000),
    Millis(60_000),
    Millis(300_000),
];

/// Counters of the replicated events since this controller started.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct EventCounters {
    /// Completed fences, by class of proof.
    pub proven: BTreeMap<ProofClass, u64>,
    /// Time from fence decision to proof.
    pub fence_durations: DurationHistogram,
    /// Attempts at a level that did not prove a host off, because a device refused.
    pub attempts_refused: u64,
    /// Attempts that failed because an order's outcome is unknown, or off was not read twice.
    pub attempts_unclear: u64,
    /// Instances that run again elsewhere.
    pub started: u64,
    /// Starts that an agent refused.
    pub starts_refused: u64,
    /// Second copies of guests that were stopped.
    pub second_copies_stopped: u64,
    /// Copies that were stopped while no other ran (S10).
    pub only_copies_stopped: u64,
    /// Recoveries that left host-local state behind (S11).
    pub state_left_behind: u64,
    /// Instances for which no target host was found.
    pub parked: u64,
    /// Time from fence decision to the end of a recovery that started at least one instance.
    pub recovery_durations: DurationHistogram,
    /// The phases before and after a fence.
    pub phases: Phases,
    /// Each host's last timed fence. A recovery finishes again whenever a parked instance is retried.
    recovered: BTreeMap<HostId, Token>,
}

/// Counters of local observations, which have no replicated event.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct LocalCounters {
    /// Changes of leader.
    pub leader_changes: u64,
    /// Gaps between heartbeats of one boot, over all hosts.
    pub heartbeat_gaps: DurationHistogram,
    /// Dead votes that the overload guard withheld.
    pub verdicts_withheld: u64,
    /// How often each kind of reason began to hold a host back while this controller led.
    pub blocked: BTreeMap<&'static str, u64>,
}

/// A histogram of durations.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct DurationHistogram {
    /// How many took no longer than each of [`DURATION_BUCKETS`].
    pub within: [u64; DURATION_BUCKETS.len()],
    /// Number of samples.
    pub count: u64,
    /// Sum of all samples.
    pub sum: Millis,
}

impl EventCounters {
    /// Counts one event. `state` is at least as new.
    #[expect(clippy::wildcard_enum_match_arm, reason = "few events are counted")]
    pub fn count(&mut self, record: &EventRecord, state: &State) {
        self.phases.count(record, state);
        match &record.event {
            Event::HostFenced { token, proof, .. } => {
                *self.proven.entry(proof.class()).or_default() += 1;
                if let Some(fence) = state.fence(token) {
                    self.fence_durations.add(record.clock.since(fence.decided));
                }
            }
            Event::FenceAttemptFailed { why: Outcome::Refused(_), .. } => self.attempts_refused += 1,
            Event::FenceAttemptFailed { why: Outcome::Observed(()) | Outcome::Unknown(_), .. } => {
                self.attempts_unclear += 1
            }
            Event::InstanceStarted { .. } | Event::InstanceEvacuated { .. } => self.started += 1,
            Event::RecoveryFinished { host, token, started: 1.., .. } => {
                if self.recovered.get(host) < Some(token)
                    && let Some(fence) = state.fence(token)
                {
                    self.recovered.insert(host.clone(), *token);
                    self.recovery_durations.add(record.clock.since(fence.decided));
                }
            }
            Event::InstanceChanged { what: GuestEvent::CopyStopped { was_only: false }, .. } => {
                self.second_copies_stopped += 1
            }
            Event::InstanceChanged { what: GuestEvent::CopyStopped { was_only: true }, .. } => {
                self.only_copies_stopped += 1
            }
            Event::InstanceChanged { what: GuestEvent::StateLeftBehind(_), .. } => self.state_left_behind += 1,
            Event::StartRefused { .. } => self.starts_refused += 1,
            Event::RecoveryPlanned { to: Destination::Parked(_), .. } | Event::InstanceStays { .. } => self.parked += 1,
            _ => {}
        }
    }
}

impl DurationHistogram {
    pub(super) fn add(&mut self, duration: Millis) {
        for (count, bound) in self.within.iter_mut().zip(DURATION_BUCKETS) {
            *count += u64::from(duration <= bound);
        }
        self.count += 1;
        self.sum = self.sum + duration;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duration_counts_under_every_bound_that_it_keeps() {
        let mut durations = DurationHistogram::default();
        for millis in [100, 101, 300_001] {
            durations.add(Millis(millis));
        }
        assert_eq!(
            durations,
            DurationHistogram { within: [1, 2, 2, 2, 2, 2, 2, 2, 2], count: 3, sum: Millis(300_202) }
        );
    }
}
