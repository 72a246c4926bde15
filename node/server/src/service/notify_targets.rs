//! Notification targets: setting, listing, removing and testing them.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::join_all;
use prost::Message as _;
use quorumfence_drivers::secret::{ClusterKey, Secret};
use quorumfence_machine::{Added, Change, IntegrationChange, IntegrationId, Millis, NotifyTarget, State};
use quorumfence_node_core::environment::Environment;
use quorumfence_proto::{convert, pb};
use quorumfence_raft::Clock;
use tokio::time::timeout;

use super::mutation::propose_with_reason;
use super::{Caller, Error, Node};
use crate::notify::channel::Channel;
use crate::notify::message::{self, Message, TOPICS};

/// Size limit of a target with its CA certificates.
const TARGET_BYTES_MAX: usize = 16 * 1024;

/// A test must end before its call does.
const TEST_TIMEOUT: Duration = Duration::from_secs(18);

/// Adds a target, or replaces the one of that name.
pub async fn set<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    request: pb::NotifySetRequest,
) -> Result<pb::MutationReply, Error> {
    let by = caller.authorize_change()?;
    if request.target.is_none() {
        node.controller.replica().linearizable().await?;
    }
    let change = Change::Integration(IntegrationChange::TargetSet(checked(node, &request)?.0));
    propose_with_reason(node, by, request.mutation.as_ref(), change).await
}

/// Describes what setting a target would change. The caller has passed a read barrier.
pub(super) fn differences<E: Environment>(
    node: &Node<E>,
    request: &pb::NotifySetRequest,
) -> Result<Vec<String>, Error> {
    let (new, clear) = checked(node, request)?;
    let Some(old) = stored(node, &new.id) else { return Ok(vec![format!("sends to {}", new.destination)]) };
    let moved = (old.destination != new.destination).then(|| format!("sends to {}", new.destination));
    let resealed =
        (opened(&node.cluster_key, &old) != Some(clear)).then(|| "its URL, account, secret or interval changes".into());
    let topics = if new.topics.is_empty() { "all".into() } else { Vec::from_iter(new.topics.clone()).join(", ") };
    Ok(moved.or(resealed).into_iter().chain((old.topics != new.topics).then(|| format!("topics: {topics}"))).collect())
}

fn stored<E: Environment>(node: &Node<E>, id: &IntegrationId) -> Option<NotifyTarget> {
    node.controller.replica().read(|state| state.notify_targets().find(|row| row.id == *id).cloned())
}

pub(super) fn opened(key: &ClusterKey, target: &NotifyTarget) -> Option<pb::ClearTarget> {
    pb::ClearTarget::decode(key.open_target(target.id.as_str(), &target.sealed).ok()?.expose()).ok()
}

/// Returns a request's target, as it is stored and in clear.
fn checked<E: Environment>(
    node: &Node<E>,
    request: &pb::NotifySetRequest,
) -> Result<(NotifyTarget, pb::ClearTarget), Error> {
    let id: IntegrationId = convert::name(request.id.clone(), "id")?;
    let clear = request.target.clone().or_else(|| opened(&node.cluster_key, &stored(node, &id)?)).ok_or_else(|| {
        Error::InvalidArgument(format!("the cluster has no URL for notification target {id}; give one"))
    })?;
    if clear.encoded_len() > TARGET_BYTES_MAX {
        return Err(Error::InvalidArgument(format!("a target has at most {TARGET_BYTES_MAX} bytes; shorten it")));
    }
    let topics = BTreeSet::from_iter(request.topics.clone());
    if let Some(unknown) = topics.iter().find(|topic| !TOPICS.contains(&topic.as_str())) {
        return Err(Error::InvalidArgument(format!("{unknown:?} is no topic; choose from {}", TOPICS.join(", "))));
    }
    if clear.heartbeat_ms.is_some() && !topics.is_empty() {
        return Err(Error::InvalidArgument("a heartbeat gets no events, so it has no topics".into()));
    }
    let kind = convert::number::<pb::TargetKind, _>(clear.kind, "kind")?;
    let destination = Channel::open(&clear).map_err(Error::InvalidArgument)?.destination();
    let nonce = quorumfence_node_core::environment::nonce::<E>();
    let sealed = node.cluster_key.seal_target(id.as_str(), &Secret::new(clear.encode_to_vec()), nonce);
    let sealed = sealed.map_err(|error| Error::Internal(error.to_string()))?.0;
    let heartbeat = Added(clear.heartbeat_ms.map(Millis));
    Ok((
        NotifyTarget { id, kind, destination, topics, sealed, cursor: 0, recipients: Added::default(), heartbeat },
        clear,
    ))
}

/// Lists the targets, with the state of their deliveries.
pub async fn list<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    request: pb::ReadRequest,
) -> Result<pb::NotifyListReply, Error> {
    caller.authorize_read()?;
    node.leader_read_barrier(request.local).await?;
    let failures = node.delivery_failures.borrow().clone();
    let mut targets = node.controller.replica().read(reports);
    for row in &mut targets {
        let id = row.target.as_ref().map(|target| target.id.as_str());
        let clear = id.and_then(|id| opened(&node.cluster_key, &stored(node, &id.parse().ok()?)?));
        row.repeat_ms = clear.and_then(|clear| clear.repeat_ms);
        row.failure = failures.iter().find(|(name, _)| Some(name.as_str()) == id).map(|(_, why)| why.clone());
    }
    Ok(pb::NotifyListReply { targets })
}

/// Returns the targets without their secrets.
pub(crate) fn reports(state: &State) -> Vec<pb::notify_list_reply::Target> {
    let report = |target: &NotifyTarget| pb::notify_list_reply::Target {
        pending: u32::try_from(message::pending(state, target, target.cursor, usize::MAX).0.len()).unwrap_or(u32::MAX),
        target: Some(NotifyTarget { sealed: Vec::new(), ..target.clone() }.into()),
        failure: None,
        repeat_ms: None,
    };
    state.notify_targets().map(report).collect()
}

/// Removes a target.
pub async fn remove<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    request: pb::IntegrationRequest,
) -> Result<pb::MutationReply, Error> {
    let by = caller.authorize_change()?;
    let change = Change::Integration(IntegrationChange::TargetRemove(convert::name(request.id, "id")?));
    propose_with_reason(node, by, request.mutation.as_ref(), change).await
}

/// Sends a test message from this controller.
pub async fn test<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    request: pb::IntegrationRequest,
) -> Result<pb::Unit, Error> {
    let by = caller.authorize_change()?;
    let id: IntegrationId = convert::name(request.id, "id")?;
    node.read_barrier(false).await?;
    let target = stored(node, &id).ok_or_else(|| Error::NotFound(format!("there is no notification target {id}")))?;
    let (now, from) = (node.clock.wall(), node.description.controller);
    let message =
        Message::new("test", format!("test-{from}-{}", now.0), now, format!("{by} sent this test from {from}"));
    let (channel, messages) =
        (&Channel::of(&node.cluster_key, &target).map_err(Error::FailedPrecondition)?, &[message]);
    let sent = channel.recipients().into_iter().map(async |recipient| {
        match timeout(TEST_TIMEOUT, channel.send(&node.description, &recipient, messages, now)).await {
            Ok(sent) => sent.err().map(|failure| channel.describe(&recipient, &failure)),
            Err(_) => Some(format!("{} did not answer in time; a real message waits longer", channel.destination())),
        }
    });
    let mut failures = Vec::from_iter(join_all(sent).await.into_iter().flatten());
    // A receiver may take a test, and yet fail on what waits for it.
    let stuck = node.delivery_failures.borrow().get(&id).cloned().filter(|_| failures.is_empty());
    failures
        .extend(stuck.map(|why| format!("{id} accepted the test, but its last real message is still waiting: {why}")));
    if failures.is_empty() { Ok(pb::Unit {}) } else { Err(Error::FailedPrecondition(failures.join("; "))) }
}
