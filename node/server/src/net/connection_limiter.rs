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
use quorumfence_node_pki::presented::Presented;
use quorumfence_node_pki::revocation::Register;
use rustix::io::Errno;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, Interval, MissedTickBehavior, interval, sleep};
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http::{Request, Response};
use tonic::transport::server::{Connected, TcpConnectInfo};

use super::rate_limit::per_peer::Rates;
use super::slots::{Crowd, Number};
use super::socket::Socket;
use crate::api::grpc::Faces;

/// Slots for unauthenticated connections. A handshake takes milliseconds, so a whole site that reconnects after an
/// outage passes through them in turn.
const STRANGERS_MAX: usize = 512;

/// When the pool is full, an address with more slots than this loses one at once.
const SHARE_MAX: usize = STRANGERS_MAX / 8;

/// Other connections are safe from eviction this long, or no handshake would finish. New ones wait in the backlog.
const HANDSHAKE_TIME: Duration = Duration::from_secs(2);

/// Interval between checks for a free slot.
const ROOM_PAUSE: Duration = Duration::from_millis(2);

/// Lifetime of an unauthenticated connection: three times the deadline of a join's proposal.
const STRANGER_STAY: Duration = Duration::from_secs(30);

/// Concurrent requests per unauthenticated connection; joining needs one.
pub const STRANGER_TURNS: usize = 4;

/// The only service open to peers without a certificate.
const JOINING: &str = "/fencing.v1.Join/";

/// The only method open to an expired certificate.
const RENEWAL: &str = "/fencing.v1.Renewal/Renew";

/// Restricted to controllers, as its message size limit is four times that of the other services.
const CONSENSUS: &str = "/fencing.v1.Raft/";

/// Interval between sweeps for unauthenticated connections past their lifetime.
const ROUND: Duration = Duration::from_secs(1);

/// Minimum interval between warnings about evictions.
const TELL_AGAIN: Duration = Duration::from_secs(60);

/// Backoff after running out of file descriptors, which tends to persist.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// The quota of one member.
struct Limits {
    connections: usize,
    /// Requests whose response has not started. Open streams are limited per connection.
    turns: usize,
}

impl Limits {
    fn of(peer: &Peer) -> Self {
        match peer {
            // Three lanes, plus stale connections that have not closed yet. Consensus depends on these requests.
            Peer::Controller(_) => Self { connections: 64, turns: 8192 },
            // One connection, or one for each of sixteen queries while it has no session.
            Peer::Agent(_) => Self { connections: 24, turns: 32 },
            // Many people and scripts may share one name.
            Peer::Operator(_) | Peer::Reader(_) => Self { connections: 512, turns: 512 },
        }
    }
}

/// Tracks all connections of the port. Clones share their state.
#[derive(Debug, Clone)]
pub(crate) struct Door(Arc<Mutex<Inside>>);

#[derive(Debug)]
struct Inside {
    strangers: Crowd,
    visitors: BTreeMap<Number, Visitor>,
    /// The newest connection from each address; an older one may be dropped after its successor has arrived.
    numbers: BTreeMap<SocketAddr, Number>,
    members: BTreeMap<Peer, Member>,
    rates: Rates,
    register: Arc<Register>,
    /// Evictions since the last warning.
    pushed_out: u64,
    told: Option<Instant>,
}

#[derive(Debug)]
struct Visitor {
    from: SocketAddr,
    since: Instant,
    exit: Arc<Exit>,
    member: Option<Peer>,
    turns: Arc<Semaphore>,
}

#[derive(Debug)]
struct Member {
    connections: BTreeSet<Number>,
    turns: Arc<Semaphore>,
}

impl Door {
    pub(crate) fn new(register: Arc<Register>) -> Self {
        Self(Arc::new(Mutex::new(Inside {
            strangers: Crowd::new(STRANGERS_MAX),
            visitors: BTreeMap::new(),
            numbers: BTreeMap::new(),
            members: BTreeMap::new(),
            rates: Rates::default(),
            register,
            pushed_out: 0,
            told: None,
        })))
    }

    /// Returns the accepted connections, before TLS.
    pub(crate) fn incoming(&self, listener: TcpListener) -> impl Stream<Item = io::Result<Visit>> + Send + use<> {
        let mut rounds = interval(ROUND);
        rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let porter = Porter { door: self.clone(), listener, rounds };
        stream::unfold(porter, |mut porter| async move { Some((Ok(porter.next().await), porter)) })
    }

    /// Applies the limits to a request before its body is read, then dispatches it.
    pub(crate) async fn admit(&self, faces: &Faces, request: Request<Body>) -> Response<Body> {
        let Some(presented) = request.extensions().get::<Presented>() else {
            return Status::unauthenticated("this port speaks TLS only").into_http();
        };
        let (turn, wait) = match self.turn(presented, request.uri().path()) {
            Ok(turn) => turn,
            Err(status) => return status.into_http(),
        };
        if !wait.is_zero() {
            sleep(wait).await;
        }
        let answer = faces.answer(request).await;
        drop(turn);
        answer
    }

    /// Counts an agent connection against its member's quota. If that fails, the protocol server sends the reason.
    pub(crate) fn note_line(&self, presented: &Presented) {
        if let Err(status) = self.inside().identify(presented) {
            tracing::debug!(reason = status.message(), "somebody who is no member asks for a line");
        }
    }

    fn inside(&self) -> MutexGuard<'_, Inside> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn let_in(&self, stream: TcpStream, from: SocketAddr) -> Visit {
        if let Err(error) = stream.set_nodelay(true) {
            tracing::debug!(%from, %error, "small messages may wait");
        }
        let exit = Arc::new(Exit::default());
        let number = self.inside().enter(from, Arc::clone(&exit));
        Visit { stream: Socket::new(stream), from, number, exit, door: self.clone() }
    }

    /// Returns a request's concurrency permit and rate limit delay, or why it is refused.
    fn turn(&self, presented: &Presented, path: &str) -> Result<(OwnedSemaphorePermit, Duration), Status> {
        let mut inside = self.inside();
        // It keeps the unauthenticated limits, so that a copy of an old key cannot use up the member's quota.
        let renews_expired = path == RENEWAL && presented.expired().is_some();
        let number = if renews_expired { inside.number(presented)? } else { inside.identify(presented)? };
        let Inside { visitors, rates, .. } = &mut *inside;
        let visitor = visitors.get(&number).ok_or_else(closed)?;
        if visitor.member.is_none() && !renews_expired && !path.starts_with(JOINING) {
            return Err(Status::unauthenticated("this needs a certificate of the cluster, and none was shown"));
        }
        if path.starts_with(CONSENSUS) && !matches!(visitor.member, Some(Peer::Controller(_))) {
            return Err(Status::permission_denied("only controllers may call this"));
        }
        let turn = Arc::clone(&visitor.turns).try_acquire_owned().map_err(|_| {
            let who = visitor.member.as_ref().map_or_else(|| "this connection".to_string(), ToString::to_string);
            Status::resource_exhausted(format!(
                "{who} has as many requests under way as it may, so this one was not looked at; wait for an answer first"
            ))
        })?;
        let wait = visitor.member.as_ref().map_or(Ok(Duration::ZERO), |peer| rates.wait(peer, path, Instant::now()))?;
        Ok((turn, wait))
    }
}

fn closed() -> Status {
    Status::unavailable("this connection is closed already")
}

impl Inside {
    fn number(&self, presented: &Presented) -> Result<Number, Status> {
        let from = presented.tls().get_ref().remote_addr().ok_or_else(closed)?;
        self.numbers.get(&from).copied().ok_or_else(closed)
    }

    /// Returns a connection's slot id, and assigns the connection to its member if the certificate is valid.
    ///
    /// A revoked certificate is refused, so it cannot use up the quota of the name's current holder.
    fn identify(&mut self, presented: &Presented) -> Result<Number, Status> {
        let number = self.number(presented)?;
        if let Some(bearer) = presented.bearer().map_err(|error| Status::unauthenticated(error.to_string()))? {
            self.register.admit(bearer).map_err(|revoked| Status::permission_denied(revoked.to_string()))?;
            if self.visitors.get(&number).ok_or_else(closed)?.member.is_none() {
                self.recognise(number, bearer.peer.clone());
            }
        }
        Ok(number)
    }

    fn enter(&mut self, from: SocketAddr, exit: Arc<Exit>) -> Number {
        let (number, goes) = self.strangers.enter(from.ip());
        let turns = Arc::new(Semaphore::new(STRANGER_TURNS));
        self.visitors.insert(number, Visitor { from, since: Instant::now(), exit, member: None, turns });
        self.numbers.insert(from, number);
        self.show_out(goes);
        number
    }

    /// Returns whether another connection can be accepted, possibly by evicting one.
    fn has_room(&self) -> bool {
        let Some((next, places)) = self.strangers.next_to_go().filter(|_| self.strangers.is_full()) else {
            return true;
        };
        let has_had_time = |visitor: &Visitor| visitor.since.elapsed() > HANDSHAKE_TIME;
        places > SHARE_MAX || self.visitors.get(&next).is_none_or(has_had_time)
    }

    fn show_out(&mut self, stranger: Option<Number>) {
        if let Some(visitor) = stranger.and_then(|number| self.visitors.get(&number)) {
            visitor.exit.show();
            self.pushed_out += 1;
            if self.told.is_none_or(|told| told.elapsed() > TELL_AGAIN) {
                tracing::warn!(
                    last = %visitor.from.ip(),
                    pushed_out = self.pushed_out,
                    "more connections without a certificate than places, so the oldest are cut; members are not touched. If this \
                     goes on, shut that address out of the network of the controllers"
                );
                self.told = Some(Instant::now());
                self.pushed_out = 0;
            }
        }
    }

    /// Moves a connection from the unauthenticated pool to its member's quota.
    fn recognise(&mut self, number: Number, peer: Peer) {
        let Some(visitor) = self.visitors.get_mut(&number) else { return };
        self.strangers.leave(visitor.from.ip(), number);
        let limits = Limits::of(&peer);
        let member = self
            .members
            .entry(peer.clone())
            .or_insert_with(|| Member { connections: BTreeSet::new(), turns: Arc::new(Semaphore::new(limits.turns)) });
        member.connections.insert(number);
        visitor.turns = Arc::clone(&member.turns);
        visitor.member = Some(peer);
        if member.connections.len() > limits.connections
            && let Some(oldest) = member.connections.pop_first()
            && let Some(visitor) = self.visitors.get(&oldest)
        {
            visitor.exit.show();
        }
    }

    fn leave(&mut self, from: SocketAddr, number: Number) {
        if self.numbers.get(&from) == Some(&number) {
            self.numbers.remove(&from);
        }
        self.strangers.leave(from.ip(), number);
        let Some(peer) = self.visitors.remove(&number).and_then(|visitor| visitor.member) else { return };
        if let Some(member) = self.members.get_mut(&peer) {
            member.connections.remove(&number);
            if member.connections.is_empty() {
                self.members.remove(&peer);
            }
        }
    }
}

/// The accept loop.
struct Porter {
    door: Door,
    listener: TcpListener,
    rounds: Interval,
}

impl Porter {
    async fn next(&mut self) -> Visit {
        loop {
            let has_room = self.door.inside().has_room();
            tokio::select! {
                _ = self.rounds.tick() => self.go_round(),
                () = sleep(ROOM_PAUSE), if !has_room => {}
                accepted = self.listener.accept(), if has_room => match accepted {
                    Ok((stream, from)) => return self.door.let_in(stream, from),
                    Err(error) => self.make_room(&error).await,
                },
            }
        }
    }

    fn go_round(&self) {
        let mut inside = self.door.inside();
        inside.rates.forget(Instant::now());
        let strangers = inside.visitors.values().filter(|visitor| visitor.member.is_none());
        strangers.filter(|stranger| stranger.since.elapsed() > STRANGER_STAY).for_each(|stranger| stranger.exit.show());
    }

    /// Evicts a connection when descriptors or memory run out. Other errors concern only one connection.
    async fn make_room(&self, error: &io::Error) {
        if let Some(Errno::MFILE | Errno::NFILE | Errno::NOBUFS | Errno::NOMEM) = Errno::from_io_error(error) {
            tracing::error!(%error, "nobody can connect; raise LimitNOFILE of this controller, or free memory");
            let goes = self.door.inside().strangers.push_out();
            self.door.inside().show_out(goes);
            sleep(ACCEPT_PAUSE).await;
        }
    }
}

/// Closes a connection from any thread.
#[derive(Debug, Default)]
struct Exit {
    is_shown: AtomicBool,
    visit: AtomicWaker,
}

impl Exit {
    fn show(&self) {
        self.is_shown.store(true, Ordering::SeqCst);
        self.visit.wake();
    }
}

/// An accepted stream. Dropping it frees its slot.
#[derive(Debug)]
pub(crate) struct Visit {
    stream: Socket,
    from: SocketAddr,
    number: Number,
    exit: Arc<Exit>,
    door: Door,
}

impl Visit {
    pub(crate) fn socket(&self) -> &Socket {
        &self.stream
    }

    fn stay(&self, cx: &Context<'_>) -> io::Result<()> {
        self.exit.visit.register(cx.waker());
        if self.exit.is_shown.load(Ordering::SeqCst) { Err(io::ErrorKind::ConnectionAborted.into()) } else { Ok(()) }
    }
}

impl Drop for Visit {
    fn drop(&mut self) {
        self.door.inside().leave(self.from, self.number);
    }
}

impl Connected for Visit {
    type ConnectInfo = TcpConnectInfo;

    /// Reports the remote address even after the peer has disconnected.
    fn connect_info(&self) -> TcpConnectInfo {
        TcpConnectInfo { local_addr: self.stream.local_addr().ok(), remote_addr: Some(self.from) }
    }
}

impl AsyncRead for Visit {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let visit = self.get_mut();
        visit.stay(cx)?;
        Pin::new(&mut visit.stream).poll_read(cx, buf)
    }
}

impl AsyncWrite for Visit {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        let visit = self.get_mut();
        visit.stay(cx)?;
        Pin::new(&mut visit.stream).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let visit = self.get_mut();
        visit.stay(cx)?;
        Pin::new(&mut visit.stream).poll_write_vectored(cx, bufs)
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
