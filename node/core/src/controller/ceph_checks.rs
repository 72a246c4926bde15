//! Periodic check of this controller's access to the Ceph clusters in which segments blocklist their hosts.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use quorumfence_machine::{CephAccess, Millis};
use quorumfence_raft::{Clock, Runtime};

use super::Shared;
use super::executor::blocklist;
use crate::environment::Environment;

/// How often the metadata servers are read, which an orchestrator may move at any time.
const INTERVAL: Millis = Millis(30_000);

/// How often the key is tried. Ceph's audit log notes each time.
const KEY_INTERVAL: Millis = Millis(300_000);

/// The interval of both after a failure, which an operator may be repairing.
const RETRY_INTERVAL: Millis = Millis(15_000);

/// What this controller knows about one cluster.
#[derive(Debug, Clone, Default)]
pub(crate) struct CephCheck {
    /// Why it could not blocklist a host there; empty if it could.
    pub(crate) problem: String,
    /// The addresses of the metadata servers, as they were last read.
    pub(crate) metadata_servers: BTreeSet<String>,
    next: Millis,
    next_key_check: Millis,
}

/// How often the segments are searched for new clusters.
const TICK: Duration = Duration::from_secs(1);

/// Checks until the controller stops.
pub(super) async fn run<E: Environment>(shared: Arc<Shared<E>>) {
    tokio::select! {
        biased;
        () = shared.stop.stopped() => {}
        () = check_regularly(&shared) => {}
    }
}

async fn check_regularly<E: Environment>(shared: &Shared<E>) {
    let mut events = shared.replica.events();
    loop {
        let wanted: BTreeSet<CephAccess> = shared
            .replica
            .read(|state| state.segments().filter_map(|segment| segment.policy.fencing.ceph.0.clone()).collect());
        shared.local().ceph_checks.retain(|access, _| wanted.contains(access));
        for access in &wanted {
            let mut known = shared.local().ceph_checks.get(access).cloned().unwrap_or_default();
            if shared.clock.now() < known.next {
                continue;
            }
            let result = check(shared, access, &mut known).await;
            known.next = shared.clock.now() + if result.is_ok() { INTERVAL } else { RETRY_INTERVAL };
            known.problem = result.err().unwrap_or_default();
            shared.local().ceph_checks.insert(access.clone(), known);
        }
        if !wanted.is_empty() {
            E::Runtime::sleep(TICK).await;
        } else if events.changed().await.is_err() {
            return;
        }
    }
}

async fn check<E: Environment>(shared: &Shared<E>, access: &CephAccess, known: &mut CephCheck) -> Result<(), String> {
    let mut session = blocklist::open(shared, access).await?;
    if shared.clock.now() >= known.next_key_check || !known.problem.is_empty() {
        session.check().await?;
        known.next_key_check = shared.clock.now() + KEY_INTERVAL;
    }
    known.metadata_servers = session.metadata_servers().await?;
    Ok(())
}
