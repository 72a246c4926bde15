//! Stops a controller that runs from a copy of another's directory (rule 80 in deploy/docs/safety.md).

use std::time::Duration;

use futures_util::FutureExt;
use quorumfence_raft::{Environment, Replica};

/// The original may have been down when its copy started, so the check is repeated.
const INTERVAL: Duration = Duration::from_secs(5);

/// Never returns.
pub(super) async fn follow<E: Environment>(replica: Replica<E>) {
    loop {
        replica.end_if_copy().boxed().await;
        tokio::time::sleep(INTERVAL).await;
    }
}
