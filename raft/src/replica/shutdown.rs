//! Replica shutdown for fatal conditions that openraft does not know of.

use std::sync::Weak;

use tokio::sync::watch;

use super::Replica;
use crate::{CallError, Environment};

/// Weak handle that stops a replica. Clones refer to the same one.
#[derive(Debug, Clone)]
pub(crate) struct ShutdownHandle(Weak<watch::Sender<Option<String>>>);

impl ShutdownHandle {
    pub(super) fn new(ended: Weak<watch::Sender<Option<String>>>) -> Self {
        Self(ended)
    }

    /// Stops the replica if a peer reports it as removed: it would wait for ever, or run beside the cluster.
    pub(crate) fn stop_if_removed(&self, error: CallError) -> CallError {
        if let CallError::Left(why) = &error {
            self.stop(why.clone());
        }
        error
    }

    /// Stops the replica, unless it has stopped already.
    pub(crate) fn stop(&self, why: String) {
        let Some(ended) = self.0.upgrade() else { return };
        ended.send_if_modified(|ended| {
            let is_first = ended.is_none();
            ended.get_or_insert(why);
            is_first
        });
    }
}

impl<E: Environment> Replica<E> {
    /// Stops this replica if it is a learner and another member reports it as removed.
    ///
    /// A voter finds out when it requests votes. A removed learner receives nothing and would wait for ever.
    pub async fn end_if_left(&self) {
        if self.status().voters.iter().any(|voter| voter.id == self.id()) {
            return;
        }
        for (id, answer) in self.ask_versions().await {
            tracing::debug!(%id, ?answer, "asked whether this controller still belongs to the cluster");
        }
    }
}
