//! In-flight proposals of the leader, at most one per subject.

use std::collections::BTreeMap;

use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use quorumfence_machine::{Actor, Change, HostId, LogIndex, Millis, PlacementChange, Token};
use quorumfence_raft::{Failpoint, ProposeError, Replica};

use crate::environment::Environment;

/// Concurrent proposals. More wait for the next decision.
const IN_FLIGHT_MAX: usize = 128;

/// A change that was rejected is not proposed again for this long, should the decision stay the same.
const REJECTED_PAUSE: Millis = Millis(1000);

/// The subject of a change. Only one change per subject is in flight: a second would have been decided without the
/// outcome of the first.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ProposalKey {
    Fence(HostId),
    NewBoot(Token),
    Admission(HostId),
    Recovery(Token),
    Report(HostId),
    Notification(LogIndex),
    Reserve(HostId),
    Lifecycle(HostId),
    Rearm,
    Queue,
    Reconcile,
    Gates,
    /// One for all hosts: each step counts on room that another could take.
    Relocation,
}

/// A proposal that ended.
#[derive(Debug)]
pub(super) struct ProposalResult {
    pub(super) about: ProposalKey,
    pub(super) result: Result<LogIndex, ProposeError>,
}

#[derive(Default)]
pub(super) struct Proposals {
    in_flight: BTreeMap<ProposalKey, Change>,
    rejected: BTreeMap<ProposalKey, (Change, Millis)>,
    ended: FuturesUnordered<BoxFuture<'static, ProposalResult>>,
}

impl Proposals {
    /// Proposes a change. Returns false when it has to wait for another one, or was rejected a moment ago.
    pub(super) fn offer<E: Environment>(
        &mut self,
        replica: &Replica<E>,
        by: Actor,
        change: Change,
        now: Millis,
    ) -> bool {
        let Some(about) = about(&change) else {
            tracing::error!(?change, "the policy decided something that is not the leader's to propose");
            return false;
        };
        if !self.has_room(&about, &change, now) {
            return false;
        }
        self.in_flight.insert(about.clone(), change.clone());
        let replica = replica.clone();
        let proposal = async move {
            E::pass(Failpoint::DecisionBeforePropose).await;
            let result = replica.propose(by, None, change).await.map(|(at, _)| at);
            ProposalResult { about, result }
        };
        self.ended.push(proposal.boxed());
        true
    }

    /// Returns how many more proposals may be in flight.
    pub(super) fn room(&self) -> usize {
        IN_FLIGHT_MAX.saturating_sub(self.in_flight.len())
    }

    /// Returns whether a plan of a recovery is under way.
    pub(super) fn is_planning(&self) -> bool {
        self.in_flight.keys().any(|about| matches!(about, ProposalKey::Recovery(_)))
    }

    /// Waits for the next proposal that ends; for ever when there is none.
    pub(super) async fn next_ended(&mut self) -> ProposalResult {
        match self.ended.next().await {
            Some(ended) => ended,
            None => std::future::pending().await,
        }
    }

    /// Records a proposal's result. A failed change is decided again, since the state did not change.
    pub(super) fn ended(&mut self, ended: ProposalResult, now: Millis) {
        let Some(change) = self.in_flight.remove(&ended.about) else { return };
        match ended.result {
            Ok(_) => {}
            Err(ProposeError::Rejected(rejected)) => {
                tracing::info!(about = ?ended.about, %rejected, "a change was rejected");
                self.rejected.insert(ended.about, (change, now));
            }
            Err(error @ (ProposeError::NotLeader(_) | ProposeError::Unknown(_) | ProposeError::Stopped)) => {
                tracing::warn!(about = ?ended.about, %error, "a change may not be in the log");
            }
        }
    }

    fn has_room(&mut self, about: &ProposalKey, change: &Change, now: Millis) -> bool {
        self.rejected.retain(|_, (_, at)| now - *at < REJECTED_PAUSE);
        let was_rejected = self.rejected.get(about).is_some_and(|(rejected, _)| rejected == change);
        !was_rejected && !self.in_flight.contains_key(about) && self.in_flight.len() < IN_FLIGHT_MAX
    }
}

#[expect(clippy::wildcard_enum_match_arm, reason = "a leader proposes only these changes")]
fn about(change: &Change) -> Option<ProposalKey> {
    match change {
        Change::FenceDecide { host, .. } => Some(ProposalKey::Fence(host.clone())),
        Change::FenceNewBoot { token, .. } => Some(ProposalKey::NewBoot(*token)),
        Change::HostAdmit { host, .. } => Some(ProposalKey::Admission(host.clone())),
        Change::RecoveryPlan { token, .. } => Some(ProposalKey::Recovery(*token)),
        Change::AgentReport { host, .. } => Some(ProposalKey::Report(host.clone())),
        Change::NotificationSettle { notification } => Some(ProposalKey::Notification(*notification)),
        Change::Host { host, .. } => Some(ProposalKey::Lifecycle(host.clone())),
        Change::Placement(PlacementChange::Queue(_)) => Some(ProposalKey::Queue),
        Change::Placement(PlacementChange::Gates(_)) => Some(ProposalKey::Gates),
        Change::Placement(_) => Some(ProposalKey::Relocation),
        Change::Rearm => Some(ProposalKey::Rearm),
        Change::Reconcile(_) => Some(ProposalKey::Reconcile),
        Change::HostService { host, .. } => Some(ProposalKey::Reserve(host.clone())),
        _ => None,
    }
}
