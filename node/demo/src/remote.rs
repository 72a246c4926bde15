//! The demo's cluster client: queries the controllers and follows their timelines.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use quorumfence_machine::{ControllerId, Event, EventRecord, HostId, LogIndex, Version, WallMillis};
use quorumfence_node_client::client::{Client, from_proto};
use quorumfence_node_client::dial::connect;
use quorumfence_node_client::view::required_field;
use quorumfence_node_client::view::what_if::{self, LossView};
use quorumfence_node_client::{Exit, Failure};
use quorumfence_node_core::controller::{TimelineEvent, TimelineKind};
use quorumfence_node_pki::identity::Peer;
use quorumfence_node_pki::operator::Context;
use quorumfence_node_server::service::timing::from_wire;
use quorumfence_proto::pb;
use quorumfence_proto::pb::cluster_client::ClusterClient;
use quorumfence_proto::pb::timing_client::TimingClient;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use tonic::Status;
use tonic::transport::Channel;

/// Timeout for one call.
const CALL_LIMIT: Duration = Duration::from_secs(10);

/// Longest wait for a connection on the same machine.
const CONNECT_LIMIT: Duration = Duration::from_secs(1);

/// Poll interval of waits.
const POLL: Duration = Duration::from_millis(20);

/// Delay before reconnecting to a controller.
const RECONNECT_DELAY: Duration = Duration::from_millis(200);

/// Connections to the controllers, and the timeline events received from them.
#[derive(Debug)]
pub(super) struct Remote {
    context: Context,
    client: Client,
    channels: BTreeMap<ControllerId, Channel>,
    timelines: Arc<Mutex<Timelines>>,
    followers: JoinSet<()>,
}

type Timelines = BTreeMap<(ControllerId, u64), TimelineEvent>;

/// One committed entry that is about a host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Committed {
    /// The entry.
    pub(super) at: LogIndex,
    /// When the first controller applied it.
    pub(super) wall: WallMillis,
    /// What changed.
    pub(super) event: Event,
}

impl Remote {
    /// Reads the operator's context and begins to listen to every controller in it.
    pub(super) fn open(context: &Path) -> Result<Self, Failure> {
        let loaded = Context::load(context).map_err(|error| Failure::of(Exit::Failed, &error))?;
        let client = Client::new(loaded.clone(), context.into(), CALL_LIMIT);
        let timelines = Arc::default();
        let mut followers = JoinSet::new();
        for id in loaded.controllers.keys() {
            followers.spawn(follow(loaded.clone(), *id, Arc::clone(&timelines)));
        }
        Ok(Self { context: loaded, client, channels: BTreeMap::new(), timelines, followers })
    }

    /// Returns how many controllers are listened to.
    pub(super) fn controllers(&self) -> usize {
        self.followers.len()
    }

    /// Asks whichever controller answers for the state of the cluster.
    pub(super) async fn status(&mut self) -> Result<pb::StatusReply, Failure> {
        let request = pb::ReadRequest { local: false };
        self.client.read(request, |mut client, request| async move { client.status(request).await }).await
    }

    /// Returns what would follow the death of a host.
    pub(super) async fn what_if(&mut self, host: &HostId) -> Result<LossView, Failure> {
        let request = what_if::request([host.to_string()], false)?;
        let reply = self.client.read(request, |mut client, request| async move { client.what_if(request).await });
        required_field(LossView::list(reply.await?)?.pop())
    }

    /// Returns the hosts with what the leader knows of them.
    pub(super) async fn hosts(&mut self) -> Result<Vec<pb::HostReport>, Failure> {
        let request = pb::ReadRequest { local: false };
        let reply = self.client.read(request, |mut client, request| async move { client.host_list(request).await });
        Ok(reply.await?.hosts)
    }

    /// Asks each controller for its own state, without a quorum. Those that do not answer are left out.
    pub(super) async fn own_states(&mut self) -> Vec<pb::StatusReply> {
        let ids: Vec<ControllerId> = self.context.controllers.keys().copied().collect();
        let mut replies = Vec::new();
        for id in ids {
            let asked = timeout(CONNECT_LIMIT, self.own_state(id)).await;
            match asked {
                Ok(Ok(reply)) => replies.push(reply),
                Ok(Err(_)) | Err(_) => {
                    self.channels.remove(&id);
                }
            }
        }
        replies
    }

    /// Returns the controller that leads, as most of them see it.
    pub(super) async fn leader(&mut self) -> Result<ControllerId, Failure> {
        let leader = self.status().await?.leader.map(|leader| ControllerId(leader.id));
        leader.ok_or_else(|| Failure::new(Exit::Failed, "the cluster has no leader, so the lesson cannot begin"))
    }

    /// Returns all timeline events since `from`, sorted by wall clock.
    pub(super) fn timeline(&self, from: WallMillis) -> Vec<(ControllerId, TimelineEvent)> {
        let timelines = lock(&self.timelines);
        let recent = timelines.iter().filter(|(_, event)| event.wall >= from);
        let mut timeline: Vec<_> = recent.map(|((id, _), event)| (*id, event.clone())).collect();
        timeline.sort_by_key(|(id, event)| (event.wall, *id, event.sequence));
        timeline
    }

    /// Returns the entries about hosts that were committed since `from`, each event once, in the order of the log.
    pub(super) fn committed(&self, from: WallMillis) -> Vec<Committed> {
        let mut entries: Vec<Committed> = Vec::new();
        for (_, event) in self.timeline(from) {
            let TimelineKind::Committed { at, event: committed } = event.kind else { continue };
            if !entries.iter().any(|known| known.at == at && known.event == committed) {
                entries.push(Committed { at, wall: event.wall, event: committed });
            }
        }
        entries.sort_by_key(|entry| entry.at);
        entries
    }

    /// Returns the events from number `first` on that one controller has applied.
    pub(super) async fn events(&mut self, id: ControllerId, first: u64) -> Result<Vec<EventRecord>, Failure> {
        let asked = timeout(CALL_LIMIT, self.own_events(id, first)).await;
        let late = |_| Failure::new(Exit::TimedOut, format!("{id} did not list its events in time"));
        let rows = asked.map_err(late).and_then(|answer| answer.map_err(Failure::from));
        if rows.is_err() {
            self.channels.remove(&id);
        }
        rows?.into_iter().map(from_proto).collect()
    }

    async fn own_events(&mut self, id: ControllerId, first: u64) -> Result<Vec<pb::EventRecord>, Status> {
        let channel = self.channel(id).await?;
        let request = pb::EventListRequest { from: first, follow: false, known_version: Version::NEWEST.0 };
        let mut rows = ClusterClient::new(channel).event_list(request).await?.into_inner();
        let mut events = Vec::new();
        while let Some(row) = rows.message().await? {
            events.push(row);
        }
        Ok(events)
    }

    async fn own_state(&mut self, id: ControllerId) -> Result<pb::StatusReply, Status> {
        let channel = self.channel(id).await?;
        let reply = ClusterClient::new(channel).status(pb::ReadRequest { local: true }).await?;
        Ok(reply.into_inner())
    }

    async fn channel(&mut self, id: ControllerId) -> Result<Channel, Status> {
        if let Some(channel) = self.channels.get(&id) {
            return Ok(channel.clone());
        }
        let channel = dial(&self.context, id).await?;
        self.channels.insert(id, channel.clone());
        Ok(channel)
    }
}

/// Waits until `holds`, and says what did not happen when it does not.
pub(super) async fn until(
    what: &str,
    limit: Duration,
    mut holds: impl AsyncFnMut() -> Result<bool, Failure>,
) -> Result<(), Failure> {
    let began = Instant::now();
    while !holds().await? {
        if began.elapsed() > limit {
            let message = format!("{what} did not happen within {} s, so the demo ends here", limit.as_secs());
            return Err(Failure::new(Exit::TimedOut, message));
        }
        sleep(POLL).await;
    }
    Ok(())
}

/// Listens to one controller until dropped; one that does not answer may come back.
async fn follow(context: Context, id: ControllerId, timelines: Arc<Mutex<Timelines>>) {
    loop {
        if let Err(status) = listen(&context, id, &timelines).await {
            tracing::debug!(controller = %id, reason = status.message(), "cannot follow a controller's timeline");
        }
        sleep(RECONNECT_DELAY).await;
    }
}

async fn listen(context: &Context, id: ControllerId, timelines: &Mutex<Timelines>) -> Result<(), Status> {
    let channel = dial(context, id).await?;
    let from = lock(timelines).range((id, 0)..=(id, u64::MAX)).next_back().map_or(0, |((_, newest), _)| newest + 1);
    let request = pb::MomentListRequest { from, follow: true };
    let mut timeline = TimingClient::new(channel).moment_list(request).await?.into_inner();
    while let Some(event) = timeline.message().await? {
        let event = from_wire(event)?;
        lock(timelines).insert((id, event.sequence), event);
    }
    Ok(())
}

async fn dial(context: &Context, id: ControllerId) -> Result<Channel, Status> {
    let address = context.controllers.get(&id).ok_or_else(|| Status::not_found("this controller is not known"))?;
    connect(address, context.identity.client_tls(&Peer::Controller(id)), CONNECT_LIMIT).await
}

fn lock(timelines: &Mutex<Timelines>) -> MutexGuard<'_, Timelines> {
    timelines.lock().expect("nobody panics while holding the timeline")
}
