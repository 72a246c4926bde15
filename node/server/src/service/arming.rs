//! Arming and disarming the cluster.

use quorumfence_machine::{Change, Millis};
use quorumfence_node_core::environment::Environment;
use quorumfence_proto::pb;

use super::mutation::{propose, reason};
use super::{Caller, Error, Node};

/// Arms the cluster.
pub async fn arm<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    request: pb::Mutation,
) -> Result<pb::MutationReply, Error> {
    let by = caller.authorize_change()?;
    propose(node, by, Some(&request), Change::Arm { reason: reason(Some(&request))? }).await
}

/// Disarms the cluster until an operator arms it.
pub async fn disarm<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    request: pb::Mutation,
) -> Result<pb::MutationReply, Error> {
    let by = caller.authorize_change()?;
    propose(node, by, Some(&request), Change::Disarm { reason: reason(Some(&request))? }).await
}

/// Disarms the cluster for a limited time.
pub async fn disarm_for<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    request: pb::DisarmForRequest,
) -> Result<pb::MutationReply, Error> {
    let by = caller.authorize_change()?;
    let pb::DisarmForRequest { mutation, lasts_ms } = request;
    let change = Change::DisarmFor { reason: reason(mutation.as_ref())?, lasts: Millis(lasts_ms) };
    propose(node, by, mutation.as_ref(), change).await
}
