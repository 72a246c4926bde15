//! Cluster status summary.

use std::time::Duration;

use quorumfence_machine::protection::Code;
use quorumfence_machine::{Digest, Fence, Host, HostState, LogIndex, RecoveryStage, Stage, State};
use quorumfence_node_core::environment::Environment;
use quorumfence_proto::pb;

use super::protection::Protection;
use super::{Caller, Error, Node, members, servers};

/// Returns a summary of the cluster.
pub async fn show<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    request: pb::ReadRequest,
) -> Result<pb::StatusReply, Error> {
    caller.authorize_read()?;
    node.read_barrier(request.local).await?;
    let (protection, digested) = tokio::try_join!(Protection::now(node), DigestedState::of(node))?;
    Ok(summary(node, &protection, &digested))
}

/// A copy of the state, with its digest and its place in the log.
struct DigestedState {
    state: State,
    digest: Digest,
    applied: LogIndex,
}

impl DigestedState {
    /// A digest reads every definition. Under the state's lock that would hold up the next entry, and all heartbeats
    /// behind it.
    async fn of<E: Environment>(node: &Node<E>) -> Result<Self, Error> {
        let replica = node.controller.replica().clone();
        let digesting = tokio::task::spawn_blocking(move || {
            // The index that linearizable reads wait for. Raft's status lags it, and the state omits a leader's blank
            // entry.
            let applied = *replica.applied().borrow();
            let state = replica.read(State::clone);
            let applied = state.cluster().map_or(applied, |cluster| cluster.applied.max(applied));
            Self { digest: state.digest(), state, applied }
        });
        digesting.await.map_err(|error| Error::Internal(format!("the digest of the state failed: {error}")))
    }
}

fn summary<E: Environment>(node: &Node<E>, protection: &Protection, digested: &DigestedState) -> pb::StatusReply {
    let DigestedState { state, digest, applied } = digested;
    let replica = node.controller.replica();
    let raft = replica.status();
    let members = members::reports(node);
    let lease = Duration::from(replica.options().election_max);
    let lease_left = replica.quorum_silence().filter(|_| raft.leads).map(|silence| lease.saturating_sub(silence));
    // Only the leader's cluster clock advances between entries; a follower uses the last entry's time.
    let now = replica.cluster_time();
    let hypervisors_down = node.controller.hypervisors_down().into_iter().map(Into::into).collect();
    let assessed = protection.summary();
    let servers = servers::has_nova(&protection.state).then(|| {
        servers::summary(&servers::all(&protection.state, &protection.listing.servers), &protection.listing, protection)
    });
    pb::StatusReply {
        cluster: state.cluster().cloned().map(Into::into),
        controller: raft.id.0,
        leader: raft.leader.as_ref().map(members::peer),
        term: raft.term.0,
        applied: applied.0,
        members,
        hosts: Some(counts(state)),
        instances: count(state.instances()).saturating_add(servers.as_ref().map_or(0, |servers| servers.count)),
        cloud_refusal: servers.as_ref().and_then(|_| node.cloud_access.refusal()),
        servers,
        fences: state
            .fences()
            .filter(|fence| match fence.stage {
                Stage::Working | Stage::NeedsHuman => true,
                Stage::Proven { .. } => false,
            })
            .cloned()
            .map(Into::into)
            .collect(),
        parked: parked(state),
        laboratory: node.laboratory,
        version: env!("CARGO_PKG_VERSION").into(),
        digest: digest.to_string(),
        hypervisors_down,
        host_problems: protection.host_problem_groups(),
        segments_off: state.segments().filter(|row| !row.policy.enabled).map(|row| row.id.to_string()).collect(),
        paused_fences: state.fences().filter_map(|fence| paused(state, fence)).collect(),
        guest_problems: protection.health.guest_problems.iter().cloned().map(Into::into).collect(),
        placement_findings: protection.findings.iter().filter_map(about_placement).collect(),
        protection: Some(assessed),
        members_changing: raft.changing,
        never_armed: state.cluster().is_none_or(|cluster| !cluster.was_armed()),
        rearm_in_ms: state.cluster().and_then(|cluster| Some(cluster.rearm.0?.since(now.unwrap_or(cluster.clock)).0)),
        lease_left_ms: lease_left.map(|left| u64::try_from(left.as_millis()).unwrap_or(u64::MAX)),
    }
}

fn about_placement(finding: &pb::ProtectionFinding) -> Option<pb::PlacementFinding> {
    let pb::ProtectionFinding { code, text, needs_person, .. } = finding;
    let is_meant = matches!(Code::named(code), Some(Code::LowTolerance | Code::BrokenRule | Code::Relocation));
    is_meant.then(|| pb::PlacementFinding { kind: code.clone(), text: text.clone(), needs_person: *needs_person })
}

/// Returns which of these fences are paused, and why.
pub(super) fn paused_fences<E: Environment>(node: &Node<E>, fences: &[Fence]) -> Vec<pb::PausedFence> {
    node.controller.replica().read(|state| fences.iter().filter_map(|fence| paused(state, fence)).collect())
}

pub(super) fn paused(state: &State, fence: &Fence) -> Option<pb::PausedFence> {
    state.fence_hold(fence).map(|why| pb::PausedFence { token: fence.token.0.0, why: why.to_string() })
}

fn counts(state: &State) -> pb::HostCounts {
    let mut counts = pb::HostCounts {
        maintenance: count(state.hosts().filter(|host| host.maintenance.is_some())),
        ..Default::default()
    };
    for Host { state, .. } in state.hosts() {
        let counted = match state {
            HostState::New => &mut counts.new,
            HostState::Up { .. } => &mut counts.up,
            HostState::Lost { .. } => &mut counts.lost,
            HostState::Fencing { .. } => &mut counts.fencing,
            HostState::Fenced { .. } => &mut counts.fenced,
        };
        *counted += 1;
    }
    counts
}

/// Counts the guests and the servers that are down and wait for a change or for a person.
pub(crate) fn parked(state: &State) -> u32 {
    let guests = state.instances().filter(|instance| {
        let stage = instance.recovery.as_ref().map(|recovery| &recovery.stage);
        matches!(stage, Some(RecoveryStage::Parked(_)))
    });
    count(guests).saturating_add(count(state.down_servers().filter(|(host, id, _)| state.is_server_parked(host, *id))))
}

pub(super) fn count<T>(rows: impl Iterator<Item = T>) -> u32 {
    u32::try_from(rows.count()).unwrap_or(u32::MAX)
}
