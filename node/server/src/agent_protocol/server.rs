//! Agent protocol server: receives heartbeats, reports and queries, and sends replies and orders.
//!
//! One task serves each connection sequentially, so an agent that stops reading gets backpressure.

mod rate_limit;
mod seal;

use std::convert::Infallible;
use std::future::{pending, poll_fn};
use std::io;
use std::mem::take;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use quorumfence_machine::{HEARTBEAT_INTERVAL_MAX, HostId, InstanceId, Millis};
use quorumfence_node_core::controller::{Attendance, Backlog};
use quorumfence_node_core::environment::Environment;
use quorumfence_node_core::message::{AgentMessage, ControllerMessage};
use quorumfence_node_pki::identity::Peer;
use quorumfence_node_pki::presented::Presented;
use quorumfence_proto::pb::{agent_frame, controller_frame, holder_answer};
use quorumfence_proto::{convert, pb};
use quorumfence_raft::{Clock, ReadError};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::{Instant, sleep, timeout};

use self::rate_limit::Pace;
use self::seal::Seal;
use super::codec::Frames;
use super::message;
use crate::api::Node;

/// A connection is closed when a heartbeat is this late or a send takes this long. A live agent reconnects much
/// sooner; this cleans up after those that vanished.
const PATIENCE: Duration = Duration::from_secs(10);

/// Time for a rejected peer to read the reason.
const FAREWELL: Duration = Duration::from_secs(1);

/// Pending ownership queries per session: an agent has sixteen active ones, and as many that it abandoned.
const QUESTIONS_MAX: usize = 32;

/// Why a connection closed.
#[derive(Debug, thiserror::Error)]
enum Ended {
    /// The reason is sent to the peer.
    #[error("{0}")]
    Refused(String),
    #[error(transparent)]
    NoQuorum(#[from] ReadError),
    #[error(transparent)]
    NotUnderstood(#[from] convert::Error),
    #[error(transparent)]
    Broken(#[from] io::Error),
    #[error("the agent neither speaks nor listens")]
    Silent,
    #[error("the agent has called again, or this controller stops")]
    Unseated,
}

impl Ended {
    /// Returns whether the agent closed the connection, as opposed to a timeout here.
    fn is_by_the_agent(&self) -> bool {
        use io::ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof};
        matches!(self, Self::Broken(error) if matches!(error.kind(), UnexpectedEof | ConnectionReset | BrokenPipe))
    }
}

/// Serves a connection until it closes. `unread` checks for bytes of `stream` still in the kernel's buffer.
pub(crate) async fn serve<E: Environment, S>(node: Arc<Node<E>>, presented: Presented, stream: Box<S>, unread: Backlog)
where
    S: AsyncRead + AsyncWrite + Unpin + Send,
{
    let mut frames = Frames::new(stream);
    // One-off steps are boxed: a task's future is as large as its largest step for its whole life.
    let ended = match admit(&node, presented).boxed().await {
        Ok(host) => {
            let mut line = Line::new(node, host, unread);
            let Err(ended) = line.talk(&mut frames).await;
            line.tell_of(&ended);
            if let Some(attendance) = line.attendance.take().filter(|_| ended.is_by_the_agent()) {
                attendance.hang_up();
            }
            ended
        }
        Err(ended) => ended,
    };
    if let Ended::Refused(why) = ended {
        let farewell = async {
            frames.send(pb::ControllerFrame { kind: Some(controller_frame::Kind::Refusal(why)) }).await?;
            frames.close().await
        };
        if !matches!(timeout(FAREWELL, farewell).boxed().await, Ok(Ok(()))) {
            tracing::debug!("whoever was refused a line may not have read why");
        }
    }
}

/// Authenticates the peer as an agent and returns its host.
async fn admit<E: Environment>(node: &Node<E>, presented: Presented) -> Result<HostId, Ended> {
    let bearer = presented.bearer().map_err(|error| Ended::Refused(error.to_string()))?;
    let bearer =
        bearer.ok_or_else(|| Ended::Refused("a line needs an agent's certificate, and none was shown".into()))?;
    node.register.admit(bearer).map_err(|revoked| Ended::Refused(revoked.to_string()))?;
    let Peer::Agent(host) = &bearer.peer else {
        return Err(Ended::Refused(format!("a line is for agents, and the certificate is {}'s", bearer.peer)));
    };
    let replica = node.controller.replica();
    if replica.read(|state| state.host(host).is_none()) {
        // A follower may not have applied the host's join yet.
        replica.linearizable().boxed().await?;
    }
    if replica.read(|state| state.host(host).is_none()) {
        return Err(Ended::Refused(format!("host {host} is not in the log; join it again")));
    }
    Ok(host.clone())
}

struct Line<E: Environment> {
    node: Arc<Node<E>>,
    host: HostId,
    /// Opened by the first message. A query-only connection does not replace the host's session.
    attendance: Option<Attendance<E>>,
    /// Moved into the session when that opens.
    backlog: Backlog,
    /// Whether it may hold an unprocessed message: true except while it waits for input.
    is_busy: Arc<AtomicBool>,
    questions: FuturesUnordered<BoxFuture<'static, pb::HolderAnswer>>,
    pace: Pace,
    seal: Seal,
    /// The heartbeat interval announced in the last heartbeat.
    interval: Duration,
}

impl<E: Environment> Line<E> {
    fn new(node: Arc<Node<E>>, host: HostId, unread: Backlog) -> Self {
        let is_busy = Arc::new(AtomicBool::new(true));
        let busy = Arc::clone(&is_busy);
        // Checked in the order in which a heartbeat passes through them.
        let backlog = Backlog::new(move || unread.waits() || busy.load(Ordering::SeqCst));
        let (questions, pace, seal) = Default::default();
        Self { node, host, attendance: None, backlog, is_busy, questions, pace, seal, interval: Duration::ZERO }
    }

    async fn talk<S: AsyncRead + AsyncWrite + Unpin>(&mut self, frames: &mut Frames<S>) -> Result<Infallible, Ended> {
        let mut silence = pin!(sleep(PATIENCE));
        loop {
            let said = tokio::select! {
                biased;
                errand = errand(self.attendance.as_mut()) => self.for_the_wire(errand.ok_or(Ended::Unseated)?),
                Some(answer) = self.questions.next(), if !self.questions.is_empty() => Some(controller_frame::Kind::Answer(answer)),
                frame = receive(frames, &self.is_busy) => {
                    let said = self.hear(frame?).await?;
                    silence.as_mut().reset(Instant::now() + self.interval + PATIENCE);
                    said
                }
                () = &mut silence => return Err(Ended::Silent),
            };
            if said.is_some() {
                timeout(PATIENCE, frames.send(pb::ControllerFrame { kind: said }))
                    .await
                    .map_err(|_| Ended::Silent)??;
            }
        }
    }

    /// Handles a frame and returns the immediate reply, if any. Kinds from newer versions are ignored.
    async fn hear(&mut self, frame: pb::AgentFrame) -> Result<Option<controller_frame::Kind>, Ended> {
        let message = match frame.kind {
            Some(agent_frame::Kind::Question(question)) => return self.ask(question),
            Some(agent_frame::Kind::Message(message)) => message,
            None => pb::AgentMessage::default(),
        };
        let wait = self.pace.wait(&message, self.node.clock.now());
        if wait > Millis::ZERO {
            sleep(wait.into()).await;
        }
        let Some(message) = message::agent_from_wire(message)? else { return Ok(None) };
        if let AgentMessage::Beat(beat) = &message {
            if beat.laboratory && !self.node.laboratory {
                return Err(Ended::Refused(format!(
                    "the agent of {} says 'laboratory = true', and this controller is no laboratory's, so the host is not \
                     heard; take the line out of its configuration",
                    self.host
                )));
            }
            self.interval = beat.next_within.min(HEARTBEAT_INTERVAL_MAX).into();
        }
        let Node { controller, cluster_key, .. } = &*self.node;
        let attendance =
            self.attendance.get_or_insert_with(|| controller.attend(self.host.clone(), take(&mut self.backlog)));
        let passed = self.seal.pass(cluster_key, controller.replica().version(), message);
        // Of these only the last can be a heartbeat, and nothing else is answered.
        let answer = passed.into_iter().fold(None, |_, message| attendance.hear(message));
        Ok(answer.and_then(|answer| self.for_the_wire(answer)))
    }

    /// Starts a linearizable read. Replies at once only if too many are pending.
    fn ask(&mut self, question: pb::HolderQuestion) -> Result<Option<controller_frame::Kind>, Ended> {
        let (instance, number) = (InstanceId(convert::uuid(question.instance, "instance")?), question.number);
        // A host may have many query-only connections, but one session.
        let most = if self.attendance.is_some() { QUESTIONS_MAX } else { 1 };
        if self.questions.len() >= most {
            let kind = holder_answer::Kind::Doubt("as many questions are under way as may be".into());
            return Ok(Some(controller_frame::Kind::Answer(pb::HolderAnswer { number, kind: Some(kind) })));
        }
        let (node, host) = (Arc::clone(&self.node), self.host.clone());
        self.questions.push(Box::pin(async move {
            let kind = match node.controller.holding(instance, Some(host)).await {
                Ok(holding) => {
                    holder_answer::Kind::Holding(seal::opened_holding(&node.cluster_key, instance, holding).into())
                }
                Err(error) => holder_answer::Kind::Doubt(error.to_string()),
            };
            pb::HolderAnswer { number, kind: Some(kind) }
        }));
        Ok(None)
    }

    fn for_the_wire(&self, message: ControllerMessage) -> Option<controller_frame::Kind> {
        let message = seal::opened(&self.node.cluster_key, message)?;
        Some(controller_frame::Kind::Message(message::controller_to_wire(message)))
    }

    fn tell_of(&self, ended: &Ended) {
        let host = &self.host;
        match ended {
            Ended::Refused(why) => tracing::error!(%host, "{why}"),
            Ended::NotUnderstood(error) => {
                tracing::warn!(%host, %error, "an agent's message is not understood; its connection is closed");
            }
            Ended::Broken(error) if error.kind() == io::ErrorKind::InvalidData => {
                tracing::warn!(%host, %error, "what an agent sends is no message; its connection is closed");
            }
            Ended::NoQuorum(_) | Ended::Broken(_) | Ended::Silent | Ended::Unseated => {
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

async fn errand<E: Environment>(attendance: Option<&mut Attendance<E>>) -> Option<ControllerMessage> {
    match attendance {
        Some(attendance) => attendance.errand().await,
        None => pending().await,
    }
}
