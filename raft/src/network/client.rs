//! Raft gRPC client, over mutual TLS.
//!
//! A peer is dialled at its address and must show a certificate of this cluster's CA with the name `controller-<id>`:
//! any other server at that address is rejected before a byte of Raft is sent.

use std::collections::BTreeMap;
use std::fmt;
use std::iter::successors;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use quorumfence_machine::{ControllerId, Version};
use quorumfence_proto::pb::digests_client::DigestsClient;
use quorumfence_proto::pb::raft_client::RaftClient;
use quorumfence_proto::status::{self, Detail};
use quorumfence_proto::{RAFT_MESSAGE_BYTES_MAX, SNAPSHOT_CHUNK_BYTES, pb};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tonic::transport::{Channel, ClientTlsConfig, Endpoint, Identity};
use tonic::{Code, ConnectError, Status};

use super::replication::Appends;
use super::{Lane, Request, Resolver, Response, Sent, SnapshotTransfer, Transport, name};
use crate::codec::peer_from_pb;
use crate::error::chain;
use crate::{CallError, Peer};

/// How long a dial may take; a peer that does not answer within it is dialled again at the next call.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// Timeout of the TLS handshake. Neither a call's deadline nor a keep-alive ends a handshake, so a hung peer that
/// accepted the connection and then lost power would block the lane for ever.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// A connection on which nothing answers for the interval and the timeout together is given up.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(1);
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(2);

/// A controller's TLS identity and trusted CA. All PEM.
#[derive(Clone)]
pub struct Credentials {
    /// The cluster's CA.
    pub ca_pem: Vec<u8>,
    /// This controller's certificate, with intermediates if there are any.
    pub certificate_pem: Vec<u8>,
    /// Its key.
    pub key_pem: Vec<u8>,
}

/// Omits the key.
impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials").finish_non_exhaustive()
    }
}

impl Credentials {
    fn tls(&self) -> Result<Tls, CredentialsError> {
        let config = ClientTlsConfig::new().identity(Identity::from_pem(&self.certificate_pem, &self.key_pem));
        let verifier = super::controller_verifier(&self.ca_pem).map_err(|error| CredentialsError(error.into()))?;
        // Tonic reads the PEM when an endpoint is made: make one that is never dialled.
        Endpoint::from_static("https://localhost:1")
            .tls_config_with_verifier(config.clone().domain_name("localhost"), Arc::clone(&verifier))?;
        Ok(Tls { config, verifier })
    }
}

/// The client side of mutual TLS.
#[derive(Clone)]
struct Tls {
    config: ClientTlsConfig,
    verifier: Arc<dyn rustls::client::danger::ServerCertVerifier>,
}

/// The credentials cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("the certificate, its key or the CA cannot be used; check the PEM files")]
pub struct CredentialsError(#[source] Box<dyn std::error::Error + Send + Sync>);

impl From<tonic::transport::Error> for CredentialsError {
    fn from(error: tonic::transport::Error) -> Self {
        Self(error.into())
    }
}

/// Calls peers over gRPC with mutual TLS. Dials lazily, again after every loss, and once per lane.
#[derive(Clone)]
pub struct Grpc {
    pool: Arc<Mutex<ConnectionPool>>,
    /// Drives all connections, regardless of which runtime first needs one.
    runtime: Handle,
    resolver: Resolver,
    /// The last snapshot for each peer; its sender lives as long as the call.
    snapshots: Arc<Mutex<BTreeMap<ControllerId, watch::Receiver<Sent>>>>,
}

struct ConnectionPool {
    tls: Tls,
    lanes: BTreeMap<(Peer, Lane), LaneClient>,
}

/// One lane to one peer.
#[derive(Clone)]
struct LaneClient {
    client: RaftClient<Channel>,
    appends: Arc<Appends>,
}

impl fmt::Debug for Grpc {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Grpc")
    }
}

impl Grpc {
    /// Makes a transport; nothing is dialled yet. Must be called inside the tokio runtime that is to serve its connections.
    pub fn new(credentials: &Credentials) -> Result<Self, CredentialsError> {
        let pool = ConnectionPool { tls: credentials.tls()?, lanes: BTreeMap::new() };
        Ok(Self {
            pool: Arc::new(Mutex::new(pool)),
            runtime: Handle::current(),
            resolver: Resolver::SYSTEM,
            snapshots: Arc::default(),
        })
    }

    /// Finds its peers' names with this resolver.
    #[must_use]
    pub fn resolving_with(self, resolver: Resolver) -> Self {
        Self { resolver, ..self }
    }

    /// Dials with other credentials from the next call on. Calls that are under way end as they began.
    pub fn renew(&self, credentials: &Credentials) -> Result<(), CredentialsError> {
        let tls = credentials.tls()?;
        *self.pool() = ConnectionPool { tls, lanes: BTreeMap::new() };
        Ok(())
    }

    fn pool(&self) -> MutexGuard<'_, ConnectionPool> {
        self.pool.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn snapshots(&self) -> MutexGuard<'_, BTreeMap<ControllerId, watch::Receiver<Sent>>> {
        self.snapshots.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn lane_client(&self, peer: &Peer, lane: Lane) -> Result<LaneClient, CallError> {
        let mut pool = self.pool();
        let key = (peer.clone(), lane);
        if let Some(lane_client) = pool.lanes.get(&key) {
            return Ok(lane_client.clone());
        }
        let lane_client = LaneClient { client: self.new_client(peer, &pool.tls)?, appends: Arc::default() };
        pool.lanes.retain(|(known, known_lane), _| known.id != peer.id || *known_lane != lane);
        pool.lanes.insert(key, lane_client.clone());
        Ok(lane_client)
    }

    /// Returns a client with a connection of its own, which it opens at its first call.
    fn new_client(&self, peer: &Peer, tls: &Tls) -> Result<RaftClient<Channel>, CallError> {
        Ok(RaftClient::new(self.new_channel(peer, tls)?)
            .max_decoding_message_size(RAFT_MESSAGE_BYTES_MAX)
            .max_encoding_message_size(RAFT_MESSAGE_BYTES_MAX))
    }

    fn new_channel(&self, peer: &Peer, tls: &Tls) -> Result<Channel, CallError> {
        let _inside = self.runtime.enter();
        dial(peer, tls, self.resolver).map_err(|error| CallError::Unreachable(chain(&error)))
    }

    async fn send(
        &self,
        LaneClient { mut client, appends }: LaneClient,
        to: ControllerId,
        request: Request,
        deadline: Duration,
    ) -> Result<Response, Status> {
        Ok(match request {
            Request::AppendEntries(message) => Response::AppendEntries(appends.send(&mut client, message).await?),
            Request::Vote(message) => Response::Vote(client.vote(timed(message, deadline)).await?.into_inner()),
            Request::PreVote(message) => {
                Response::PreVote(client.pre_vote(timed(message, deadline)).await?.into_inner())
            }
            Request::InstallSnapshot(transfer) => {
                let sent = watch::Sender::new(Sent { bytes: 0, of: transfer.data.len() as u64 });
                self.snapshots().insert(to, sent.subscribe());
                let chunks = tokio_stream::iter(chunks(transfer, sent.clone()));
                Response::InstallSnapshot(client.install_snapshot(timed(chunks, deadline)).await?.into_inner())
            }
            Request::TransferLeader(message) => {
                Response::TransferLeader(client.transfer_leader(timed(message, deadline)).await?.into_inner())
            }
            Request::Propose(message) => {
                Response::Propose(client.propose(timed(message, deadline)).await?.into_inner())
            }
            Request::ReadIndex(message) => {
                Response::ReadIndex(client.read_index(timed(message, deadline)).await?.into_inner())
            }
            Request::Speaks(message) => Response::Speaks(match client.speaks(timed(message, deadline)).await {
                // A release that knows no versions.
                Err(status) if status.code() == Code::Unimplemented => pb::SpeaksReply { version: Version::FIRST.0 },
                answer => answer?.into_inner(),
            }),
        })
    }
}

fn dial(peer: &Peer, tls: &Tls, resolver: Resolver) -> Result<Channel, tonic::transport::Error> {
    let config = tls.config.clone().domain_name(name::server_name(peer.id)).timeout(HANDSHAKE_TIMEOUT);
    let endpoint = Endpoint::from_shared(format!("https://{}", peer.address))?
        .tls_config_with_verifier(config, Arc::clone(&tls.verifier))?
        .http2_keep_alive_interval(KEEP_ALIVE_INTERVAL)
        .keep_alive_timeout(KEEP_ALIVE_TIMEOUT)
        .keep_alive_while_idle(true);
    Ok(endpoint.connect_with_connector_lazy(resolver.connector(CONNECT_TIMEOUT)))
}

impl Transport for Grpc {
    async fn call(&self, peer: &Peer, lane: Lane, request: Request, deadline: Duration) -> Result<Response, CallError> {
        let lane_client = self.lane_client(peer, lane)?;
        match tokio::time::timeout(deadline, self.send(lane_client, peer.id, request, deadline)).await {
            Ok(Ok(response)) => Ok(response),
            Ok(Err(status)) => not_leader(&status).map_or_else(|| Err(call_error(&status)), Ok),
            Err(_) => Err(CallError::TimedOut),
        }
    }

    async fn check_link(
        &self,
        peer: &Peer,
        test: pb::LinkTest,
        deadline: Duration,
    ) -> Result<Option<pb::LinkTestReply>, CallError> {
        let tls = self.pool().tls.clone();
        let mut client = self.new_client(peer, &tls)?;
        unless_unknown(deadline, client.check_link(test)).await
    }

    async fn ask_digest(
        &self,
        peer: &Peer,
        request: pb::DigestRequest,
        deadline: Duration,
    ) -> Result<Option<pb::DigestReply>, CallError> {
        let tls = self.pool().tls.clone();
        let mut client = DigestsClient::new(self.new_channel(peer, &tls)?);
        unless_unknown(deadline, client.digest(request)).await
    }

    async fn ask_about_store(
        &self,
        peer: &Peer,
        question: pb::StoreQuestion,
        deadline: Duration,
    ) -> Result<Option<pb::StoreReply>, CallError> {
        let tls = self.pool().tls.clone();
        let mut client = DigestsClient::new(self.new_channel(peer, &tls)?);
        unless_unknown(deadline, client.check_store(question)).await
    }

    fn snapshot_sent(&self, to: ControllerId) -> Option<Sent> {
        self.snapshots().get(&to).filter(|sent| sent.has_changed().is_ok()).map(|sent| *sent.borrow())
    }
}

/// Makes a call that an older release does not know, and returns `None` for such a peer.
async fn unless_unknown<T>(
    deadline: Duration,
    call: impl Future<Output = Result<tonic::Response<T>, Status>>,
) -> Result<Option<T>, CallError> {
    match tokio::time::timeout(deadline, call).await {
        Ok(Ok(reply)) => Ok(Some(reply.into_inner())),
        Ok(Err(status)) if status.code() == Code::Unimplemented => Ok(None),
        Ok(Err(status)) => Err(call_error(&status)),
        Err(_) => Err(CallError::TimedOut),
    }
}

fn timed<T>(message: T, deadline: Duration) -> tonic::Request<T> {
    let mut request = tonic::Request::new(message);
    request.set_timeout(deadline);
    request
}

fn chunks(
    transfer: SnapshotTransfer,
    sent: watch::Sender<Sent>,
) -> impl Iterator<Item = pb::SnapshotChunk> + Send + 'static {
    use pb::snapshot_chunk::{Begin, Kind};
    let SnapshotTransfer { vote, header, data } = transfer;
    let begin = Begin { vote: Some(vote), header: Some(header), bytes: data.len() as u64 };
    let count = data.len().div_ceil(SNAPSHOT_CHUNK_BYTES);
    let pieces = (0..count).map(move |number| {
        let from = number * SNAPSHOT_CHUNK_BYTES;
        let to = data.len().min(from + SNAPSHOT_CHUNK_BYTES);
        sent.send_modify(|sent| sent.bytes = to as u64);
        Kind::Data(data[from..to].to_vec())
    });
    std::iter::once(Kind::Begin(begin)).chain(pieces).map(|kind| pb::SnapshotChunk { kind: Some(kind) })
}

fn not_leader(status: &Status) -> Option<Response> {
    match status::detail(status)? {
        Detail::NotLeader { leader } => Some(Response::NotLeader(leader.map(peer_from_pb))),
        Detail::Rejected(_) => None,
    }
}

/// Only what certainly was not executed is called unreachable or refused.
fn call_error(status: &Status) -> CallError {
    if let Some(why) = never_connected(status) {
        return CallError::Unreachable(why);
    }
    match status.code() {
        Code::PermissionDenied | Code::Unauthenticated | Code::InvalidArgument | Code::Unimplemented => {
            CallError::Refused(status.message().into())
        }
        Code::FailedPrecondition => CallError::Left(status.message().into()),
        Code::DeadlineExceeded => CallError::TimedOut,
        Code::Ok
        | Code::Cancelled
        | Code::Unknown
        | Code::NotFound
        | Code::AlreadyExists
        | Code::ResourceExhausted
        | Code::Aborted
        | Code::OutOfRange
        | Code::Internal
        | Code::Unavailable
        | Code::DataLoss => CallError::Broken(root_cause(status)),
    }
}

/// A status prints its causes as Rust values, which say nothing to an operator.
fn root_cause(status: &Status) -> String {
    let causes = successors(std::error::Error::source(status), |error| error.source());
    causes.last().map_or_else(|| status.message().into(), ToString::to_string)
}

/// Returns the root cause if a call failed to connect.
fn never_connected(status: &Status) -> Option<String> {
    let mut causes = successors(std::error::Error::source(status), |error| error.source());
    let failed = causes.find(|error| error.is::<ConnectError>())?;
    Some(causes.last().unwrap_or(failed).to_string())
}
