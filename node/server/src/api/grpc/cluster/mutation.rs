//! The request id and the reason that an operator's change carries.

use quorumfence_machine::{Actor, Change, RequestId};
use quorumfence_node_core::environment::Environment;
use quorumfence_proto::{convert, pb};
use tonic::Status;

use super::super::refusal;
use crate::api::Node;

/// Longest reason that an operator may give.
const REASON_BYTES_MAX: usize = 1024;

/// Proposes an operator's change under the name that its request has.
pub(in super::super) async fn propose<E: Environment>(
    node: &Node<E>,
    by: Actor,
    mutation: Option<&pb::Mutation>,
    change: Change,
) -> Result<pb::MutationReply, Status> {
    let request = request_id(mutation)?;
    let proposed = node.controller.replica().propose(by, Some(request), change).await;
    let (at, reply) = proposed.map_err(refusal::of_proposal)?;
    Ok(pb::MutationReply { at: at.0, reply: Some(reply.into()) })
}

/// Returns the name of an operator's request.
pub(in super::super) fn request_id(mutation: Option<&pb::Mutation>) -> Result<RequestId, Status> {
    let mutation = mutation.ok_or_else(|| Status::invalid_argument("field 'mutation': it is missing"))?;
    Ok(RequestId(convert::uuid(mutation.request.clone(), "mutation.request")?))
}

pub(super) fn reason(mutation: Option<&pb::Mutation>) -> Result<String, Status> {
    checked_reason(mutation.map(|mutation| mutation.reason.as_str()).unwrap_or_default())
}

/// Returns why, as it stands in the history.
pub(in super::super) fn checked_reason(reason: &str) -> Result<String, Status> {
    let reason = reason.trim();
    if reason.is_empty() || reason.len() > REASON_BYTES_MAX {
        let words = format!("this needs a reason of 1 to {REASON_BYTES_MAX} bytes; it stands in the history");
        return Err(Status::invalid_argument(words));
    }
    Ok(reason.into())
}
