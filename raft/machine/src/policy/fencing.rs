//! Fencing policy: which lost hosts are fenced, and which fences a new boot proves.

use super::access::VoteCount;
use super::guard::{self, LimitCache};
use super::quorum::SurvivingVoters;
use super::report::{Decision, Reason};
use crate::state::unclear_since;
use crate::{Change, ClusterTime, Fence, Hold, Host, HostState, Proof, ProofClass, Stage, State};

pub(super) fn decide(
    state: &State,
    host: &Host,
    cache: &mut LimitCache,
    survivors: &mut SurvivingVoters,
    decision: &mut Decision,
) {
    match host.state {
        HostState::Lost { at, .. } => match guard::holds(state, host, cache).or_else(|| survivors.holds(state, host)) {
            None => decision.propose(Change::FenceDecide { host: host.id.clone(), lost_at: at }),
            Some(reason) => {
                let is_untripped = state.cluster().is_some_and(|cluster| cluster.storm.is_none());
                if reason == Reason::StormBrake && is_untripped {
                    decision.propose(Change::FenceDecide { host: host.id.clone(), lost_at: at });
                }
                decision.report.note(&host.id, reason);
            }
        },
        HostState::Fencing { token } => {
            if let Some(fence) = state.fence(&token) {
                check_new_boot(state, host, fence, decision);
            }
        }
        HostState::Up { .. } => {
            if let Some(reason) = why_not_lost(state, host, cache.clock) {
                decision.report.note(&host.id, reason);
            }
        }
        HostState::New | HostState::Fenced { .. } => {}
    }
}

/// Returns why a host is up although a majority misses its heartbeats.
fn why_not_lost(state: &State, host: &Host, clock: ClusterTime) -> Option<Reason> {
    if state.planned_stop(host, clock).is_some() {
        return Some(Reason::Host(Hold::PlannedStop));
    }
    let votes = VoteCount::of(state, host, clock);
    let hold =
        votes.missed_since(host).and(votes.objection()).filter(|hold| state.protects_hosts() && *hold != Hold::Heard);
    hold.map(Reason::Host)
        .or_else(|| unclear_since(state, host).map(|_| Reason::NobodyCanTell { host: host.id.clone() }))
}

fn check_new_boot(state: &State, host: &Host, fence: &Fence, decision: &mut Decision) {
    let new_boot = host.agent.as_ref().map(|agent| agent.boot).filter(|boot| Some(*boot) != fence.boot);
    if let Some(boot) = new_boot {
        if state.settings().proofs.contains(&ProofClass::NewBootId) {
            decision.propose(Change::FenceNewBoot { token: fence.token, boot });
        } else {
            decision.report.note(&host.id, Reason::ProofNotEnough { proof: Proof::NewBootId { boot } });
        }
        return;
    }
    if let Some(reason) = state.fence_hold(fence) {
        decision.report.note(&host.id, reason);
        return;
    }
    match fence.stage {
        Stage::NeedsHuman => decision.report.note(&host.id, Reason::NeedsHuman { token: fence.token }),
        Stage::Working | Stage::Proven { .. } => {}
    }
}
