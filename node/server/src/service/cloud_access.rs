//! Tests in the background that Cinder and Neutron accept this controller's credential, lists Nova's compute
//! services, and looks for another Masakari. A refusal takes Nova seconds, which is longer than `doctor` waits.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::join3;
use quorumfence_drivers::hypervisor::nova::Nova;
use quorumfence_drivers::hypervisor::nova::diagnostics::AccessCheck;
use quorumfence_drivers::hypervisor::nova::names::similar;
use quorumfence_machine::health::{CloudCheck, ServiceMismatch};
use quorumfence_machine::{HostId, State};
use quorumfence_node_core::environment::Environment;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout};

use super::other_masakari::OtherMasakari;
use super::{Node, servers};

/// Time between two tests, and the same after a refusal.
pub(super) const INTERVAL: Duration = Duration::from_secs(300);
pub(super) const RETRY_INTERVAL: Duration = Duration::from_secs(30);

pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);

/// The results of the last test.
#[derive(Debug, Default)]
pub struct CloudAccess {
    checks: watch::Sender<Vec<AccessCheck>>,
    /// The hosts of Nova's compute services, or why it did not list them; `None` until it has answered.
    services: watch::Sender<Option<Result<Vec<String>, String>>>,
    /// Whether clouds.yaml said to accept any certificate, when the services were last listed.
    is_unverified: AtomicBool,
    pub(super) other_masakari: OtherMasakari,
    wanted: Notify,
}

impl CloudAccess {
    /// Has the test run now, and returns whether it has ended within the limit.
    pub(super) async fn test(&self, limit: Duration) -> bool {
        let mut checks = self.checks.subscribe();
        self.wanted.notify_one();
        timeout(limit, checks.changed()).await.is_ok()
    }

    /// Asks Nova for its compute services, and keeps the answer. Returns `None` if none came in time.
    pub(super) async fn list_services(&self, nova: &Nova, limit: Duration) -> Option<Result<Vec<String>, String>> {
        self.is_unverified.store(nova.is_unverified(), Ordering::Relaxed);
        let listed = nova.compute_services(limit).await?;
        self.services.send_replace(Some(listed.clone()));
        Some(listed)
    }

    /// Returns the last results, for the verdict.
    pub(super) fn check(&self, state: &State) -> CloudCheck {
        let is_unverified = self.is_unverified.load(Ordering::Relaxed);
        let mut check = CloudCheck { is_unverified, untested: self.untested(), ..Default::default() };
        match &*self.services.borrow() {
            Some(Ok(services)) => check.mismatches = Some(mismatches(state, services)),
            Some(Err(why)) => check.failure = Some(why.clone()),
            None => {}
        }
        check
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

/// Returns the hosts of Nova's segments that do not match exactly one compute service.
fn mismatches(state: &State, services: &[String]) -> BTreeMap<HostId, ServiceMismatch> {
    let services = Vec::from_iter(services.iter().map(String::as_str));
    let mut bearers: BTreeMap<String, usize> = BTreeMap::new();
    for service in &services {
        *bearers.entry(service.to_ascii_lowercase()).or_default() += 1;
    }
    let mut found = BTreeMap::new();
    for host in state.hosts().filter(|host| state.platform(&host.id).is_nova()) {
        let name = host.compute_name();
        let mismatch = match bearers.get(&name.to_ascii_lowercase()) {
            Some(1) => continue,
            Some(_) => ServiceMismatch::Ambiguous,
            None => match similar(name, &services)[..] {
                [only] => ServiceMismatch::Missing { similar: Some(only.into()) },
                _ => ServiceMismatch::Missing { similar: None },
            },
        };
        found.insert(host.id.clone(), mismatch);
    }
    found
}

/// Keeps the list of compute services current. Never returns.
async fn follow_services<E: Environment>(node: &Node<E>, nova: &Nova) {
    let mut due = Instant::now();
    loop {
        servers::wait_for_nova_segment(node).await;
        // A host that was just enrolled may only be missing from an old list.
        let mismatches = node.cloud_access.check(&node.assessor.latest().state).mismatches;
        if Instant::now() >= due || mismatches.is_none_or(|hosts| !hosts.is_empty()) {
            node.cloud_access.list_services(nova, REQUEST_TIMEOUT).await;
            due = Instant::now() + INTERVAL;
        }
        sleep(RETRY_INTERVAL).await;
    }
}

/// Tests for as long as the cluster has a segment of Nova. Never returns.
pub(crate) async fn follow<E: Environment>(node: Arc<Node<E>>, nova: Arc<Nova>) {
    join3(follow_credential(&node, &nova), follow_services(&node, &nova), follow_masakari(&node, &nova)).await;
}

async fn follow_masakari<E: Environment>(node: &Node<E>, nova: &Nova) {
    loop {
        servers::wait_for_nova_segment(node).await;
        node.cloud_access.other_masakari.follow(nova).await;
    }
}

async fn follow_credential<E: Environment>(node: &Node<E>, nova: &Nova) {
    let access = &node.cloud_access;
    loop {
        servers::wait_for_nova_segment(node).await;
        access.checks.send_replace(nova.check_dependencies(REQUEST_TIMEOUT).await);
        let pause = if access.refusal().is_some() { RETRY_INTERVAL } else { INTERVAL };
        drop(timeout(pause, access.wanted.notified()).await);
    }
}

#[cfg(test)]
mod tests {
    use quorumfence_machine::{Platform, Record, Segment};
    use quorumfence_node_core::sample::{Log, host};

    use super::*;

    #[test]
    fn a_host_needs_exactly_one_service_of_its_name_in_any_case() {
        let log = Log::of(&["a", "b", "c", "d"]);
        let cloud = Record::Segment(Segment { platform: Platform::Nova, ..Segment::default() });
        let state = State::from_records(log.state.hosts().cloned().map(Record::Host).chain([cloud]));
        let expected = [
            (host("b"), ServiceMismatch::Missing { similar: Some("b.example".into()) }),
            (host("c"), ServiceMismatch::Ambiguous),
            (host("d"), ServiceMismatch::Missing { similar: None }),
        ];
        assert_eq!(mismatches(&state, &["A", "b.example", "c", "C"].map(String::from)), expected.into());
    }
}
