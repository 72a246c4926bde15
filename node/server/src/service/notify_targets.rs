//! Notification targets: setting, listing, removing and testing them.

use std::collections::BTreeSet;

use prost::Message as _;
use quorumfence_drivers::secret::Secret;
use quorumfence_machine::{Change, IntegrationChange, IntegrationId, NotifyTarget, State};
use quorumfence_node_core::environment::Environment;
use quorumfence_proto::{convert, pb};
use quorumfence_raft::Clock;

use super::mutation::propose_with_reason;
use super::{Caller, Error, Node};
use crate::notify::channel::Channel;
use crate::notify::message::{self, Message, TOPICS};

/// Size limit of a target with its CA certificates.
const TARGET_BYTES_MAX: usize = 16 * 1024;

/// Adds a target, or replaces the one of that name.
pub async fn set<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    request: pb::NotifySetRequest,
) -> Result<pb::MutationReply, Error> {
    let by = caller.authorize_change()?;
    let id: IntegrationId = convert::name(request.id, "id")?;
    let clear = request.target.ok_or_else(|| Error::missing_field("target"))?;
    if clear.encoded_len() > TARGET_BYTES_MAX {
        return Err(Error::InvalidArgument(format!("a target has at most {TARGET_BYTES_MAX} bytes; shorten it")));
    }
    let topics = BTreeSet::from_iter(request.topics);
    if let Some(unknown) = topics.iter().find(|topic| !TOPICS.contains(&topic.as_str())) {
        return Err(Error::InvalidArgument(format!("{unknown:?} is no topic; choose from {}", TOPICS.join(", "))));
    }
    let kind = convert::number::<pb::TargetKind, _>(clear.kind, "kind")?;
    let destination = Channel::open(&clear).map_err(Error::InvalidArgument)?.destination();
    let nonce = std::array::from_fn(|_| E::random().to_le_bytes()[0]);
    let sealed = node.cluster_key.seal_target(id.as_str(), &Secret::new(clear.encode_to_vec()), nonce);
    let sealed = sealed.map_err(|error| Error::Internal(error.to_string()))?.0;
    let target = NotifyTarget { id, kind, destination, topics, sealed, cursor: 0 };
    let change = Change::Integration(IntegrationChange::TargetSet(target));
    propose_with_reason(node, by, request.mutation.as_ref(), change).await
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
        row.failure = failures.iter().find(|(name, _)| Some(name.as_str()) == id).map(|(_, why)| why.clone());
    }
    Ok(pb::NotifyListReply { targets })
}

/// Returns the targets without their secrets.
pub(crate) fn reports(state: &State) -> Vec<pb::notify_list_reply::Target> {
    let report = |target: &NotifyTarget| pb::notify_list_reply::Target {
        pending: u32::try_from(message::pending(state, target, usize::MAX).0.len()).unwrap_or(u32::MAX),
        target: Some(NotifyTarget { sealed: Vec::new(), ..target.clone() }.into()),
        failure: None,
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
    let target = node.controller.replica().read(|state| state.notify_targets().find(|row| row.id == id).cloned());
    let target = target.ok_or_else(|| Error::NotFound(format!("there is no notification target {id}")))?;
    let (now, from) = (node.clock.wall(), node.description.controller);
    let message =
        Message::new("test", format!("test-{from}-{}", now.0), now, format!("{by} sent this test from {from}"));
    let sent = async { Channel::of(&node.cluster_key, &target)?.send(&node.description, &[message], now).await };
    sent.await.map(|()| pb::Unit {}).map_err(Error::FailedPrecondition)
}
