//! Tests in the background that Cinder and Neutron accept this controller's credential. A refusal takes Nova seconds,
//! which is longer than `doctor` waits.

use std::sync::Arc;
use std::time::Duration;

use quorumfence_drivers::hypervisor::nova::Nova;
use quorumfence_drivers::hypervisor::nova::diagnostics::AccessCheck;
use quorumfence_node_core::environment::Environment;
use tokio::sync::{Notify, watch};
use tokio::time::timeout;

use super::{Node, servers};

/// Time between two tests, and the same after a refusal.
const INTERVAL: Duration = Duration::from_secs(300);
const RETRY_INTERVAL: Duration = Duration::from_secs(30);

const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);

/// The results of the last test.
#[derive(Debug, Default)]
pub struct CloudAccess {
    checks: watch::Sender<Vec<AccessCheck>>,
    wanted: Notify,
}

impl CloudAccess {
    /// Has the test run now, and returns whether it has ended within the limit.
    pub(super) async fn test(&self, limit: Duration) -> bool {
        let mut checks = self.checks.subscribe();
        self.wanted.notify_one();
        timeout(limit, checks.changed()).await.is_ok()
    }

    /// Returns why an evacuation would fail.
    pub(crate) fn refusal(&self) -> Option<String> {
        self.checks.borrow().iter().find_map(|check| check.why_not.clone())
    }

    /// Returns why something could not be tested.
    pub(super) fn untested(&self) -> Option<String> {
        self.checks.borrow().iter().find_map(|check| check.untested.clone())
    }
}

/// Tests for as long as the cluster has a segment of Nova. Never returns.
pub(crate) async fn follow<E: Environment>(node: Arc<Node<E>>, nova: Arc<Nova>) {
    let access = &node.cloud_access;
    loop {
        servers::wait_for_nova_segment(&node).await;
        access.checks.send_replace(nova.check_dependencies(REQUEST_TIMEOUT).await);
        let pause = if access.refusal().is_some() { RETRY_INTERVAL } else { INTERVAL };
        drop(timeout(pause, access.wanted.notified()).await);
    }
}
