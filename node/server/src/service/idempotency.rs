//! Idempotency records for requests that the state machine does not deduplicate: membership, leadership, upgrade.
//!
//! The record is committed after the change and names the requester in the history. A request that is interrupted
//! before that runs again, which is safe because each names a target state.

use quorumfence_machine::{Actor, Change, LogIndex, Reply, RequestId};
use quorumfence_node_core::environment::Environment;
use quorumfence_proto::pb;

use super::mutation::request_id;
use super::{Error, Node};

/// The record to commit for one request.
pub(super) struct IdempotencyRecord<'a, E: Environment> {
    node: &'a Node<E>,
    by: Actor,
    request: RequestId,
    /// Completes "asked to".
    wish: String,
}

impl<'a, E: Environment> IdempotencyRecord<'a, E> {
    pub(super) fn new(
        node: &'a Node<E>,
        by: Actor,
        mutation: Option<&pb::Mutation>,
        wish: String,
    ) -> Result<Self, Error> {
        tracing::info!(%by, "asked to {wish}");
        Ok(Self { node, by, request: request_id(mutation)?, wish })
    }

    /// Makes a change unless this request already made it: another request may have undone it since.
    pub(super) async fn once(
        self,
        change: impl Future<Output = Result<pb::MutationReply, Error>>,
    ) -> Result<pb::MutationReply, Error> {
        // Only a leader is sure to have applied the records of earlier leaders.
        let leadership = self.node.controller.replica().leadership().borrow().clone();
        if leadership.lead_term.is_none() {
            return Err(Error::NotLeader(leadership.leader));
        }
        if let Some(at) = self.previous_result()? {
            return Ok(pb::MutationReply { at: at.0, reply: Some(Reply::Done.into()) });
        }
        let reply = change.await?;
        self.commit().await?;
        Ok(reply)
    }

    /// Returns the entry that answered this request before, or fails as that did.
    pub(super) fn previous_result(&self) -> Result<Option<LogIndex>, Error> {
        let first = self.node.controller.replica().read(|state| state.answered(&self.request).cloned());
        first.map(|first| first.reply.map(|_| first.at).map_err(Error::Rejected)).transpose()
    }

    /// Records that the request was carried out. The first cluster version has no entry for this.
    pub(super) async fn commit(self) -> Result<(), Error> {
        let replica = self.node.controller.replica();
        // The marker goes in `wish`, which users cannot choose, so that a reason cannot pass for a record.
        let wish = format!("{}, which is so now", self.wish);
        let change = Change::ReasonGive { wish, reason: format!("request {}", self.request) };
        if replica.version() < change.since() {
            return Ok(());
        }
        // Never `Unavailable`, which says that nothing was done.
        replica.propose(self.by, Some(self.request), change).await.map(drop).map_err(|error| {
            Error::OutcomeUnknown(format!("it was carried out, but the history may not say so yet: {error}"))
        })
    }
}
