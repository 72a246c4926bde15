//! Regular comparison of the members' digests. Each controller compares by itself, so that a leader whose state is wrong
//! cannot hide that.
//!
//! A wrong state must not spread. So a controller that the others have outvoted gives up the leadership, whose
//! snapshots would copy its state, and takes no backup. No member is added while states differ.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::join;
use quorumfence_machine::Cluster;
use quorumfence_machine::health::DigestComparison;
use quorumfence_machine::protection::Code;
use quorumfence_node_core::environment::Environment;
use quorumfence_raft::DigestRound;
use tokio::time::sleep;

use super::Protection;
use crate::service::{Error, Node};

/// Time from a controller's start to its first comparison. It has usually caught up by then.
const FIRST_AFTER: Duration = Duration::from_secs(5);

/// Time between two comparisons. Each reads the whole state of every member.
const INTERVAL: Duration = Duration::from_secs(30);

/// The same while they differ, so that a repair soon shows.
const INTERVAL_WHILE_DIFFERENT: Duration = Duration::from_secs(5);

/// How often a controller looks whether it leads although it is outvoted.
const LEADERSHIP_POLL: Duration = Duration::from_millis(500);

/// Time after a handover in which no other is tried. The successor may hand straight back because its own host is lost,
/// and somebody must lead for long enough to fence that.
const HANDOVER_PAUSE: Duration = Duration::from_secs(30);

/// The comparison that the verdict goes by.
#[derive(Debug, Default)]
pub(super) struct Comparison(Mutex<DigestComparison>);

impl Comparison {
    fn lock(&self) -> MutexGuard<'_, DigestComparison> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn get(&self) -> DigestComparison {
        self.lock().clone()
    }

    fn record(&self, round: &DigestRound, cluster: &Cluster) {
        let mut kept = self.lock();
        let members = round.answers.keys().copied().collect();
        let next = kept.followed_by(DigestComparison::new(round.digests()), cluster, &members);
        if next.shows_difference() && !kept.shows_difference() {
            let digests = Vec::from_iter(round.digests().iter().map(|(id, digest)| format!("{id}={digest}"))).join(" ");
            tracing::error!(at = %round.at, digests, "the controllers' states differ; see 'quorumfence status'");
        }
        *kept = next;
    }
}

fn cluster<E: Environment>(node: &Node<E>) -> Option<Cluster> {
    node.controller.replica().read(|state| state.cluster().cloned())
}

/// Compares the digests now. The next verdict has the result.
pub(in crate::service) async fn compare<E: Environment>(node: &Node<E>) -> DigestRound {
    let round = node.controller.replica().compare_digests().await;
    if let Some(cluster) = cluster(node) {
        node.assessor.digests.record(&round, &cluster);
    }
    round
}

/// Refuses, with the words of the finding, while the members' states are known to differ.
pub(in crate::service) async fn require_agreement<E: Environment>(node: &Node<E>) -> Result<(), Error> {
    if !node.assessor.digests.get().shows_difference() {
        return Ok(());
    }
    let verdict = Protection::current(node).await?;
    match verdict.health.findings.iter().find(|finding| finding.code == Code::StateDiffers) {
        Some(found) => {
            Err(Error::FailedPrecondition(format!("{}, so nothing was changed. {}", found.text, found.advice)))
        }
        // The member that differed has been removed.
        None => Ok(()),
    }
}

/// Returns whether a majority has found this controller's state wrong.
pub(in crate::service) fn is_outvoted<E: Environment>(node: &Node<E>) -> bool {
    let comparison = node.assessor.digests.get();
    if !comparison.shows_difference() {
        return false;
    }
    cluster(node).is_some_and(|cluster| comparison.outvoted(&cluster).contains(&node.controller.replica().id()))
}

/// Never returns.
pub(super) async fn follow<E: Environment>(node: &Node<E>) {
    join(compare_regularly(node), hand_over_while_outvoted(node)).await;
}

async fn compare_regularly<E: Environment>(node: &Node<E>) {
    sleep(FIRST_AFTER).await;
    loop {
        let status = node.controller.replica().status();
        let is_alone = status.voters.len() + status.learners.len() <= 1;
        if !is_alone || node.assessor.digests.get().shows_difference() {
            compare(node).await;
        }
        let differ = node.assessor.digests.get().shows_difference();
        sleep(if differ { INTERVAL_WHILE_DIFFERENT } else { INTERVAL }).await;
    }
}

/// If no other voter can take over, this controller goes on leading: a cluster without a leader recovers nothing.
async fn hand_over_while_outvoted<E: Environment>(node: &Node<E>) {
    let replica = node.controller.replica();
    loop {
        sleep(LEADERSHIP_POLL).await;
        if !is_outvoted(node) || !replica.status().leads {
            continue;
        }
        let Some(cluster) = cluster(node) else { continue };
        for successor in node.assessor.digests.get().trusted_voters(&cluster) {
            match replica.hand_over(Some(successor)).boxed().await {
                Ok(()) => {
                    tracing::warn!(%successor, "this controller's state differs, so it has given up the leadership");
                    sleep(HANDOVER_PAUSE).await;
                    break;
                }
                Err(error) => tracing::debug!(%successor, %error, "it cannot take the leadership"),
            }
        }
    }
}
