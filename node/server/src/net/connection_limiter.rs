//! Connection limiter of the cluster port: bounds connections and concurrent requests per peer.
//!
//! ```text
//!  accept ──▶ unauthenticated ──request or agent connection with a valid certificate──▶ member
//!             shared pool of slots, short lifetime, may only join                       its own quota
//! ```
//!
//! Every connection starts unauthenticated, because the certificate comes late in the handshake. These connections
//! share one limit, so however many peers connect, they delay a decision by a bounded amount of work.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::task::AtomicWaker;
use futures_util::{Stream, stream};
use quorumfence_node_pki::identity::Peer;
use quorumfence_node_pki::presented::PeerCredentials;
use quorumfence_node_pki::revocation::RevocationCache;
use rustix::io::Errno;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, Interval, MissedTickBehavior, interval, sleep};
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http::{Request, Response};
use tonic::transport::server::{Connected, TcpConnectInfo};

use super::rate_limit::per_peer::PeerRateLimiter;
use super::slots::{SlotId, SlotPool};
use super::socket::Socket;
use crate::api::grpc::GrpcServices;

/// Slots for unauthenticated connections. A handshake takes milliseconds, so a whole site that reconnects after an
/// outage passes through them in turn.
const UNAUTHENTICATED_MAX: usize = 512;

/// When the pool is full, an address with more slots than this loses one at once.
const SHARE_MAX: usize = UNAUTHENTICATED_MAX / 8;

/// Other connections are safe from eviction this long, or no handshake would finish. New ones wait in the backlog.
const EVICTION_GRACE: Duration = Duration::from_secs(2);

/// Interval between checks for a free slot.
const SLOT_POLL_INTERVAL: Duration = Duration::from_millis(2);

/// Lifetime of an unauthenticated connection: three times the deadline of a join's proposal.
const UNAUTHENTICATED_LIFETIME: Duration = Duration::from_secs(30);

/// Concurrent requests per unauthenticated connection; joining needs one.
pub const UNAUTHENTICATED_REQUESTS_MAX: usize = 4;

/// The only service open to peers without a certificate.
const JOINING: &str = "/fencing.v1.Join/";

/// The only method open to an expired certificate.
const RENEWAL: &str = "/fencing.v1.Renewal/Renew";

/// Restricted to controllers, as its message size limit is four times that of the other services.
const CONSENSUS: &str = "/fencing.v1.Raft/";

/// Interval between sweeps for unauthenticated connections past their lifetime.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);

/// Minimum interval between warnings about evictions.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// Backoff after running out of file descriptors, which tends to persist.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

/// The quota of one member.
struct Limits {
    connections: usize,
    /// Requests whose response has not started. Open streams are limited per connection.
    permits: usize,
}

impl Limits {
    fn of(peer: &Peer) -> Self {
        match peer {
            // Three lanes, plus stale connections that have not closed yet. Consensus depends on these requests.
            Peer::Controller(_) => Self { connections: 64, permits: 8192 },
            // One connection, or one for each of sixteen queries while it has no session.
            Peer::Agent(_) => Self { connections: 24, permits: 32 },
            // Many people and scripts may share one name.
            Peer::Operator(_) | Peer::Reader(_) => Self { connections: 512, permits: 512 },
        }
    }
}

/// Tracks all connections of the port. Clones share their state.
#[derive(Debug, Clone)]
pub(crate) struct ConnectionLimiter(Arc<Mutex<LimiterState>>);

#[derive(Debug)]
struct LimiterState {
    unauthenticated: SlotPool,
    connections: BTreeMap<SlotId, Connection>,
    /// The newest connection from each address; an older one may be dropped after its successor has arrived.
    slot_by_address: BTreeMap<SocketAddr, SlotId>,
    members: BTreeMap<Peer, Member>,
    rates: PeerRateLimiter,
    revocations: Arc<RevocationCache>,
    /// Evictions since the last warning.
    pushed_out: u64,
    warned_at: Option<Instant>,
}

#[derive(Debug)]
struct Connection {
    from: SocketAddr,
    since: Instant,
    close: Arc<CloseSignal>,
    member: Option<Peer>,
    permits: Arc<Semaphore>,
}

#[derive(Debug)]
struct Member {
    connections: BTreeSet<SlotId>,
    permits: Arc<Semaphore>,
}

impl ConnectionLimiter {
    pub(crate) fn new(revocations: Arc<RevocationCache>) -> Self {
        Self(Arc::new(Mutex::new(LimiterState {
            unauthenticated: SlotPool::new(UNAUTHENTICATED_MAX),
            connections: BTreeMap::new(),
            slot_by_address: BTreeMap::new(),
            members: BTreeMap::new(),
            rates: PeerRateLimiter::default(),
            revocations,
            pushed_out: 0,
            warned_at: None,
        })))
    }

    /// Returns the accepted connections, before TLS.
    pub(crate) fn incoming(
        &self,
        listener: TcpListener,
    ) -> impl Stream<Item = io::Result<LimitedStream>> + Send + use<> {
        let mut sweeps = interval(SWEEP_INTERVAL);
        sweeps.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let accept_loop = AcceptLoop { limiter: self.clone(), listener, sweeps };
        stream::unfold(accept_loop, |mut accept_loop| async move { Some((Ok(accept_loop.next().await), accept_loop)) })
    }

    /// Applies the limits to a request before its body is read, then dispatches it.
    pub(crate) async fn admit(&self, services: &GrpcServices, request: Request<Body>) -> Response<Body> {
        let Some(presented) = request.extensions().get::<PeerCredentials>() else {
            return Status::unauthenticated("this port speaks TLS only").into_http();
        };
        let (permit, wait) = match self.permit(presented, request.uri().path()) {
            Ok(permit) => permit,
            Err(status) => return status.into_http(),
        };
        if !wait.is_zero() {
            sleep(wait).await;
        }
        let answer = services.answer(request).await;
        drop(permit);
        answer
    }

    /// Counts an agent connection against its member's quota. If that fails, the protocol server sends the reason.
    pub(crate) fn register_agent_connection(&self, presented: &PeerCredentials) {
        if let Err(status) = self.state().identify(presented) {
            tracing::debug!(reason = status.message(), "an agent connection failed to authenticate");
        }
    }

    fn state(&self) -> MutexGuard<'_, LimiterState> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn track(&self, stream: TcpStream, from: SocketAddr) -> LimitedStream {
        if let Err(error) = stream.set_nodelay(true) {
            tracing::debug!(%from, %error, "cannot set TCP_NODELAY");
        }
        let close = Arc::new(CloseSignal::default());
        let slot = self.state().acquire(from, Arc::clone(&close));
        LimitedStream { stream: Socket::new(stream), from, slot, close, limiter: self.clone() }
    }

    /// Returns a request's concurrency permit and rate limit delay, or why it is refused.
    fn permit(&self, presented: &PeerCredentials, path: &str) -> Result<(OwnedSemaphorePermit, Duration), Status> {
        let mut state = self.state();
        // It keeps the unauthenticated limits, so that a copy of an old key cannot use up the member's quota.
        let renews_expired = path == RENEWAL && presented.expired().is_some();
        let slot = if renews_expired { state.slot(presented)? } else { state.identify(presented)? };
        let LimiterState { connections, rates, .. } = &mut *state;
        let connection = connections.get(&slot).ok_or_else(closed)?;
        if connection.member.is_none() && !renews_expired && !path.starts_with(JOINING) {
            return Err(Status::unauthenticated("this needs a certificate of the cluster, and none was shown"));
        }
        if path.starts_with(CONSENSUS) && !matches!(connection.member, Some(Peer::Controller(_))) {
            return Err(Status::permission_denied("only controllers may call this"));
        }
        let permit = Arc::clone(&connection.permits).try_acquire_owned().map_err(|_| {
            let who = connection.member.as_ref().map_or_else(|| "this connection".to_string(), ToString::to_string);
            Status::resource_exhausted(format!(
                "{who} has too many requests in flight, so this one was not processed; wait for a response first"
            ))
        })?;
        let wait =
            connection.member.as_ref().map_or(Ok(Duration::ZERO), |peer| rates.wait(peer, path, Instant::now()))?;
        Ok((permit, wait))
    }
}

fn closed() -> Status {
    Status::unavailable("this connection is closed already")
}

impl LimiterState {
    fn slot(&self, presented: &PeerCredentials) -> Result<SlotId, Status> {
        let from = presented.tls().get_ref().remote_addr().ok_or_else(closed)?;
        self.slot_by_address.get(&from).copied().ok_or_else(closed)
    }

    /// Returns a connection's slot id, and assigns the connection to its member if the certificate is valid.
    ///
    /// A revoked certificate is refused, so it cannot use up the quota of the name's current holder.
    fn identify(&mut self, presented: &PeerCredentials) -> Result<SlotId, Status> {
        let slot = self.slot(presented)?;
        if let Some(claims) = presented.claims().map_err(|error| Status::unauthenticated(error.to_string()))? {
            self.revocations.admit(claims).map_err(|revoked| Status::permission_denied(revoked.to_string()))?;
            if self.connections.get(&slot).ok_or_else(closed)?.member.is_none() {
                self.promote(slot, claims.peer.clone());
            }
        }
        Ok(slot)
    }

    fn acquire(&mut self, from: SocketAddr, close: Arc<CloseSignal>) -> SlotId {
        let (slot, evicted) = self.unauthenticated.acquire(from.ip());
        let permits = Arc::new(Semaphore::new(UNAUTHENTICATED_REQUESTS_MAX));
        self.connections.insert(slot, Connection { from, since: Instant::now(), close, member: None, permits });
        self.slot_by_address.insert(from, slot);
        self.close_evicted(evicted);
        slot
    }

    /// Returns whether another connection can be accepted, possibly by evicting one.
    fn has_room(&self) -> bool {
        let Some((next, slots)) = self.unauthenticated.eviction_candidate().filter(|_| self.unauthenticated.is_full())
        else {
            return true;
        };
        let has_had_time = |connection: &Connection| connection.since.elapsed() > EVICTION_GRACE;
        slots > SHARE_MAX || self.connections.get(&next).is_none_or(has_had_time)
    }

    fn close_evicted(&mut self, candidate: Option<SlotId>) {
        if let Some(connection) = candidate.and_then(|slot| self.connections.get(&slot)) {
            connection.close.trigger();
            self.pushed_out += 1;
            if self.warned_at.is_none_or(|warned_at| warned_at.elapsed() > WARNING_INTERVAL) {
                tracing::warn!(
                    last = %connection.from.ip(),
                    pushed_out = self.pushed_out,
                    "too many connections without a certificate, so the oldest are closed; members are unaffected. If this \
                     continues, block that address from the controllers' network"
                );
                self.warned_at = Some(Instant::now());
                self.pushed_out = 0;
            }
        }
    }

    /// Moves a connection from the unauthenticated pool to its member's quota.
    fn promote(&mut self, slot: SlotId, peer: Peer) {
        let Some(connection) = self.connections.get_mut(&slot) else { return };
        self.unauthenticated.release(connection.from.ip(), slot);
        let limits = Limits::of(&peer);
        let member = self.members.entry(peer.clone()).or_insert_with(|| Member {
            connections: BTreeSet::new(),
            permits: Arc::new(Semaphore::new(limits.permits)),
        });
        member.connections.insert(slot);
        connection.permits = Arc::clone(&member.permits);
        connection.member = Some(peer);
        if member.connections.len() > limits.connections
            && let Some(oldest) = member.connections.pop_first()
            && let Some(connection) = self.connections.get(&oldest)
        {
            connection.close.trigger();
        }
    }

    fn release(&mut self, from: SocketAddr, slot: SlotId) {
        if self.slot_by_address.get(&from) == Some(&slot) {
            self.slot_by_address.remove(&from);
        }
        self.unauthenticated.release(from.ip(), slot);
        let Some(peer) = self.connections.remove(&slot).and_then(|connection| connection.member) else { return };
        if let Some(member) = self.members.get_mut(&peer) {
            member.connections.remove(&slot);
            if member.connections.is_empty() {
                self.members.remove(&peer);
            }
        }
    }
}

/// The accept loop.
struct AcceptLoop {
    limiter: ConnectionLimiter,
    listener: TcpListener,
    sweeps: Interval,
}

impl AcceptLoop {
    async fn next(&mut self) -> LimitedStream {
        loop {
            let has_room = self.limiter.state().has_room();
            tokio::select! {
                _ = self.sweeps.tick() => self.sweep(),
                () = sleep(SLOT_POLL_INTERVAL), if !has_room => {}
                accepted = self.listener.accept(), if has_room => match accepted {
                    Ok((stream, from)) => return self.limiter.track(stream, from),
                    Err(error) => self.handle_accept_error(&error).await,
                },
            }
        }
    }

    fn sweep(&self) {
        let mut state = self.limiter.state();
        state.rates.prune(Instant::now());
        let unauthenticated = state.connections.values().filter(|connection| connection.member.is_none());
        unauthenticated
            .filter(|candidate| candidate.since.elapsed() > UNAUTHENTICATED_LIFETIME)
            .for_each(|candidate| candidate.close.trigger());
    }

    /// Evicts a connection when descriptors or memory run out. Other errors concern only one connection.
    async fn handle_accept_error(&self, error: &io::Error) {
        if let Some(Errno::MFILE | Errno::NFILE | Errno::NOBUFS | Errno::NOMEM) = Errno::from_io_error(error) {
            tracing::error!(%error, "cannot accept connections; raise LimitNOFILE of this controller, or free memory");
            let evicted = self.limiter.state().unauthenticated.evict();
            self.limiter.state().close_evicted(evicted);
            sleep(ACCEPT_BACKOFF).await;
        }
    }
}

/// Closes a connection from any thread.
#[derive(Debug, Default)]
struct CloseSignal {
    is_triggered: AtomicBool,
    waker: AtomicWaker,
}

impl CloseSignal {
    fn trigger(&self) {
        self.is_triggered.store(true, Ordering::SeqCst);
        self.waker.wake();
    }
}

/// An accepted stream. Dropping it frees its slot.
#[derive(Debug)]
pub(crate) struct LimitedStream {
    stream: Socket,
    from: SocketAddr,
    slot: SlotId,
    close: Arc<CloseSignal>,
    limiter: ConnectionLimiter,
}

impl LimitedStream {
    pub(crate) fn socket(&self) -> &Socket {
        &self.stream
    }

    pub(crate) fn peer_address(&self) -> SocketAddr {
        self.from
    }

    fn check_open(&self, cx: &Context<'_>) -> io::Result<()> {
        self.close.waker.register(cx.waker());
        if self.close.is_triggered.load(Ordering::SeqCst) {
            Err(io::ErrorKind::ConnectionAborted.into())
        } else {
            Ok(())
        }
    }
}

impl Drop for LimitedStream {
    fn drop(&mut self) {
        self.limiter.state().release(self.from, self.slot);
    }
}

impl Connected for LimitedStream {
    type ConnectInfo = TcpConnectInfo;

    /// Reports the remote address even after the peer has disconnected.
    fn connect_info(&self) -> TcpConnectInfo {
        TcpConnectInfo { local_addr: self.stream.local_addr().ok(), remote_addr: Some(self.from) }
    }
}

impl AsyncRead for LimitedStream {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        this.check_open(cx)?;
        Pin::new(&mut this.stream).poll_read(cx, buf)
    }
}

impl AsyncWrite for LimitedStream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        this.check_open(cx)?;
        Pin::new(&mut this.stream).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        this.check_open(cx)?;
        Pin::new(&mut this.stream).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_shutdown(cx)
    }
}
