//! Requests that are no command of the state machine, which therefore does not remember them by itself: members, leader, version.
//!
//! A receipt follows what was done, and tells the history who asked. A request that is cut off before its receipt is carried out again;
//! each of them says what is to be, so it goes on where it was.

use quorumfence_machine::{Actor, Change, LogIndex, Reply, RequestId};
use quorumfence_node_core::environment::Environment;
use quorumfence_proto::pb;

use super::mutation::request_id;
use super::{Error, Node};

/// What is to be remembered of one request.
pub(super) struct Receipt<'a, E: Environment> {
    node: &'a Node<E>,
    by: Actor,
    request: RequestId,
    /// Completes "asked to".
    wish: String,
}

impl<'a, E: Environment> Receipt<'a, E> {
    pub(super) fn new(
        node: &'a Node<E>,
        by: Actor,
        mutation: Option<&pb::Mutation>,
        wish: String,
    ) -> Result<Self, Error> {
        tracing::info!(%by, "asked to {wish}");
        Ok(Self { node, by, request: request_id(mutation)?, wish })
    }

    /// Makes a change, unless this request has made it before: somebody else may have undone it since.
    pub(super) async fn once(
        self,
        change: impl Future<Output = Result<pb::MutationReply, Error>>,
    ) -> Result<pb::MutationReply, Error> {
        // Only who leads has applied the receipts of the leaders before it.
        let leadership = self.node.controller.replica().leadership().borrow().clone();
        if leadership.lead_term.is_none() {
            return Err(Error::NotLeader(leadership.leader));
        }
        if let Some(at) = self.earlier()? {
            return Ok(pb::MutationReply { at: at.0, reply: Some(Reply::Done.into()) });
        }
        let reply = change.await?;
        self.commit().await?;
        Ok(reply)
    }

    /// Returns the entry that answered this request before, or fails as that did.
    pub(super) fn earlier(&self) -> Result<Option<LogIndex>, Error> {
        let first = self.node.controller.replica().read(|state| state.answered(&self.request).cloned());
        first.map(|first| first.reply.map(|_| first.at).map_err(Error::Rejected)).transpose()
    }

    /// Has the cluster remember that the request was carried out. The first cluster version has no words for it.
    pub(super) async fn commit(self) -> Result<(), Error> {
        let replica = self.node.controller.replica();
        // In the wish, whose words no person chooses: a reason must not pass for a receipt.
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
