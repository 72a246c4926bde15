//! Snapshot: a copy of the state with one controller's observations. The console renders from it, so that no page holds
//! the state's lock or needs a quorum.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use quorumfence_drivers::secret::ClusterKey;
use quorumfence_machine::{ControllerId, Host, HostId, Instance, NotifyTarget, Report, State, WallMillis};
use quorumfence_node_core::controller::HostHealth;
use quorumfence_node_core::environment::Environment;
use quorumfence_proto::pb;
use quorumfence_raft::Clock;
use tokio::time::timeout;

use super::protection::Protection;
use super::servers::{Listing, Server};
use super::{Node, hosts, instances, members, notify_targets, servers};

/// A quorum that has not confirmed the state within this time counts as lost.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(1);

/// What one controller knows at one moment.
#[derive(Debug)]
pub struct Snapshot {
    pub(crate) state: Arc<State>,
    pub(crate) listing: Listing,
    pub(crate) tolerances: super::tolerance::Tolerances,
    pub(crate) protection: Arc<Protection>,
    pub(crate) controller: ControllerId,
    pub(crate) leader: Option<ControllerId>,
    /// No quorum has confirmed the state.
    pub(crate) is_stale: bool,
    pub(crate) taken: WallMillis,
    pub(crate) members: Vec<pb::Member>,
    pub(crate) health: BTreeMap<HostId, HostHealth>,
    report: Arc<Report>,
    pub(crate) hypervisors_down: BTreeSet<HostId>,
    key: ClusterKey,
}

/// Returns whether a quorum confirms this controller's state.
pub(crate) async fn has_quorum<E: Environment>(node: &Node<E>) -> bool {
    let has_leader = node.controller.replica().status().leader.is_some();
    has_leader && matches!(timeout(CONFIRM_TIMEOUT, node.linearizable()).await, Ok(Ok(_)))
}

impl Snapshot {
    /// Takes a snapshot.
    pub(crate) async fn take<E: Environment>(node: Arc<Node<E>>) -> Self {
        let is_stale = !has_quorum(&node).await;
        let protection = if is_stale { Protection::without_quorum(&node).await } else { Protection::now(&node).await };
        let protection = protection.expect("the assessment does not panic");
        let taken = tokio::task::spawn_blocking(move || Self::of(&node, protection, is_stale)).await;
        taken.expect("copying does not panic")
    }

    fn of<E: Environment>(node: &Node<E>, protection: Arc<Protection>, is_stale: bool) -> Self {
        let replica = node.controller.replica();
        // A borrow inside the struct would last while the later fields take other locks.
        let tolerances = node.tolerances.borrow().clone();
        let report = Arc::clone(&node.controller.report().borrow());
        Self {
            listing: protection.listing.clone(),
            tolerances,
            controller: node.description.controller,
            leader: replica.status().leader.map(|leader| leader.id).filter(|_| !is_stale),
            taken: node.clock.wall(),
            members: members::reports(node),
            report,
            hypervisors_down: node.controller.hypervisors_down(),
            key: node.cluster_key.clone(),
            state: Arc::clone(&protection.state),
            health: node.controller.health_by_host(),
            protection,
            is_stale,
        }
    }

    /// Returns a host as `host show` reports it. Only the leader has reasons.
    pub(crate) fn host(&self, host: &Host) -> pb::HostReport {
        let unseen = HostHealth::default();
        let found = self.protection.problems_of(&host.id);
        let fence = hosts::FenceFacts::of(&self.state, host, &hosts::FallbackFaults::of(&self.protection));
        hosts::host_report(host.clone(), self.health.get(&host.id).unwrap_or(&unseen), &self.report, found, fence)
    }

    /// Returns an instance as `instance show` reports it.
    pub(crate) fn instance(&self, row: &Instance) -> pb::Instance {
        instances::redacted(&self.key, row.clone(), instances::presence(&self.state, &self.hypervisors_down, row))
    }

    /// Returns the word for an instance's state, as `instance list` shows it.
    pub(crate) fn instance_state(&self, row: &Instance) -> &'static str {
        let presence = instances::presence(&self.state, &self.hypervisors_down, row);
        quorumfence_node_client::view::instance::state(row.state, presence)
    }

    /// Returns a notification target with its secrets; `None` if it was sealed with another key.
    pub(crate) fn clear_target(&self, target: &NotifyTarget) -> Option<pb::ClearTarget> {
        notify_targets::opened(&self.key, target)
    }

    /// Returns why a guest that runs may stay down if its host died.
    pub(crate) fn why_unprotected(&self, row: &Instance) -> Option<String> {
        if row.ha_enabled {
            return Some(self.protection.obstacle(row.id)?.text.clone());
        }
        let runs = row.state.dies_with_its_owner() && !self.state.platform(&row.owner).is_nova();
        runs.then(|| "its protection is off".into())
    }

    /// Returns Nova's servers.
    pub(crate) fn servers(&self) -> Vec<Server<'_>> {
        servers::all(&self.state, &self.listing.servers)
    }

    /// Returns where an instance could be recovered, with at most `most` targets and as many obstacles.
    pub(crate) fn targets(&self, row: &Instance, most: usize) -> pb::InstanceTargetsReply {
        instances::targets_of(&self.state, &self.hypervisors_down, &self.protection.unusable_targets, row, most)
    }
}
