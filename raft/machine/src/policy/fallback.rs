//! The leader's decisions about fallbacks: changes of leases, and the proof by one that has run out.

use super::quorum::SurvivingVoters;
use super::report::{Decision, Reason};
use crate::state::fallback::{self, lease};
use crate::{
    Change, ClusterTime, FallbackStep, Hold, Host, HostState, HostStep, LeaseStage, Millis, State, Uncertainty,
    Verdict, View,
};

pub(super) fn decide(
    state: &State,
    view: &View,
    (now, clock): (Millis, ClusterTime),
    survivors: &mut SurvivingVoters,
    decision: &mut Decision,
) {
    let is_opted_in = state.segments().any(|segment| !segment.policy.fencing.is_unset());
    let all = is_opted_in.then(|| state.hosts()).into_iter().flatten();
    let leftovers = (!is_opted_in).then(|| state.hosts_with_fallback_work()).into_iter().flatten();
    for host in all.chain(leftovers) {
        let may_reset = || {
            survivors
                .reserve_power_off(state, host)
                .inspect_err(|why| decision.report.note(&host.id, why.clone()))
                .is_ok()
        };
        let step = if fallback::can_advance(state, host, clock, may_reset) {
            Some(FallbackStep::Advance)
        } else {
            after_the_wait(state, host, view, now, clock)
        };
        if let Some(step) = step {
            decision.propose(Change::Host { host: host.id.clone(), step: HostStep::Fallback(step) });
        }
        let is_open = matches!(host.state, HostState::Fencing { .. }) || host.is_only_blocklisted();
        match host.lease().map(|lease| lease.stage).filter(|_| is_open) {
            Some(LeaseStage::Revoked) => decision.report.note(&host.id, Reason::Host(Hold::MailboxOpen)),
            Some(LeaseStage::Closed) => decision.report.note(&host.id, Reason::Host(Hold::LeaseRunsOut)),
            Some(LeaseStage::Offered | LeaseStage::Armed) | None => {}
        }
    }
}

/// Returns what follows from a lease that has run out.
fn after_the_wait(state: &State, host: &Host, view: &View, now: Millis, clock: ClusterTime) -> Option<FallbackStep> {
    let lease = lease::run_out(host, clock)?;
    // Only this leader's own clock counts, so a new leader waits again.
    view.leading.filter(|(since, _)| now - *since >= lease.wait())?;
    let epoch = lease.epoch();
    // The vote of a controller that does not answer may be from before the reset.
    let mut verdicts = view.answering.iter().filter_map(|voter| host.votes.get(voter)).map(|vote| vote.verdict);
    if verdicts.clone().any(|verdict| verdict == Verdict::Alive { boot: lease.grant.mailbox.boot }) {
        return Some(FallbackStep::Refute { epoch });
    }
    let may_run = verdicts.any(|verdict| {
        matches!(verdict, Verdict::CannotTell(Uncertainty::AgentSilent | Uncertainty::RunsThere | Uncertainty::Writing))
    });
    (!may_run && lease::is_awaited(state, host)).then_some(FallbackStep::Expire { epoch })
}
