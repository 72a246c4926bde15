//! Audit trail: hash-chained events from this controller's own records.

use std::sync::Arc;

use futures_util::stream::BoxStream;
use futures_util::{StreamExt, stream};
use quorumfence_node_core::environment::Environment;
use quorumfence_proto::pb;
use quorumfence_raft::Audited;

use super::{Caller, Error, Node};

/// Events that are copied out of the state at once.
const BATCH_SIZE: usize = 256;

/// Returns the events from number `from` on, each with the link of the one before it.
///
/// Events may be pruned while a slow caller reads; the links then show the gap.
pub async fn list<E: Environment>(
    node: &Arc<Node<E>>,
    caller: &Caller,
    request: pb::AuditListRequest,
) -> Result<BoxStream<'static, pb::AuditedEvent>, Error> {
    caller.authorize_read()?;
    let pb::AuditListRequest { from, local } = request;
    node.read_barrier(local).await?;
    let batches = stream::unfold((Arc::clone(node), from), |(node, next)| async move {
        let batch = node.controller.replica().audited(next, BATCH_SIZE);
        let next = batch.last()?.record.sequence + 1;
        let events = batch.into_iter().map(|Audited { previous, record }| pb::AuditedEvent {
            record: Some(record.into()),
            previous: previous.0.into(),
        });
        Some((stream::iter(events.collect::<Vec<_>>()), (node, next)))
    });
    Ok(Box::pin(batches.flatten()))
}
