//! Load target for our cluster: no-op commits and linearizable reads.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use quorumfence_machine::{ControllerId, Rejected};
use quorumfence_node_client::client::request_id;
use quorumfence_node_client::dial::connect;
use quorumfence_node_pki::identity::Peer;
use quorumfence_node_pki::operator::Context;
use quorumfence_proto::pb;
use quorumfence_proto::pb::cluster_client::ClusterClient;
use quorumfence_proto::status::{self, Detail};
use tonic::Status;
use tonic::transport::Channel;

use super::load::{Operation, Target};

const CONNECT_LIMIT: Duration = Duration::from_secs(5);

/// A join token id that cannot exist: real ones have eight hexadecimal digits.
const UNKNOWN_TOKEN: &str = "bench-commit";

/// What the cluster keeps of each commit besides its entry in the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Footprint {
    /// Nothing: each client reuses one request id, so only its first reply is recorded.
    Minimal,
    /// An idempotency record. These are bounded, so the load evicts other clients' records, whose retries would then be
    /// applied twice. For test clusters only.
    RowPerCommit,
}

/// A cluster as an operator reaches it.
#[derive(Debug, Clone)]
pub struct Commits {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    context: Context,
    /// The leader first.
    members: Vec<pb::Peer>,
    traces: Footprint,
    /// Unique request ids used so far.
    asked: AtomicU64,
}

/// A connection and its request id.
#[derive(Debug)]
pub struct Connection {
    client: ClusterClient<Channel>,
    request: [u8; 16],
}

impl Commits {
    /// Returns the cluster that answered `status`; `None` when it has no voter or no leader.
    pub fn of(context: Context, status: &pb::StatusReply, traces: Footprint) -> Option<Self> {
        let leader = status.leader.clone()?;
        let voters = status.members.iter().filter(|member| member.role() == pb::MemberRole::Voter);
        let others = voters.filter_map(|member| member.peer.clone()).filter(|peer| peer.id != leader.id);
        let members = std::iter::once(leader.clone()).chain(others).collect();
        Some(Self { shared: Arc::new(Shared { context, members, traces, asked: AtomicU64::new(0) }) })
    }

    /// Returns the controller that is asked first.
    pub fn leader(&self) -> ControllerId {
        ControllerId(self.shared.members[0].id)
    }
}

impl Target for Commits {
    type Connection = Connection;

    async fn connect(&self, member: usize) -> Result<Connection, Status> {
        let Shared { context, members, .. } = &*self.shared;
        let pb::Peer { id, address } = &members[member % members.len()];
        let tls = context.identity.client_tls(&Peer::Controller(ControllerId(*id)));
        let channel = connect(address, tls, CONNECT_LIMIT).await?;
        Ok(Connection { client: ClusterClient::new(channel), request: request_id().0 })
    }

    async fn send(&self, connection: &mut Connection, asked: Operation) -> Result<(), Status> {
        if asked == Operation::Read {
            return connection.client.segment_list(pb::ReadRequest { local: false }).await.map(drop);
        }
        if self.shared.traces == Footprint::RowPerCommit {
            let number = self.shared.asked.fetch_add(1, Ordering::Relaxed);
            connection.request[..8].copy_from_slice(&number.to_be_bytes());
        }
        let mutation = pb::Mutation { request: connection.request.to_vec(), reason: String::new() };
        let request = pb::TokenRevokeRequest { mutation: Some(mutation), id: UNKNOWN_TOKEN.into() };
        match connection.client.token_revoke(request).await {
            // The state machine says so after the entry was applied.
            Err(status) if is_committed(&status) => Ok(()),
            Err(status) => Err(status),
            Ok(_) => Err(Status::internal("the cluster knows a join token that cannot exist")),
        }
    }
}

fn is_committed(status: &Status) -> bool {
    matches!(status::detail(status), Some(Detail::Rejected(Rejected::UnknownJoinToken(_))))
}
