//! Agent protocol client: an agent's connection to each controller.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use quorumfence_machine::{ControllerId, Doubt, Holding, InstanceId, Outcome, RECONNECT_TIME};
use quorumfence_node_client::dial::{connect_agent, connect_as, is_foreign};
use quorumfence_node_client::renewal::unknown_ca_advice;
use quorumfence_node_core::agent::BACK_OFF_MAX;
use quorumfence_node_core::environment::{Link, LinkError};
use quorumfence_node_core::message::{AgentMessage, ControllerMessage};
use quorumfence_node_pki::current::CurrentIdentity;
use quorumfence_proto::pb;
use quorumfence_proto::pb::{agent_frame, controller_frame, holder_answer};
use quorumfence_raft::Peer;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;
use tokio_rustls::client::TlsStream;
use tonic::Status;
use tonic::transport::Channel;

use super::codec::Frames;
use super::message::{agent_to_wire, controller_from_wire};

/// A controller that does not accept a connection in this time is retried later.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// Time allowed for the TLS handshake in the reconnect budget.
const HANDSHAKE_ALLOWANCE: Duration = Duration::from_secs(1);

// After an outage, the failure detector must wait until agents have had time to reconnect.
const _: () = assert!(
    RECONNECT_TIME.0 as u128 >= BACK_OFF_MAX.0 as u128 + CONNECT_TIMEOUT.as_millis() + HANDSHAKE_ALLOWANCE.as_millis(),
    "an agent may need longer to reconnect than the failure detector waits"
);

/// Queued ownership queries per connection; an agent makes no more at once.
const QUESTIONS_MAX: usize = 16;

/// An ownership query: the instance and the reply channel.
type Question = (InstanceId, oneshot::Sender<pb::HolderAnswer>);

/// Reaches controllers with the agent's certificate.
#[derive(Debug, Clone)]
pub struct TlsLink {
    identity: CurrentIdentity,
    /// The query queue of each open connection, so that a query need not dial.
    open: Arc<Mutex<BTreeMap<ControllerId, mpsc::Sender<Question>>>>,
}

impl TlsLink {
    /// Each connection presents the agent's current certificate.
    pub fn new(identity: CurrentIdentity) -> Self {
        Self { identity, open: Arc::default() }
    }

    fn open(&self) -> MutexGuard<'_, BTreeMap<ControllerId, mpsc::Sender<Question>>> {
        self.open.lock().expect("nothing panics while it holds the connections")
    }

    /// Opens a connection for gRPC.
    pub(crate) async fn dial(&self, controller: &Peer) -> Result<Channel, Status> {
        connect_as(&self.identity.get(), controller.id, &controller.address, CONNECT_TIMEOUT).await
    }

    async fn call(&self, controller: &Peer) -> Result<TlsStream<TcpStream>, LinkError> {
        let identity = self.identity.get();
        connect_agent(&identity, controller, CONNECT_TIMEOUT).await.map_err(|status| {
            if is_foreign(&status) {
                tracing::error!(controller = %controller.id, "{}", unknown_ca_advice(identity.peer()));
            }
            match std::iter::successors(std::error::Error::source(&status), |&cause| cause.source()).last() {
                Some(cause) => LinkError(format!("{} ({cause})", status.message())),
                None => LinkError(status.message().into()),
            }
        })
    }

    async fn query(&self, controller: &Peer, instance: InstanceId) -> Result<pb::HolderAnswer, LinkError> {
        let (reply, answer) = oneshot::channel();
        let ended = || LinkError("the connection closed".into());
        let open = self.open().get(&controller.id).filter(|connection| !connection.is_closed()).cloned();
        if let Some(connection) = open {
            connection.send((instance, reply)).await.map_err(|_| ended())?;
            return answer.await.map_err(|_| ended());
        }
        let mut frames = Frames::new(self.call(controller).await?);
        frames.send(pb::AgentFrame { kind: Some(question(instance, 1)) }).await.map_err(link_error)?;
        match frames.receive::<pb::ControllerFrame>().await.map_err(link_error)?.kind {
            Some(controller_frame::Kind::Answer(answer)) => Ok(answer),
            Some(controller_frame::Kind::Refusal(why)) => Err(LinkError(why)),
            Some(controller_frame::Kind::Message(_)) | None => {
                Err(LinkError("the controller sent an unexpected frame".into()))
            }
        }
    }
}

impl Link for TlsLink {
    fn own_addresses(&self) -> std::collections::BTreeSet<std::net::IpAddr> {
        quorumfence_drivers::own_addresses()
    }

    async fn run_session(
        &self,
        controller: &Peer,
        outbound: mpsc::Receiver<AgentMessage>,
        inbound: mpsc::Sender<ControllerMessage>,
    ) -> Result<(), LinkError> {
        let (reading, writing) = tokio::io::split(self.call(controller).await?);
        let (query_sender, questions) = mpsc::channel(QUESTIONS_MAX);
        let pending = PendingQueries::default();
        {
            let mut open = self.open();
            open.retain(|_, connection| !connection.is_closed());
            open.insert(controller.id, query_sender);
        }
        // Concurrent, because a controller does not read while it sends. The receiver's error is the more useful.
        tokio::select! {
            biased;
            ended = receive_loop(Frames::new(reading), inbound, &pending) => ended,
            ended = send_loop(Frames::new(writing), outbound, questions, &pending) => ended,
        }
    }

    async fn holder(&self, controller: &Peer, instance: InstanceId, deadline: Duration) -> Outcome<Holding> {
        let Ok(answer) = timeout(deadline, self.query(controller, instance)).await else {
            return Outcome::Unknown(Doubt::Timeout);
        };
        let reply = match answer.map(|answer| answer.kind) {
            Ok(Some(holder_answer::Kind::Holding(reply))) => reply,
            Ok(None) => return Outcome::Unknown(Doubt::Garbled),
            Ok(Some(holder_answer::Kind::Doubt(reason))) | Err(LinkError(reason)) => {
                tracing::debug!(controller = %controller.id, reason, "no quorum confirmed an instance's owner");
                return Outcome::Unknown(Doubt::Unreachable);
            }
        };
        match reply.try_into() {
            Ok(holding) => Outcome::Observed(holding),
            Err(error) => {
                tracing::warn!(controller = %controller.id, %error, "a controller sent a malformed answer");
                Outcome::Unknown(Doubt::Garbled)
            }
        }
    }
}

/// Reply channels of a connection's pending queries, by query number.
#[derive(Debug, Default)]
struct PendingQueries(Mutex<BTreeMap<u64, oneshot::Sender<pb::HolderAnswer>>>);

impl PendingQueries {
    fn by_number(&self) -> MutexGuard<'_, BTreeMap<u64, oneshot::Sender<pb::HolderAnswer>>> {
        self.0.lock().expect("nothing panics while it holds the questions")
    }
}

async fn send_loop(
    mut frames: Frames<impl AsyncWrite + Unpin>,
    mut outbound: mpsc::Receiver<AgentMessage>,
    mut questions: mpsc::Receiver<Question>,
    pending: &PendingQueries,
) -> Result<(), LinkError> {
    // Never reused: the answer to an abandoned query may predate a later query.
    let mut number = 0;
    loop {
        let kind = tokio::select! {
            biased;
            message = outbound.recv() => match message {
                Some(message) => agent_frame::Kind::Message(agent_to_wire(message)),
                None => return Ok(()),
            },
            Some((instance, reply)) = questions.recv() => {
                number += 1;
                let mut pending = pending.by_number();
                pending.retain(|_, reply| !reply.is_closed());
                pending.insert(number, reply);
                question(instance, number)
            }
        };
        frames.send(pb::AgentFrame { kind: Some(kind) }).await.map_err(link_error)?;
    }
}

async fn receive_loop(
    mut frames: Frames<impl AsyncRead + Unpin>,
    inbound: mpsc::Sender<ControllerMessage>,
    pending: &PendingQueries,
) -> Result<(), LinkError> {
    loop {
        match frames.receive::<pb::ControllerFrame>().await.map_err(link_error)?.kind {
            Some(controller_frame::Kind::Message(message)) => {
                let message = controller_from_wire(message).map_err(|error| LinkError(error.to_string()))?;
                if let Some(message) = message
                    && inbound.send(message).await.is_err()
                {
                    return Ok(());
                }
            }
            Some(controller_frame::Kind::Answer(answer)) => {
                let reply = pending.by_number().remove(&answer.number);
                if reply.is_none_or(|reply| reply.send(answer).is_err()) {
                    tracing::debug!("received the answer to an abandoned query");
                }
            }
            Some(controller_frame::Kind::Refusal(reason)) => {
                tracing::error!(reason, "a controller refused this agent's connection");
                return Err(LinkError(reason));
            }
            None => {}
        }
    }
}

fn question(instance: InstanceId, number: u64) -> agent_frame::Kind {
    agent_frame::Kind::Question(pb::HolderQuestion { instance: instance.0.to_vec(), number })
}

fn link_error(error: std::io::Error) -> LinkError {
    LinkError(error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_late_answer_to_a_question_that_was_given_up_is_not_taken_for_the_next_ones() {
        let (near, far) = tokio::io::duplex(1024);
        let (reading, writing) = tokio::io::split(near);
        let ((_messages, outbound), (inbound, _heard)) = (mpsc::channel(1), mpsc::channel(1));
        let ((query_sender, questions), pending) = (mpsc::channel(QUESTIONS_MAX), PendingQueries::default());
        let answer =
            |number, words: &str| pb::HolderAnswer { number, kind: Some(holder_answer::Kind::Doubt(words.into())) };
        let play = async {
            let mut far = Frames::new(far);
            let mut query = async || {
                let (reply, answer) = oneshot::channel();
                query_sender.send((InstanceId([1; 16]), reply)).await.expect("the line is open");
                let frame: pb::AgentFrame = far.receive().await.expect("it is sent");
                let Some(agent_frame::Kind::Question(question)) = frame.kind else { panic!("{frame:?}") };
                (question.number, answer)
            };
            let given_up = query().await.0;
            let (number, received) = query().await;
            for answer in [answer(given_up, "old"), answer(number, "fresh")] {
                far.send(pb::ControllerFrame { kind: Some(controller_frame::Kind::Answer(answer)) })
                    .await
                    .expect("room");
            }
            assert_eq!(received.await, Ok(answer(number, "fresh")));
        };
        tokio::select! {
            () = play => {}
            ended = receive_loop(Frames::new(reading), inbound, &pending) => panic!("{ended:?}"),
            ended = send_loop(Frames::new(writing), outbound, questions, &pending) => panic!("{ended:?}"),
        }
    }
}
