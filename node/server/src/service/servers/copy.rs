//! Keeps a controller's copy of Nova's list of servers current, and says how far it is.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join;
use quorumfence_drivers::hypervisor::nova::Nova;
use quorumfence_drivers::hypervisor::nova::capacity::Answers;
use quorumfence_drivers::hypervisor::nova::inventory::{Inventory, Lister, RulesByHost, ServerDetails};
use quorumfence_machine::{Millis, Rules, State, span};
use quorumfence_node_core::environment::Environment;
use quorumfence_raft::Clock;
use tokio::time::sleep;

use crate::service::Node;

/// Time between two lists. It doubles after each failure, up to two minutes.
const INTERVAL: Duration = Duration::from_secs(15);
const DOUBLINGS_MAX: u32 = 3;

/// How often a cluster without a segment of Nova is looked at.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);

/// A list that is older is stale.
const CURRENT_FOR: Millis = Millis(60_000);

/// The last list that could be read.
#[derive(Debug, Clone, Default)]
pub struct ServerCopy {
    servers: Arc<Inventory>,
    pub(super) details: Arc<ServerDetails>,
    /// What the cloud says about places for them.
    pub(super) answers: Answers,
    /// When its reading ended.
    read_at: Option<Millis>,
    /// The failures since then, and the reason of the last one.
    failures: u32,
    failure: String,
}

/// The copy at one moment.
#[derive(Debug, Clone, Default)]
pub(crate) struct Listing {
    pub(crate) servers: Arc<Inventory>,
    pub(crate) details: Arc<ServerDetails>,
    pub(crate) answers: Answers,
    /// How far it is out of date, and why.
    pub(crate) stale: Option<String>,
    /// It is stale, and Nova has failed more than once.
    pub(crate) has_failed: bool,
}

impl Listing {
    pub(crate) fn of<E: Environment>(node: &Node<E>) -> Self {
        if !node.controller.replica().read(has_nova) {
            return Self::default();
        }
        if node.nova.is_none() {
            let why = "this controller cannot read it: its configuration has no [openstack] section";
            return Self { stale: Some(why.into()), ..Self::default() };
        }
        node.servers.borrow().at(node.clock.now())
    }
}

impl ServerCopy {
    fn at(&self, now: Millis) -> Listing {
        let why = if self.failures == 0 { "Nova has not answered yet" } else { &self.failure };
        let stale = match self.read_at.map(|read_at| now - read_at) {
            Some(old) if old <= CURRENT_FOR => None,
            Some(old) => Some(format!("it is {} old: {why}", span(old))),
            None => Some(format!("it has never been read: {why}")),
        };
        Listing {
            servers: Arc::clone(&self.servers),
            details: Arc::clone(&self.details),
            answers: self.answers.clone(),
            has_failed: stale.is_some() && self.failures > 1,
            stale,
        }
    }
}

pub(crate) fn has_nova(state: &State) -> bool {
    state.segments().any(|segment| segment.platform.is_nova())
}

pub(crate) async fn wait_for_nova_segment<E: Environment>(node: &Node<E>) {
    while !node.controller.replica().read(has_nova) {
        sleep(IDLE_INTERVAL).await;
    }
}

/// Hosts with the default rules are left out, so that their enrolment costs no whole list.
fn rules_by_host(state: &State) -> RulesByHost {
    let usual = Rules::default();
    let all = state.hosts().filter_map(|host| Some((host, &state.segment_of(&host.id)?.rules)));
    all.filter(|(_, rules)| **rules != usual).map(|(host, rules)| (host.compute_id(), rules.clone())).collect()
}

/// Reads Nova's list, and the cloud's answers about it, for as long as the cluster has a segment of Nova. Never returns.
pub(crate) async fn follow<E: Environment>(node: Arc<Node<E>>, nova: Arc<Nova>) {
    join(follow_list(&node, Arc::clone(&nova)), super::inquiry::follow(&node, nova)).await;
}

async fn follow_list<E: Environment>(node: &Node<E>, nova: Arc<Nova>) {
    let mut lister = Lister::new(nova);
    loop {
        wait_for_nova_segment(node).await;
        let rules = node.controller.replica().read(rules_by_host);
        let known = Arc::clone(&node.servers.borrow().servers);
        let result = lister.refresh(&known, rules, node.clock.wall()).await;
        node.servers.send_modify(|copy| match result {
            Ok(servers) => {
                copy.servers = Arc::new(servers);
                copy.details = Arc::new(lister.details().clone());
                copy.read_at = Some(node.clock.now());
                copy.failures = 0;
            }
            Err(why) => {
                if copy.failures == 0 {
                    tracing::warn!(why, "cannot list Nova's servers, so the last list is shown");
                }
                copy.failures = copy.failures.saturating_add(1);
                copy.failure = why;
            }
        });
        let failures = node.servers.borrow().failures;
        sleep(INTERVAL * (1 << failures.saturating_sub(1).min(DOUBLINGS_MAX))).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_is_stale_after_a_minute_and_has_failed_only_after_two_failures() {
        let seen = |read_at: Option<u64>, failures| {
            let copy =
                ServerCopy { read_at: read_at.map(Millis), failures, failure: "503".into(), ..ServerCopy::default() };
            let listing = copy.at(Millis(100_000));
            (listing.stale.map(|why| why.rsplit(": ").next().unwrap().to_string()), listing.has_failed)
        };
        assert_eq!(seen(Some(40_000), 2), (None, false));
        assert_eq!(seen(Some(39_000), 2), (Some("503".into()), true));
        assert_eq!(seen(None, 1), (Some("503".into()), false));
        assert_eq!(seen(None, 0), (Some("Nova has not answered yet".into()), false));
    }
}
