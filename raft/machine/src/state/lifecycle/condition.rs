//! Host conditions for operators: what is the matter with a host, since when, and whether a person is needed (L4).

use super::QUARANTINE;
use crate::policy::access::VoteCount;
use crate::policy::guard::{self, LimitCache};
use crate::state::{Host, HostState, Stage, State};
use crate::{ClusterTime, ConditionKind, Hold, HostCondition, Millis, Reason, StopKind, failure_timeout};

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
        host.enrolment.as_ref()?;
        let condition = |kind, since, needs_person| Some(HostCondition { kind, since, needs_person });
        if matches!(host.state, HostState::Fenced { .. }) {
            return condition(ConditionKind::FencedButAlive, self.fenced_but_alive(host)?, true);
        }
        let votes = VoteCount::of(self, host, clock);
        match self.planned_stop(host, clock).filter(|_| host.life.order.is_none()) {
            Some(StopKind::Host) => return condition(ConditionKind::Rebooting, host.life.announced, false),
            Some(StopKind::Agent) if !votes.reads_off() => {
                return condition(ConditionKind::AgentStopped, host.life.announced, false);
            }
            Some(StopKind::Agent) | None => {}
        }
        let Some(since) = votes.missed_since(host) else {
            let since = ClusterTime(host.life.quarantined_until?.0.saturating_sub(QUARANTINE.0));
            return condition(ConditionKind::Quarantined, since, false);
        };
        let is_overdue = clock.since(since) > failure_timeout(self, host) + SETTLE;
        let kind = match votes.objection() {
            Some(Hold::Booting) => return condition(ConditionKind::Rebooting, since, false),
            _ if votes.reads_off() => ConditionKind::Off,
            Some(Hold::Heard) if !is_overdue => ConditionKind::Rebooting,
            Some(Hold::Heard | Hold::Answers) => ConditionKind::Degraded,
            Some(_) | None => ConditionKind::Silent,
        };
        let is_stuck = match host.state {
            HostState::Lost { .. } => guard::holds(self, host, cache).is_some_and(|reason| !passes_by_itself(&reason)),
            HostState::Fencing { token } => self.fence(&token).is_some_and(|fence| fence.stage == Stage::NeedsHuman),
            HostState::New | HostState::Up { .. } | HostState::Fenced { .. } => {
                kind == ConditionKind::Degraded && clock.since(since) > SETTLE
            }
        };
        let needs_person = if host.maintenance.is_some() {
            // Guests that were left on it are down, and the cluster will not recover them.
            host.agent.as_ref().is_some_and(|agent| !agent.running.is_empty())
                && clock.since(since) > self.stop_grace(host)
        } else {
            is_overdue || (is_stuck && kind != ConditionKind::Rebooting)
        };
        condition(kind, since, needs_person)
    }
}

fn passes_by_itself(reason: &Reason) -> bool {
    matches!(
        reason,
        Reason::FencesInFlight { .. }
            | Reason::Host(Hold::Waiting | Hold::PeersReturning | Hold::PlannedStop | Hold::Heard)
    )
}
