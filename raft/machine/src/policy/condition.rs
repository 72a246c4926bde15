//! Host conditions: what is the matter with a host, since when, and whether a person is needed (L4). The plans of losses
//! pass such a host over, and `health` puts its condition into words.

use crate::lifecycle::{ConditionKind, Hold, HostCondition, StopKind};
use crate::reason::Reason;
use crate::state::fence::access::VoteCount;
use crate::state::fence::limits::{self, LimitCache};
use crate::state::lifecycle::QUARANTINE;
use crate::state::{Host, HostState, Stage, State, failure_timeout};
use crate::time::{ClusterTime, Millis};

/// Agents reconnect, and a new boot reports, well within this time.
const SETTLE: Millis = Millis(30_000);

impl State {
    /// Returns the condition of an enrolled host; `None` if it is well, or fenced and off.
    pub fn host_condition(&self, host: &Host, clock: ClusterTime) -> Option<HostCondition> {
        self.condition(host, clock, &mut LimitCache::at(clock))
    }

    /// Returns every host that has a condition. It counts each segment once, however many of its hosts are lost.
    pub fn host_conditions(&self, clock: ClusterTime) -> Vec<(&Host, HostCondition)> {
        let mut cache = LimitCache::at(clock);
        self.hosts_in_question().filter_map(|host| Some((host, self.condition(host, clock, &mut cache)?))).collect()
    }

    fn condition(&self, host: &Host, clock: ClusterTime, cache: &mut LimitCache) -> Option<HostCondition> {
        // No controller watches a host that is not enrolled.
        host.enrolment.as_ref()?;
        if matches!(host.state, HostState::Fenced { .. }) {
            let since = self.fenced_but_alive(host)?;
            return Some(HostCondition { kind: ConditionKind::FencedButAlive, since, needs_person: true });
        }
        let votes = VoteCount::of(self, host, clock);
        if let Some(kind) = planned_stop_kind(self, host, &votes, clock) {
            return Some(HostCondition { kind, since: host.life.announced, needs_person: false });
        }
        let Some(since) = votes.missed_since(host) else { return quarantine_condition(host) };

        // From here on, a majority misses the heartbeats of the admitted boot.
        let missed_for = clock.since(since);
        let is_overdue = missed_for > failure_timeout(self, host) + SETTLE;
        let kind = match votes.objection() {
            // It read Off and is on again, so it has the stop grace to boot.
            Some(Hold::Booting) => {
                return Some(HostCondition { kind: ConditionKind::Rebooting, since, needs_person: false });
            }
            _ if votes.reads_off() => ConditionKind::Off,
            // Heartbeats that arrive meanwhile are taken for those of a new boot that has yet to be admitted.
            Some(Hold::Heard) if !is_overdue => ConditionKind::Rebooting,
            Some(Hold::Heard | Hold::Answers) => ConditionKind::Degraded,
            Some(_) | None => ConditionKind::Silent,
        };
        let is_stuck = match host.state {
            HostState::Lost { .. } => {
                limits::reason_to_hold_fence(self, host, cache).is_some_and(|reason| !passes_by_itself(&reason))
            }
            HostState::Fencing { token } => self.fence(&token).is_some_and(|fence| fence.stage == Stage::NeedsHuman),
            HostState::New | HostState::Up { .. } | HostState::Fenced { .. } => {
                kind == ConditionKind::Degraded && missed_for > SETTLE
            }
        };
        let needs_person = if host.maintenance.is_some() {
            // Guests that were left on it are down, and the cluster will not recover them.
            let has_guests = host.agent.as_ref().is_some_and(|agent| !agent.running.is_empty());
            has_guests && missed_for > self.stop_grace(host)
        } else {
            is_overdue || (is_stuck && kind != ConditionKind::Rebooting)
        };
        Some(HostCondition { kind, since, needs_person })
    }
}

/// Returns the condition of a host whose silence is explained by a stop that it announced.
fn planned_stop_kind(state: &State, host: &Host, votes: &VoteCount, clock: ClusterTime) -> Option<ConditionKind> {
    // An operator's order to fence does not wait for the grace.
    if host.life.order.is_some() {
        return None;
    }
    match state.planned_stop(host, clock)? {
        StopKind::Host => Some(ConditionKind::Rebooting),
        // A stop of the agent alone does not explain why the host is off.
        StopKind::Agent if votes.reads_off() => None,
        StopKind::Agent => Some(ConditionKind::AgentStopped),
    }
}

fn quarantine_condition(host: &Host) -> Option<HostCondition> {
    let until = host.life.quarantined_until?;
    let since = ClusterTime(until.0.saturating_sub(QUARANTINE.0));
    Some(HostCondition { kind: ConditionKind::Quarantined, since, needs_person: false })
}

/// Returns whether a reason that holds a fence back ends without an operator's help.
fn passes_by_itself(reason: &Reason) -> bool {
    matches!(
        reason,
        Reason::FencesInFlight { .. }
            | Reason::Host(Hold::Waiting | Hold::PeersReturning | Hold::PlannedStop | Hold::Heard)
    )
}
