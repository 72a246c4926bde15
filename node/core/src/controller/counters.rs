//! What the replicated events add up to, for those who draw curves.
//!
//! Counted from the history that every controller applies, from where this one stood at its start. So nothing is counted
//! twice or left out when it starts anew, and each controller counts the same.

use std::collections::BTreeMap;

use quorumfence_machine::{
    Destination, Event, EventRecord, GuestEvent, HostId, Millis, Outcome, ProofClass, State, Token,
};

use super::Phases;

/// The bounds that durations are counted under, each with those below it.
pub const DURATIONS: [Millis; 9] = [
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

/// What the events since this controller's start add up to.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Tally {
    /// Fences that a proof ended, by its kind.
    pub proven: BTreeMap<ProofClass, u64>,
    /// From their decisions to their proofs.
    pub fence_durations: Durations,
    /// Attempts at a level that did not prove a host off, because a device refused.
    pub attempts_refused: u64,
    /// The same, because nobody knows what became of an order, or off was not read twice.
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
    /// Instances that found no place.
    pub parked: u64,
    /// From the decisions of fences that started something until nothing was on its way any more.
    pub recovery_durations: Durations,
    /// The phases before and behind a fence.
    pub phases: Phases,
    /// Each host's last fence that is among those: a recovery finishes again whenever something parked is tried.
    recovered: BTreeMap<HostId, Token>,
}

/// What this controller counted by itself since its start; no event tells of it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Noticed {
    /// How often another controller led than the one before.
    pub leader_changes: u64,
    /// Between two heartbeats of one boot, of all hosts.
    pub heartbeat_gaps: Durations,
    /// How often a host was silent for too long and was not condemned, because it may have been waiting for this controller.
    pub verdicts_withheld: u64,
    /// How often each kind of reason began to hold a host back while this controller led.
    pub blocked: BTreeMap<&'static str, u64>,
}

/// How long things took.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Durations {
    /// How many took no longer than each of [`DURATIONS`].
    pub within: [u64; DURATIONS.len()],
    /// How many there were.
    pub count: u64,
    /// All of them together.
    pub sum: Millis,
}

impl Tally {
    /// Counts one event. `state` is at least as new.
    #[expect(clippy::too_many_lines, reason = "one arm per event reads best in one table")]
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
            Event::RecoveryPlanned { to: Destination::Host { .. }, .. }
            | Event::EvacuationUnknown { .. }
            | Event::ClusterCreated { .. }
            | Event::SettingsChanged { .. }
            | Event::Armed { .. }
            | Event::Disarmed { .. }
            | Event::RearmPlanned { .. }
            | Event::PlacementChanged { .. }
            | Event::InstanceChanged { .. }
            | Event::PolicyChanged(_)
            | Event::HostChanged { .. }
            | Event::Rearmed
            | Event::JoinTokenCreated { .. }
            | Event::ReasonGiven { .. }
            | Event::JoinTokenRevoked { .. }
            | Event::PersonJoined { .. }
            | Event::CertificatesEnded { .. }
            | Event::AuthorityChanged { .. }
            | Event::ControllerJoined { .. }
            | Event::ControllerRetired { .. }
            | Event::ClusterUpgraded { .. }
            | Event::VotersChanged { .. }
            | Event::AgentJoined { .. }
            | Event::SegmentCreated { .. }
            | Event::SegmentChanged { .. }
            | Event::RecoveryChanged { .. }
            | Event::ServiceChanged { .. }
            | Event::SegmentDeleted { .. }
            | Event::HostReleased { .. }
            | Event::HostReported { .. }
            | Event::NotificationSettled { .. }
            | Event::HostEnrolled { .. }
            | Event::MaintenanceStarted { .. }
            | Event::MaintenanceEnded { .. }
            | Event::HostBooted { .. }
            | Event::HostAdmitted { .. }
            | Event::VoteCast { .. }
            | Event::HostLost { .. }
            | Event::HostRegained { .. }
            | Event::HostRebooted { .. }
            | Event::FenceDecided { .. }
            | Event::FenceNeedsHuman { .. }
            | Event::PermitGranted { .. }
            | Event::StormBrakeClosed { .. }
            | Event::InstanceRegistered { .. }
            | Event::InstanceMoved { .. }
            | Event::InstanceStray { .. }
            | Event::EvacuationPlanned { .. }
            | Event::EvacuationBegun { .. }
            | Event::RecoveryFinished { started: 0, .. } => {}
        }
    }
}

impl Durations {
    pub(super) fn add(&mut self, duration: Millis) {
        for (count, bound) in self.within.iter_mut().zip(DURATIONS) {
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
        let mut durations = Durations::default();
        for millis in [100, 101, 300_001] {
            durations.add(Millis(millis));
        }
        assert_eq!(durations, Durations { within: [1, 2, 2, 2, 2, 2, 2, 2, 2], count: 3, sum: Millis(300_202) });
    }
}
