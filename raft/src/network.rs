//! Raft network: the messages between replicas and their transport.
//!
//! [`Transport`] is the boundary: production carries requests over gRPC with mutual TLS ([`Grpc`]), a simulation
//! delivers, delays and loses them as it likes. The other end of both is [`Replica::handle`](crate::Replica::handle).

mod client;
mod connection;
mod dates;
mod name;
mod replication;
mod server;
mod tcp;

use std::future::Future;
use std::time::Duration;

use quorumfence_machine::ControllerId;
use quorumfence_proto::pb;

pub use client::{Credentials, CredentialsError, Grpc};
pub(crate) use connection::Connections;
pub use dates::controller_verifier;
pub use name::controller_in_certificate;
pub use server::{Receiver, digest_service, raft_service};
pub use tcp::Resolver;

use crate::{CallError, Peer};

/// Largest snapshot that is taken from a peer.
///
/// Ten thousand instances with the longest definitions fit, and a peer cannot exhaust the memory.
pub const SNAPSHOT_BYTES_MAX: u64 = 1 << 30;

/// Carries requests to other replicas.
pub trait Transport: Clone + Send + Sync + 'static {
    /// Calls a peer and returns its response.
    ///
    /// MUST return within the deadline. MUST return [`CallError::Unreachable`] or [`CallError::Refused`] only when the
    /// request was certainly not executed. MUST NOT let a request on one lane wait for one on another. May deliver
    /// late, twice or out of order: consensus and the state machine tolerate that.
    fn call(
        &self,
        peer: &Peer,
        lane: Lane,
        request: Request,
        deadline: Duration,
    ) -> impl Future<Output = Result<Response, CallError>> + Send;

    /// Sends a test over a new connection to [`Replica::answer_link_test`](crate::Replica::answer_link_test). MUST
    /// return within the deadline.
    ///
    /// `None` means that the peer was reached, and that it or this transport does not know the test.
    fn check_link(
        &self,
        peer: &Peer,
        _test: pb::LinkTest,
        deadline: Duration,
    ) -> impl Future<Output = Result<Option<pb::LinkTestReply>, CallError>> + Send {
        async move { self.call(peer, Lane::Log, Request::Speaks(pb::SpeaksRequest {}), deadline).await.map(|_| None) }
    }

    /// Asks a peer for the digest of its state. MUST return within the deadline, and MUST NOT delay any lane.
    ///
    /// `None` means that the peer or this transport does not know the question.
    fn ask_digest(
        &self,
        _peer: &Peer,
        _request: pb::DigestRequest,
        _deadline: Duration,
    ) -> impl Future<Output = Result<Option<pb::DigestReply>, CallError>> + Send {
        async { Ok(None) }
    }

    /// Asks a peer whether this replica's store is an old copy. MUST return within the deadline.
    ///
    /// `None` means that the peer or this transport does not know the question.
    fn ask_about_store(
        &self,
        _peer: &Peer,
        _question: pb::StoreQuestion,
        _deadline: Duration,
    ) -> impl Future<Output = Result<Option<pb::StoreReply>, CallError>> + Send {
        async { Ok(None) }
    }

    /// Returns the progress of a snapshot in flight to a peer. For display only, and optional.
    fn snapshot_sent(&self, _to: ControllerId) -> Option<Sent> {
        None
    }
}

/// Progress of a snapshot transfer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Sent {
    /// Bytes that the connection has taken.
    pub bytes: u64,
    /// Bytes of the whole.
    pub of: u64,
}

/// Traffic classes that must not block each other.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Lane {
    /// Log entries, votes, proposals and read indexes.
    Log,
    /// Heartbeats: a long append must not make a leader look dead.
    Heartbeat,
    /// Snapshots.
    Snapshot,
}

/// A request from one replica to another.
#[derive(Debug, Clone, PartialEq)]
#[expect(clippy::large_enum_variant, reason = "a request is moved once, and never stored")]
pub enum Request {
    /// Append these entries; without any, a heartbeat.
    AppendEntries(pb::AppendEntriesRequest),
    /// Vote for the sender.
    Vote(pb::VoteRequest),
    /// Say whether a vote would be granted, and change nothing.
    PreVote(pb::VoteRequest),
    /// Replace the state by this snapshot.
    InstallSnapshot(SnapshotTransfer),
    /// Become the leader.
    TransferLeader(pb::TransferLeaderRequest),
    /// Propose this change as the leader.
    Propose(pb::ProposeRequest),
    /// Confirm the leadership and name the entry that a linearizable read must wait for.
    ReadIndex(pb::ReadIndexRequest),
    /// Report the supported cluster versions. Any controller of the cluster may ask, member or not.
    Speaks(pb::SpeaksRequest),
}

/// A whole snapshot under way.
#[derive(Debug, Clone, PartialEq)]
pub struct SnapshotTransfer {
    /// The leader that sends it.
    pub vote: pb::RaftVote,
    /// What the snapshot is of.
    pub header: pb::SnapshotHeader,
    /// Its rows, as length-delimited records.
    pub data: Vec<u8>,
}

/// What a replica answers.
#[derive(Debug, Clone, PartialEq)]
pub enum Response {
    /// To [`Request::AppendEntries`].
    AppendEntries(pb::AppendEntriesReply),
    /// To [`Request::Vote`].
    Vote(pb::VoteReply),
    /// To [`Request::PreVote`].
    PreVote(pb::VoteReply),
    /// To [`Request::InstallSnapshot`].
    InstallSnapshot(pb::SnapshotReply),
    /// To [`Request::TransferLeader`].
    TransferLeader(pb::TransferLeaderReply),
    /// To [`Request::Propose`]: what the machine answered.
    Propose(pb::ProposeReply),
    /// To [`Request::ReadIndex`].
    ReadIndex(pb::ReadIndexReply),
    /// To [`Request::Speaks`].
    Speaks(pb::SpeaksReply),
    /// To [`Request::Propose`] and [`Request::ReadIndex`]: nothing was done, this peer may lead.
    NotLeader(Option<Peer>),
}
