//! Agent protocol server: receives heartbeats, reports and queries, and sends replies and orders.
//!
//! One task serves each connection sequentially, so an agent that stops reading gets backpressure.

mod rate_limit;
mod seal;

use std::convert::Infallible;
use std::future::{pending, poll_fn};
use std::io;
use std::mem::take;
use std::net::IpAddr;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use quorumfence_machine::health::{AgentRefusal, RefusedAgent};
use quorumfence_machine::{HEARTBEAT_INTERVAL_MAX, HostId, InstanceId, Millis};
use quorumfence_node_core::controller::{AgentSession, Backlog};
use quorumfence_node_core::environment::Environment;
use quorumfence_node_core::message::{AgentMessage, ControllerMessage};
use quorumfence_node_pki::claims::CertClaims;
use quorumfence_node_pki::identity::Peer;
use quorumfence_node_pki::presented::PeerCredentials;
use quorumfence_proto::pb::{agent_frame, controller_frame, holder_answer};
use quorumfence_proto::{convert, pb};
use quorumfence_raft::{Clock, ReadError};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::{Instant, sleep, timeout};

use self::rate_limit::MessageRateLimiter;
use self::seal::DefinitionSealer;
use super::codec::Frames;
use super::message;
use crate::service::Node;

/// A connection is closed when a heartbeat is this late or a send takes this long. A live agent reconnects much
/// sooner; this cleans up after those that vanished.
const IO_TIMEOUT: Duration = Duration::from_secs(10);

/// Time for a rejected peer to read the reason.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(1);

/// Pending ownership queries per session: an agent has sixteen active ones, and as many that it abandoned.
const QUESTIONS_MAX: usize = 32;

/// Why a connection closed.
#[derive(Debug, thiserror::Error)]
enum CloseReason {
    /// The reason is sent to the peer.
    #[error("{0}")]
    Refused(String),
    #[error(transparent)]
    NoQuorum(#[from] ReadError),
    #[error(transparent)]
    Malformed(#[from] convert::Error),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("the agent timed out")]
    TimedOut,
    #[error("the agent reconnected, or this controller is stopping")]
    SessionEnded,
}

impl CloseReason {
    /// Returns whether the agent closed the connection, as opposed to a timeout here.
    fn is_by_the_agent(&self) -> bool {
        use io::ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof};
        matches!(self, Self::Io(error) if matches!(error.kind(), UnexpectedEof | ConnectionReset | BrokenPipe))
    }
}

/// Serves a connection until it closes. `unread` checks for bytes of `stream` still in the kernel's buffer.
pub(crate) async fn serve<E: Environment, S>(
    node: Arc<Node<E>>,
    presented: PeerCredentials,
    stream: Box<S>,
    unread: Backlog,
) where
    S: AsyncRead + AsyncWrite + Unpin + Send,
{
    let mut frames = Frames::new(stream);
    // One-off steps are boxed: a task's future is as large as its largest step for its whole life.
    let from = presented.tls().get_ref().remote_addr().map(|from| from.ip().to_canonical());
    let ended = match admit(&node, presented, from).boxed().await {
        Ok(host) => {
            let mut connection = AgentConnection::new(node, host, from, unread);
            let Err(ended) = connection.run(&mut frames).await;
            connection.log_close(&ended);
            if let Some(session) = connection.session.take().filter(|_| ended.is_by_the_agent()) {
                session.closed_by_agent();
            }
            ended
        }
        Err(ended) => ended,
    };
    if let CloseReason::Refused(why) = ended {
        let refusal = async {
            frames.send(pb::ControllerFrame { kind: Some(controller_frame::Kind::Refusal(why)) }).await?;
            frames.close().await
        };
        if !matches!(timeout(REFUSAL_TIMEOUT, refusal).boxed().await, Ok(Ok(()))) {
            tracing::debug!("a refused peer may not have received the reason");
        }
    }
}

/// Authenticates the peer as an agent and returns its host. An agent that is refused becomes a finding.
async fn admit<E: Environment>(
    node: &Node<E>,
    presented: PeerCredentials,
    address: Option<IpAddr>,
) -> Result<HostId, CloseReason> {
    let refuse_certificate = |claims: Option<&CertClaims>, words: String| {
        if let Some(Peer::Agent(host)) = claims.map(|claims| &claims.peer) {
            let why = AgentRefusal::Certificate(words.clone());
            node.controller.note_refusal(RefusedAgent { host: host.clone(), address, why });
        }
        CloseReason::Refused(words)
    };
    let claims = presented.claims().map_err(|error| refuse_certificate(presented.expired(), error.to_string()))?;
    let claims = claims.ok_or_else(|| {
        CloseReason::Refused("the agent protocol needs an agent's certificate, and none was shown".into())
    })?;
    node.revocations.admit(claims).map_err(|revoked| refuse_certificate(Some(claims), revoked.to_string()))?;
    node.note_certificate_in_force(claims.validity);
    let Peer::Agent(host) = &claims.peer else {
        return Err(CloseReason::Refused(format!(
            "this protocol is for agents, and the certificate is {}'s",
            claims.peer
        )));
    };
    let replica = node.controller.replica();
    if replica.read(|state| state.host(host).is_none()) {
        // A follower may not have applied the host's join yet.
        replica.linearizable().boxed().await?;
    }
    if replica.read(|state| state.host(host).is_none()) {
        node.controller.note_refusal(RefusedAgent { host: host.clone(), address, why: AgentRefusal::UnknownHost });
        return Err(CloseReason::Refused(format!("host {host} is not in the log; join it again")));
    }
    Ok(host.clone())
}

struct AgentConnection<E: Environment> {
    node: Arc<Node<E>>,
    host: HostId,
    from: Option<IpAddr>,
    /// Opened by the first message. A query-only connection does not replace the host's session.
    session: Option<AgentSession<E>>,
    /// Moved into the session when that opens.
    backlog: Backlog,
    /// Whether it may hold an unprocessed message: true except while it waits for input.
    is_busy: Arc<AtomicBool>,
    questions: FuturesUnordered<BoxFuture<'static, pb::HolderAnswer>>,
    rate_limiter: MessageRateLimiter,
    seal: DefinitionSealer,
    /// The heartbeat interval announced in the last heartbeat.
    interval: Duration,
}

impl<E: Environment> AgentConnection<E> {
    fn new(node: Arc<Node<E>>, host: HostId, from: Option<IpAddr>, unread: Backlog) -> Self {
        let is_busy = Arc::new(AtomicBool::new(true));
        let busy = Arc::clone(&is_busy);
        // Checked in the order in which a heartbeat passes through them.
        let backlog = Backlog::new(move || unread.has_unread() || busy.load(Ordering::SeqCst));
        let (questions, rate_limiter, seal) = Default::default();
        Self {
            node,
            host,
            from,
            session: None,
            backlog,
            is_busy,
            questions,
            rate_limiter,
            seal,
            interval: Duration::ZERO,
        }
    }

    async fn run<S: AsyncRead + AsyncWrite + Unpin>(
        &mut self,
        frames: &mut Frames<S>,
    ) -> Result<Infallible, CloseReason> {
        let mut silence = pin!(sleep(IO_TIMEOUT));
        loop {
            let reply = tokio::select! {
                biased;
                outbound = next_outbound(self.session.as_mut()) => self.encode(outbound.ok_or(CloseReason::SessionEnded)?),
                Some(answer) = self.questions.next(), if !self.questions.is_empty() => Some(controller_frame::Kind::Answer(answer)),
                frame = receive(frames, &self.is_busy) => {
                    let reply = self.handle_frame(frame?).await?;
                    silence.as_mut().reset(Instant::now() + self.interval + IO_TIMEOUT);
                    reply
                }
                () = &mut silence => return Err(CloseReason::TimedOut),
            };
            if reply.is_some() {
                timeout(IO_TIMEOUT, frames.send(pb::ControllerFrame { kind: reply }))
                    .await
                    .map_err(|_| CloseReason::TimedOut)??;
            }
        }
    }

    /// Handles a frame and returns the immediate reply, if any. Kinds from newer versions are ignored.
    async fn handle_frame(&mut self, frame: pb::AgentFrame) -> Result<Option<controller_frame::Kind>, CloseReason> {
        let message = match frame.kind {
            Some(agent_frame::Kind::Question(question)) => return self.start_query(question),
            Some(agent_frame::Kind::Message(message)) => message,
            None => pb::AgentMessage::default(),
        };
        let wait = self.rate_limiter.wait(&message, self.node.clock.now());
        if wait > Millis::ZERO {
            sleep(wait.into()).await;
        }
        let Some(message) = message::agent_from_wire(message)? else { return Ok(None) };
        if let AgentMessage::Beat(beat) = &message {
            if beat.laboratory && !self.node.laboratory {
                return Err(CloseReason::Refused(format!(
                    "the agent of {} says 'laboratory = true', and this controller does not, so its heartbeats are \
                     refused; remove the key from the agent's configuration",
                    self.host
                )));
            }
            self.interval = beat.next_within.min(HEARTBEAT_INTERVAL_MAX).into();
        }
        let Node { controller, cluster_key, .. } = &*self.node;
        let session = self.session.get_or_insert_with(|| {
            controller.open_session(self.host.clone(), take(&mut self.backlog)).coming_from(self.from)
        });
        let message = seal::seal_copy::<E>(cluster_key, message);
        let passed = self.seal.pass(cluster_key, controller.replica().version(), message);
        // Of these only the last can be a heartbeat, and nothing else is answered.
        let answer = passed.into_iter().fold(None, |_, message| session.receive(message));
        Ok(answer.and_then(|answer| self.encode(answer)))
    }

    /// Starts a linearizable read. Replies at once only if too many are pending.
    fn start_query(&mut self, question: pb::HolderQuestion) -> Result<Option<controller_frame::Kind>, CloseReason> {
        let (instance, number) = (InstanceId(convert::uuid(question.instance, "instance")?), question.number);
        // A host may have many query-only connections, but one session.
        let most = if self.session.is_some() { QUESTIONS_MAX } else { 1 };
        if self.questions.len() >= most {
            let kind = holder_answer::Kind::Doubt("too many ownership queries are pending".into());
            return Ok(Some(controller_frame::Kind::Answer(pb::HolderAnswer { number, kind: Some(kind) })));
        }
        let (node, host) = (Arc::clone(&self.node), self.host.clone());
        self.questions.push(Box::pin(async move {
            let kind = match node.controller.holding(instance, Some(host)).await {
                Ok(holding) => {
                    holder_answer::Kind::Holding(seal::unseal_holding(&node.cluster_key, instance, holding).into())
                }
                Err(error) => holder_answer::Kind::Doubt(error.to_string()),
            };
            pb::HolderAnswer { number, kind: Some(kind) }
        }));
        Ok(None)
    }

    fn encode(&self, message: ControllerMessage) -> Option<controller_frame::Kind> {
        let message = seal::unseal_order(&self.node.cluster_key, message)?;
        Some(controller_frame::Kind::Message(message::controller_to_wire(message)))
    }

    fn log_close(&self, ended: &CloseReason) {
        let host = &self.host;
        match ended {
            CloseReason::Refused(why) => tracing::error!(%host, "{why}"),
            CloseReason::Malformed(error) => {
                tracing::warn!(%host, %error, "an agent sent a malformed message; closing its connection");
            }
            CloseReason::Io(error) if error.kind() == io::ErrorKind::InvalidData => {
                tracing::warn!(%host, %error, "an agent sent an invalid frame; closing its connection");
            }
            CloseReason::NoQuorum(_) | CloseReason::Io(_) | CloseReason::TimedOut | CloseReason::SessionEnded => {
                tracing::debug!(%host, reason = %ended, "an agent's connection ended");
            }
        }
    }
}

/// Returns the next frame. Sets `is_busy` before any of its bytes leave the kernel.
async fn receive<S: AsyncRead + Unpin>(frames: &mut Frames<S>, is_busy: &AtomicBool) -> io::Result<pb::AgentFrame> {
    let mut next = pin!(frames.receive());
    poll_fn(|cx| {
        is_busy.store(true, Ordering::SeqCst);
        let polled = next.as_mut().poll(cx);
        is_busy.store(polled.is_ready(), Ordering::SeqCst);
        polled
    })
    .await
}

async fn next_outbound<E: Environment>(session: Option<&mut AgentSession<E>>) -> Option<ControllerMessage> {
    match session {
        Some(session) => session.next_outbound().await,
        None => pending().await,
    }
}
