//! Ending a replica that must not go on, for a reason that openraft does not know.

use std::sync::Weak;

use tokio::sync::watch;

use super::Replica;
use crate::{CallError, Environment};

/// Ends a replica. Clones end the same one; none keeps it from ending by itself.
#[derive(Debug, Clone)]
pub(crate) struct End(Weak<watch::Sender<Option<String>>>);

impl End {
    pub(super) fn new(ended: Weak<watch::Sender<Option<String>>>) -> Self {
        Self(ended)
    }

    /// Ends it where a peer says that it has left: it would wait for ever, or go on beside the others.
    pub(crate) fn heed(&self, error: CallError) -> CallError {
        if let CallError::Left(why) = &error {
            self.because(why.clone());
        }
        error
    }

    /// Ends it, unless it ended before.
    pub(crate) fn because(&self, why: String) {
        let Some(ended) = self.0.upgrade() else { return };
        ended.send_if_modified(|ended| {
            let is_first = ended.is_none();
            ended.get_or_insert(why);
            is_first
        });
    }
}

impl<E: Environment> Replica<E> {
    /// Ends this replica where it only listens, and another member answers that it has left.
    ///
    /// Who votes asks for votes and is told then. A listener hears nobody any more, and would wait for ever.
    pub async fn end_if_left(&self) {
        if self.status().voters.iter().any(|voter| voter.id == self.id()) {
            return;
        }
        for (id, answer) in self.ask_versions().await {
            tracing::debug!(%id, ?answer, "asked whether this controller still belongs to the cluster");
        }
    }
}
