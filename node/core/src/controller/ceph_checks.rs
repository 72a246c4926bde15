//! Periodic check of this controller's access to the Ceph clusters in which segments blocklist their hosts.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use quorumfence_machine::{CephAccess, Millis};
use quorumfence_raft::{Clock, Runtime};

use super::Shared;
use super::executor::blocklist;
use crate::environment::Environment;

/// Ceph's audit log notes each check.
const INTERVAL: Millis = Millis(300_000);

/// The same after a failure, which an operator may be repairing.
const RETRY_INTERVAL: Millis = Millis(15_000);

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
    let mut next_checks: BTreeMap<CephAccess, Millis> = BTreeMap::new();
    loop {
        let wanted: BTreeSet<CephAccess> = shared
            .replica
            .read(|state| state.segments().filter_map(|segment| segment.policy.fencing.ceph.0.clone()).collect());
        next_checks.retain(|access, _| wanted.contains(access));
        shared.local().ceph_checks.retain(|access, _| wanted.contains(access));
        for access in &wanted {
            if next_checks.get(access).is_some_and(|next| shared.clock.now() < *next) {
                continue;
            }
            let result = check(shared, access).await;
            next_checks
                .insert(access.clone(), shared.clock.now() + if result.is_ok() { INTERVAL } else { RETRY_INTERVAL });
            shared.local().ceph_checks.insert(access.clone(), result.err().unwrap_or_default());
        }
        if !wanted.is_empty() {
            E::Runtime::sleep(TICK).await;
        } else if events.changed().await.is_err() {
            return;
        }
    }
}

async fn check<E: Environment>(shared: &Shared<E>, access: &CephAccess) -> Result<(), String> {
    blocklist::open(shared, access).await?.check().await
}
