//! A restarted replica asks the other members whether its store is an old copy, before it votes.
//!
//! They would also notice at their next link test, but an election can be over by then. A member that cannot be reached
//! is not waited for, so this narrows the risk of rule 64 in deploy/docs/safety.md and does not end it.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, join_all};
use quorumfence_machine::ControllerId;
use quorumfence_proto::pb;

use super::Replica;
use super::self_test::LINK_DEADLINE;
use crate::{Environment, HandleError, Peer, Runtime, Transport};

/// The longest time for which a replica neither votes nor stands for election.
const HOLD_MAX: Duration = Duration::from_secs(5);

/// The longest time by which a link test may delay an answer. The member that asks waits for [`LINK_DEADLINE`].
const LAST_TEST_MAX: Duration = Duration::from_secs(1);

impl<E: Environment> Replica<E> {
    /// Keeps this replica out of elections from this call until the future ends. It stops if its store is an old copy.
    ///
    /// The future MUST be awaited, and before the first [`Replica::check_link`].
    pub fn check_store_before_voting(&self) -> BoxFuture<'static, ()> {
        let others = Vec::from_iter(self.applied_members().peers.into_iter().filter(|peer| peer.id != self.id()));
        self.allow_votes(others.is_empty());
        let replica = self.clone();
        async move {
            let is_old_copy = AtomicBool::new(false);
            let questions = join_all(others.iter().map(|peer| replica.compare_stores(peer, &is_old_copy)));
            drop(E::Runtime::timeout(HOLD_MAX, questions.boxed()).await);
            if !is_old_copy.into_inner() {
                return replica.allow_votes(true);
            }
            // If the original still runs, the advice must not be to remove this member.
            replica.end_if_copy().boxed().await;
            if !replica.stopped() {
                drop(replica.stop_as_old_copy().await);
            }
        }
        .boxed()
    }

    fn allow_votes(&self, is_allowed: bool) {
        self.inner.raft.runtime_config().elect(is_allowed);
        self.inner.holds_votes.send_replace(!is_allowed);
    }

    /// Stands for election now, instead of at the end of the election timeout. Nothing happens while the leader's lease
    /// lasts here, and the term rises only if a majority would grant its vote.
    pub async fn stand_for_election(&self) {
        // Openraft ignores its own switch for elections when it is asked for one.
        if *self.inner.holds_votes.borrow() {
            return;
        }
        if let Err(error) = self.inner.raft.trigger().elect(true).await {
            tracing::debug!(%error, "a replica that has stopped cannot stand for election");
        }
    }

    /// Waits until this replica may vote.
    pub(super) async fn may_vote(&self) -> Result<(), HandleError> {
        let mut held = self.inner.holds_votes.subscribe();
        let is_free = held.wait_for(|is_held| !is_held).await.is_ok();
        if is_free && !self.stopped() { Ok(()) } else { Err(HandleError::Stopped) }
    }

    async fn compare_stores(&self, listed: &Peer, is_old_copy: &AtomicBool) {
        let own = &self.inner.introduction;
        let question = pb::StoreQuestion { run: own.run, index_at_start: own.index_at_start };
        match self.inner.transport.ask_about_store(&self.locate(listed), question, LINK_DEADLINE).await {
            Ok(Some(pb::StoreReply { has_gone_back: true })) => is_old_copy.store(true, Ordering::Relaxed),
            // The member may be the old copy. If it has started first, it could not ask this replica.
            Ok(Some(_) | None) => drop(self.check_link(listed).await),
            Err(error) => tracing::debug!(peer = %listed, %error, "cannot ask whether this store is an old copy"),
        }
    }

    /// Tells a member whether it has started with less than it is known to have stored.
    pub async fn answer_store_question(
        &self,
        from: ControllerId,
        question: pb::StoreQuestion,
    ) -> Result<pb::StoreReply, HandleError> {
        if self.stopped() {
            return Err(HandleError::Stopped);
        }
        let has_gone_back = self.inner.peers.has_gone_back_in(from, question.run, question.index_at_start);
        // An old copy stops at this answer, so only a test before it can tell the operator why that member is missing.
        // The question alone does not show it: it may come from a copy that runs beside the member.
        let listed = self.applied_members().peers.into_iter().find(|peer| peer.id == from);
        if let Some(listed) = listed.filter(|_| has_gone_back) {
            drop(E::Runtime::timeout(LAST_TEST_MAX, self.check_link(&listed).boxed()).await);
        }
        Ok(pb::StoreReply { has_gone_back })
    }
}
