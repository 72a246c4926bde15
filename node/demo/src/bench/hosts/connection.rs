//! A simulated agent's connection to one controller.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::io;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use quorumfence_machine::{Custody, Millis};
use quorumfence_node_client::dial::connect_agent;
use quorumfence_node_core::agent::{LEASE, MISSED_ACKS_MAX, ReconnectBackoff};
use quorumfence_node_core::message::{Ack, AgentMessage, Beat, ControllerMessage};
use quorumfence_node_server::agent_protocol::client::CONNECT_TIMEOUT;
use quorumfence_node_server::agent_protocol::codec::Frames;
use quorumfence_node_server::agent_protocol::message::{agent_to_wire, controller_from_wire};
use quorumfence_proto::pb;
use quorumfence_proto::pb::{agent_frame, controller_frame};
use quorumfence_raft::Peer;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::Semaphore;
use tokio::time::{Instant, MissedTickBehavior, interval_at, sleep};
use tokio_stream::StreamExt;
use tokio_stream::wrappers::WatchStream;

use super::SILENCE_MAX;
use super::host::Host;

/// One to each controller of a measurement.
pub(super) const CONNECTIONS: usize = 3;

/// Latencies of one controller's acknowledgements. A heartbeat that got none counts with the time until its agent gave up.
#[derive(Debug, Default)]
pub(super) struct AckLatencies(Mutex<Vec<Duration>>);

/// An agent's connection to one controller.
#[derive(Debug)]
pub(super) struct Connection {
    pub(super) host: Arc<Host>,
    /// Below [`CONNECTIONS`].
    pub(super) number: usize,
    pub(super) controller: Peer,
    pub(super) answers: Arc<AckLatencies>,
    /// Between two heartbeats.
    pub(super) interval: Duration,
    /// Between the first and the second.
    pub(super) offset: Duration,
    /// The last custody from its controller, until the host has acted on it.
    pub(super) custody: Option<Arc<Custody>>,
}

impl AckLatencies {
    /// Returns what was noted since the last call.
    pub(super) fn take(&self) -> Vec<Duration> {
        std::mem::take(&mut *lock(&self.0))
    }
}

impl Connection {
    /// Reconnects as a real agent does, until the host is silenced. Each attempt waits for one of the `dials`.
    pub(super) async fn run(mut self, dials: Arc<Semaphore>) {
        let mut backoff = ReconnectBackoff::default();
        while self.host.is_active() {
            let permit = dials.acquire().await;
            let began = Instant::now();
            let stream = Box::pin(connect_agent(&self.host.identity, &self.controller, CONNECT_TIMEOUT)).await;
            drop(permit);
            let mut unanswered = VecDeque::new();
            let Err(error) = match stream {
                Ok(stream) => self.serve(stream, &mut unanswered).await,
                Err(error) => Err(io::Error::other(error)),
            };
            // Without these, a controller that drops its slowest agents would seem faster.
            lock(&self.answers.0).extend(unanswered.iter().map(|(_, sent)| sent.elapsed()));
            tracing::debug!(host = %self.host.id, controller = %self.controller, %error, "a connection ended");
            let was_acknowledged = lock(&self.host.last)[self.number].answered > Some(began);
            sleep(backoff.next_pause(was_acknowledged, rand::random())).await;
        }
    }

    async fn serve(
        &mut self,
        stream: impl AsyncRead + AsyncWrite + Unpin,
        unanswered: &mut VecDeque<(u64, Instant)>,
    ) -> io::Result<Infallible> {
        let mut frames = Frames::new(stream);
        let mut lists = WatchStream::new(self.host.list.subscribe());
        let mut beats = interval_at(Instant::now() + self.offset, self.interval);
        // Keeps each agent's phase, or one pause of this process would synchronise their heartbeats for good.
        beats.set_missed_tick_behavior(MissedTickBehavior::Skip);
        let mut sequence = 1;
        unanswered.push_back((sequence, Instant::now()));
        self.send(&mut frames, AgentMessage::Beat(self.beat(sequence))).await?;
        loop {
            let message = tokio::select! {
                biased;
                frame = frames.receive::<pb::ControllerFrame>() => {
                    if let Some(controller_frame::Kind::Message(message)) = frame?.kind
                        && let Ok(Some(ControllerMessage::Ack(ack))) = controller_from_wire(message)
                    {
                        self.answered(&ack, unanswered);
                    }
                    continue;
                }
                due = beats.tick(), if self.host.is_active() => {
                    if self.interval + due.elapsed() > Duration::from(SILENCE_MAX) {
                        self.host.was_held_up.store(true, Ordering::SeqCst);
                    }
                    // As a real agent does, so that a controller which is behind gets the handshakes on top.
                    if unanswered.len() as u64 >= MISSED_ACKS_MAX {
                        return Err(io::Error::new(io::ErrorKind::TimedOut, "no acknowledgement"));
                    }
                    sequence += 1;
                    unanswered.push_back((sequence, Instant::now()));
                    AgentMessage::Beat(self.beat(sequence))
                }
                Some(list) = lists.next() => AgentMessage::Report(list),
            };
            self.send(&mut frames, message).await?;
        }
    }

    async fn send(&self, frames: &mut Frames<impl AsyncWrite + Unpin>, message: AgentMessage) -> io::Result<()> {
        if !self.host.is_active() {
            return Ok(());
        }
        if let AgentMessage::Beat(_) = message {
            lock(&self.host.last)[self.number].heartbeat_at = Some(Instant::now());
        }
        frames.send(pb::AgentFrame { kind: Some(agent_frame::Kind::Message(agent_to_wire(message))) }).await
    }

    fn beat(&self, sequence: u64) -> Beat {
        let next_within = Millis(u64::try_from(self.interval.as_millis()).unwrap_or(u64::MAX));
        let Host { boot, .. } = *self.host;
        Beat {
            sequence,
            boot,
            sent: self.host.clock(),
            lease_left: LEASE,
            laboratory: true,
            next_within,
            autostarts: 0,
            hypervisor_down: false,
            crash_looping: false,
            stop: None,
        }
    }

    /// Records an acknowledgement's latency. One that only requests an inventory repeats an earlier sequence number.
    fn answered(&mut self, ack: &Ack, unanswered: &mut VecDeque<(u64, Instant)>) {
        while let Some((_, sent)) = unanswered.pop_front_if(|(sequence, _)| *sequence <= ack.sequence) {
            lock(&self.answers.0).push(sent.elapsed());
            lock(&self.host.last)[self.number].answered = Some(Instant::now());
        }
        self.host.refresh_report(ack);
        if ack.custody.is_some() {
            self.custody.clone_from(&ack.custody);
        }
        // A controller that lags behind another is not followed.
        if ack.applied >= self.host.known_index()
            && let Some(custody) = self.custody.take()
        {
            self.host.answer(&custody);
        }
    }
}

pub(super) fn lock<T>(noted: &Mutex<T>) -> MutexGuard<'_, T> {
    noted.lock().expect("nothing panics while it notes a time")
}
