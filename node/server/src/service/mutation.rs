//! Mutations: proposes an operator's change with its request id and reason.

use quorumfence_machine::{Actor, Change, RequestId};
use quorumfence_node_client::operation::REASON_BYTES_MAX;
use quorumfence_node_core::environment::Environment;
use quorumfence_proto::{convert, pb};
use sha2::{Digest, Sha256};

use super::{Error, Node};

/// Proposes an operator's change under its request id.
pub(super) async fn propose<E: Environment>(
    node: &Node<E>,
    by: Actor,
    mutation: Option<&pb::Mutation>,
    change: Change,
) -> Result<pb::MutationReply, Error> {
    let request = request_id(mutation)?;
    let proposed = node.controller.replica().propose(by, Some(request), change).await;
    let (at, reply) = proposed?;
    Ok(pb::MutationReply { at: at.0, reply: Some(reply.into()) })
}

/// Like [`propose`], for a change without a reason field: the request's reason is recorded in an entry of its own.
pub(super) async fn propose_with_reason<E: Environment>(
    node: &Node<E>,
    by: Actor,
    mutation: Option<&pb::Mutation>,
    change: Change,
) -> Result<pb::MutationReply, Error> {
    record_reason(node, &by, mutation, || change.to_string()).await?;
    propose(node, by, mutation, change).await
}

/// Commits the request's reason, if any. It goes first, so that no crash leaves a change without its reason.
pub(super) async fn record_reason<E: Environment>(
    node: &Node<E>,
    by: &Actor,
    mutation: Option<&pb::Mutation>,
    wish: impl FnOnce() -> String,
) -> Result<(), Error> {
    if mutation.is_none_or(|mutation| mutation.reason.is_empty()) {
        return Ok(());
    }
    // This id differs from the change's, and is the same for every retry with the same reason.
    let reason = reason(mutation)?;
    let hash = Sha256::new().chain_update(request_id(mutation)?.0).chain_update(&reason).finalize();
    let request = RequestId(*hash.first_chunk().expect("SHA-256 has 32 bytes"));
    let change = Change::ReasonGive { wish: wish(), reason };
    if node.controller.replica().version() < change.since() {
        tracing::warn!(%by, %change, "the reason was not recorded; run 'quorumfence cluster upgrade' first");
        return Ok(());
    }
    let proposed = node.controller.replica().propose(by.clone(), Some(request), change).await;
    proposed.map(drop).map_err(Error::from)
}

/// Returns the id of an operator's request.
pub(super) fn request_id(mutation: Option<&pb::Mutation>) -> Result<RequestId, Error> {
    let mutation = mutation.ok_or_else(|| Error::missing_field("mutation"))?;
    Ok(RequestId(convert::uuid(mutation.request.clone(), "mutation.request")?))
}

pub(super) fn reason(mutation: Option<&pb::Mutation>) -> Result<String, Error> {
    checked_reason(mutation.map(|mutation| mutation.reason.as_str()).unwrap_or_default())
}

/// Validates a reason and returns it as the history records it.
pub(super) fn checked_reason(reason: &str) -> Result<String, Error> {
    let reason = reason.trim();
    if reason.is_empty() || reason.len() > REASON_BYTES_MAX {
        let message = format!("this needs a reason of 1 to {REASON_BYTES_MAX} bytes; it is recorded in the history");
        return Err(Error::InvalidArgument(message).at("reason"));
    }
    Ok(reason.into())
}
