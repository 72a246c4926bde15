//! Regular comparison of the members' digests. Each controller compares by itself, so that a leader whose state is wrong
//! cannot hide that.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use quorumfence_machine::health::DigestComparison;
use quorumfence_node_core::environment::Environment;
use quorumfence_raft::DigestRound;
use tokio::time::sleep;

use crate::service::Node;

/// Time from a controller's start to its first comparison. It has usually caught up by then.
const FIRST_AFTER: Duration = Duration::from_secs(5);

/// Time between two comparisons. Each reads the whole state of every member.
const INTERVAL: Duration = Duration::from_secs(30);

/// The comparison that the verdict goes by.
#[derive(Debug, Default)]
pub(super) struct Comparison(Mutex<DigestComparison>);

impl Comparison {
    pub(super) fn get(&self) -> DigestComparison {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn record(&self, round: &DigestRound) {
        let mut kept = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let members = round.answers.keys().copied().collect();
        let next = kept.followed_by(DigestComparison::new(round.digests()), &members);
        if next.shows_difference() && !kept.shows_difference() {
            let digests = Vec::from_iter(round.digests().iter().map(|(id, digest)| format!("{id}={digest}"))).join(" ");
            tracing::error!(at = %round.at, digests, "the controllers' states differ; see 'quorumfence status'");
        }
        *kept = next;
    }
}

/// Compares the digests now. The next verdict has the result.
pub(in crate::service) async fn compare<E: Environment>(node: &Node<E>) -> DigestRound {
    let round = node.controller.replica().compare_digests().await;
    node.assessor.digests.record(&round);
    round
}

/// Never returns.
pub(super) async fn follow<E: Environment>(node: &Node<E>) {
    sleep(FIRST_AFTER).await;
    loop {
        let status = node.controller.replica().status();
        if status.voters.len() + status.learners.len() > 1 {
            compare(node).await;
        }
        sleep(INTERVAL).await;
    }
}
