//! The audit trail, as this controller's own records give it.

use std::pin::Pin;
use std::sync::Arc;

use futures_util::{Stream, StreamExt, stream};
use quorumfence_node_core::environment::Environment;
use quorumfence_proto::pb;
use quorumfence_raft::Audited;
use tonic::Status;

use super::super::Node;

/// Events that are copied out of the state at once.
const PORTION: usize = 256;

pub(super) type AuditStream = Pin<Box<dyn Stream<Item = Result<pb::AuditedEvent, Status>> + Send>>;

/// Returns the events from number `first` on, each with the link of the one before it.
///
/// Events may be forgotten while a slow caller reads; the links then show that some are missing.
pub(super) fn list<E: Environment>(node: Arc<Node<E>>, first: u64) -> AuditStream {
    let portions = stream::unfold((node, first), |(node, next)| async move {
        let portion = node.controller.replica().audited(next, PORTION);
        let next = portion.last()?.record.sequence + 1;
        let events = portion.into_iter().map(|Audited { previous, record }| {
            Ok(pb::AuditedEvent { record: Some(record.into()), previous: previous.0.into() })
        });
        Some((stream::iter(events.collect::<Vec<_>>()), (node, next)))
    });
    Box::pin(portions.flatten())
}
