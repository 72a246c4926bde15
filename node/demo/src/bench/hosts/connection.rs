//! A simulated agent's connection to one controller.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use quorumfence_drivers::hypervisor::{describe::describe, mounts::Mounts, needs::HostView};
use quorumfence_machine::{
    Added, AgentReport, BootId, HostDetails, HostId, InstanceId, InstanceReport, InstanceState, LogIndex, Millis,
    Resource,
};
use quorumfence_node_client::client::request_id;
use quorumfence_node_client::dial::connect_agent;
use quorumfence_node_core::agent::{LEASE, MISSED_ACKS_MAX};
use quorumfence_node_core::message::{Ack, AgentMessage, Beat, ControllerMessage};
use quorumfence_node_pki::identity::Identity;
use quorumfence_node_server::agent_protocol::codec::Frames;
use quorumfence_node_server::agent_protocol::message::{agent_to_wire, controller_from_wire};
use quorumfence_proto::pb;
use quorumfence_proto::pb::{agent_frame, controller_frame};
use quorumfence_raft::Peer;
use tokio::io::AsyncWrite;
use tokio::sync::{Semaphore, watch};
use tokio::time::{Instant, MissedTickBehavior, interval_at, sleep};
use tokio_stream::StreamExt;
use tokio_stream::wrappers::WatchStream;

use super::SILENCE_MAX;

const CONNECT_LIMIT: Duration = Duration::from_secs(10);

/// Delay before reconnecting.
const RECONNECT_DELAY: Duration = Duration::from_secs(1);

/// What libvirt 9.0 made of a guest with one disk and one network card: 4.3 KB, which compress as real ones do.
const DEFINITION: &str = include_str!("guest.xml");

/// One to each controller of a measurement.
pub(super) const CONNECTIONS: usize = 3;

const MEMORY_MIB: u64 = 256 * 1024;
const INSTANCE_MEMORY_MIB: u64 = 2048;

/// A simulated host.
#[derive(Debug)]
pub(super) struct Host {
    pub(super) id: HostId,
    boot: BootId,
    identity: Identity,
    /// Its report, renewed whenever a controller asks for a later inventory.
    list: watch::Sender<Arc<AgentReport>>,
    /// The highest log index that it has received.
    known_index: AtomicU64,
    /// Indexed by connection number.
    last: Mutex<[LastActivity; CONNECTIONS]>,
    is_silent: AtomicBool,
    was_held_up: AtomicBool,
    began: Instant,
}

/// Times of a connection's last heartbeat and acknowledgement.
#[derive(Debug, Default)]
struct LastActivity {
    heartbeat_at: Option<Instant>,
    answered: Option<Instant>,
}

/// Latencies of one controller's acknowledgements.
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
}

impl Host {
    /// Returns a host that runs so many instances.
    pub(super) fn new(id: HostId, identity: Identity, instances: u32) -> Self {
        let view = host_view();
        let mut instances: Vec<InstanceReport> = (1..=instances).map(|number| instance(&id, number, &view)).collect();
        instances.sort_by_key(|instance| instance.id);
        let boot = BootId(request_id().0);
        let list = watch::Sender::new(Arc::new(AgentReport {
            boot,
            system_uuid: None,
            memory_mib: MEMORY_MIB,
            instances,
            cannot_refuse: false,
            listed: Millis::ZERO,
            as_of: Some(LogIndex::default()),
            details: Added(Some(Arc::new(view.details))),
        }));
        let (known_index, last, is_silent, was_held_up) = Default::default();
        Self { id, boot, identity, list, known_index, last, is_silent, was_held_up, began: Instant::now() }
    }

    /// Stops all its messages. Its connections stay open, as after a power loss.
    pub(super) fn silence(&self) {
        self.is_silent.store(true, Ordering::SeqCst);
    }

    fn is_active(&self) -> bool {
        !self.is_silent.load(Ordering::SeqCst)
    }

    /// Returns whether its worker ever sent a heartbeat late enough to justify a dead vote.
    pub(super) fn was_held_up(&self) -> bool {
        self.was_held_up.load(Ordering::SeqCst)
    }

    /// Returns when it sent the last heartbeat to each controller.
    pub(super) fn heartbeat_at(&self) -> Vec<Instant> {
        lock(&self.last).iter().filter_map(|last| last.heartbeat_at).collect()
    }

    /// Returns how many controllers have answered it after this moment.
    pub(super) fn answered_since(&self, moment: Option<Instant>) -> usize {
        lock(&self.last).iter().filter(|last| last.answered > moment).count()
    }

    fn clock(&self) -> Millis {
        Millis(u64::try_from(self.began.elapsed().as_millis()).unwrap_or(u64::MAX))
    }

    /// Renews the report when a controller asks for a later inventory.
    fn refresh_report(&self, ack: &Ack) {
        let known_index = self.known_index.fetch_max(ack.applied.0, Ordering::SeqCst).max(ack.applied.0);
        if ack.list_as_of.is_none() {
            return;
        }
        self.list.send_if_modified(|list| {
            let is_wanted = ack.list_as_of > list.as_of;
            if is_wanted {
                let as_of = Some(LogIndex(known_index)).max(ack.list_as_of);
                *list = Arc::new(AgentReport { as_of, listed: self.clock(), ..(**list).clone() });
            }
            is_wanted
        });
    }
}

/// Returns a host with its guests' disks on a file server, and as many CPU models and features as a current server
/// reports.
fn host_view() -> HostView {
    let mounts = Mounts::parse("40 1 0:50 / /srv rw - nfs4 nas.example:/vm rw");
    let mut details = HostDetails::default();
    details.offer(Resource::Mount, mounts.names());
    details.offer(Resource::Interface, ["br0", "eno1", "eno2", "lo"].map(String::from));
    details.offer(Resource::Platform, ["kvm x86_64".into()]);
    details.offer(Resource::CpuModel, (0..40).map(|number| format!("kvm Model-{number}")));
    details.offer(Resource::CpuFeature, (0..130).map(|number| format!("flag{number}")));
    HostView { mounts, details, ..HostView::default() }
}

fn instance(host: &HostId, number: u32, view: &HostView) -> InstanceReport {
    let (id, name) = (InstanceId(request_id().0), format!("{host}-vm{number}"));
    let definition: Arc<str> = DEFINITION.replace("NAME", &name).replace("UUID", &id.to_string()).into();
    let details = describe(&definition, None, view).expect("the benchmark's definition is valid").details;
    InstanceReport {
        id,
        name,
        state: InstanceState::Running,
        ha_enabled: true,
        priority: 500,
        memory_mib: INSTANCE_MEMORY_MIB,
        definition,
        details: Added(Some(Arc::new(details))),
    }
}

impl AckLatencies {
    /// Returns what was noted since the last call.
    pub(super) fn take(&self) -> Vec<Duration> {
        std::mem::take(&mut *lock(&self.0))
    }
}

impl Connection {
    /// Reconnects until the host is silenced. `dials` limits concurrent connection attempts.
    pub(super) async fn run(self, dials: Arc<Semaphore>) {
        while self.host.is_active() {
            let Err(error) = self.serve(&dials).await;
            tracing::debug!(host = %self.host.id, controller = %self.controller, %error, "a connection ended");
            sleep(RECONNECT_DELAY).await;
        }
    }

    async fn serve(&self, dials: &Semaphore) -> io::Result<Infallible> {
        let permit = dials.acquire().await.map_err(io::Error::other)?;
        let stream = Box::pin(connect_agent(&self.host.identity, &self.controller, CONNECT_LIMIT)).await;
        let mut frames = Frames::new(stream.map_err(io::Error::other)?);
        drop(permit);
        let mut lists = WatchStream::new(self.host.list.subscribe());
        let mut beats = interval_at(Instant::now() + self.offset, self.interval);
        // Keeps each agent's phase, or one pause of this process would synchronise their heartbeats for good.
        beats.set_missed_tick_behavior(MissedTickBehavior::Skip);
        let (mut sequence, mut unanswered) = (1, VecDeque::from([(1, Instant::now())]));
        self.send(&mut frames, AgentMessage::Beat(self.beat(sequence))).await?;
        loop {
            let message = tokio::select! {
                biased;
                frame = frames.receive::<pb::ControllerFrame>() => {
                    if let Some(controller_frame::Kind::Message(message)) = frame?.kind
                        && let Ok(Some(ControllerMessage::Ack(ack))) = controller_from_wire(message)
                    {
                        self.answered(&ack, &mut unanswered);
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
    fn answered(&self, ack: &Ack, unanswered: &mut VecDeque<(u64, Instant)>) {
        while let Some((_, sent)) = unanswered.pop_front_if(|(sequence, _)| *sequence <= ack.sequence) {
            lock(&self.answers.0).push(sent.elapsed());
            lock(&self.host.last)[self.number].answered = Some(Instant::now());
        }
        self.host.refresh_report(ack);
    }
}

fn lock<T>(noted: &Mutex<T>) -> MutexGuard<'_, T> {
    noted.lock().expect("nothing panics while it notes a time")
}
