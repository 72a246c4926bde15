//! The executor's use of the log: waiting for a time on the cluster's clock, and committing results.

use std::time::Duration;

use quorumfence_machine::{Actor, Change, ClusterTime, Millis};
use quorumfence_raft::{Failpoint, ProposeError, Runtime};

use crate::controller::Shared;
use crate::environment::{self, Environment};

/// Pause before a result is proposed again.
const RESULT_PAUSE: Duration = Duration::from_millis(100);

/// Pause between two readings of a cluster clock that is not running here.
const CLOCK_POLL: Millis = Millis(100);

/// Waits until `moment` on the cluster's clock, as this leader continues it.
pub(crate) async fn wait_for_cluster_time<E: Environment>(shared: &Shared<E>, moment: ClusterTime) {
    loop {
        // No cluster time means that this node does not lead, so this task is about to be dropped.
        let left = shared.replica.cluster_time().map_or(CLOCK_POLL, |time| moment.since(time));
        if left == Millis::ZERO {
            return;
        }
        E::Runtime::sleep(left.into()).await;
    }
}

/// Proposes a result with one request id until its outcome is known. Dropped when the leadership ends.
pub(crate) async fn report_result<E: Environment>(shared: &Shared<E>, change: Change) {
    let (by, request) = (Actor::Controller(shared.replica.id()), environment::request::<E>());
    loop {
        E::pass(Failpoint::ResultBeforePropose).await;
        match shared.replica.propose(by.clone(), Some(request), change.clone()).await {
            Ok(_) => return,
            Err(ProposeError::Rejected(rejected)) => {
                tracing::info!(%rejected, "a result was rejected as out of date");
                return;
            }
            Err(ProposeError::Stopped) => return,
            Err(error @ (ProposeError::NotLeader(_) | ProposeError::Unknown(_))) => {
                tracing::warn!(%error, "a result is not in the log; it is proposed again");
                E::Runtime::sleep(RESULT_PAUSE).await;
            }
        }
    }
}
