//! Event history: listing and following.

use std::collections::VecDeque;
use std::sync::Arc;

use futures_util::stream;
use futures_util::stream::BoxStream;
use quorumfence_machine::{EventRecord, State, Version};
use quorumfence_node_core::environment::Environment;
use quorumfence_proto::pb;
use tokio::sync::watch;

use super::{Caller, Error, Node};

/// Events that are copied out of the state at once.
const BATCH_SIZE: usize = 256;

/// Returns the events from number `from` on; with `follow`, later ones as they happen until the caller goes.
pub async fn list<E: Environment>(
    node: &Arc<Node<E>>,
    caller: &Caller,
    request: pb::EventListRequest,
) -> Result<BoxStream<'static, pb::EventRecord>, Error> {
    caller.authorize_read()?;
    node.read_barrier(false).await?;
    let pb::EventListRequest { from, follow, known_version } = request;
    let newest = node.controller.replica().events();
    let reader = Reader {
        node: Arc::clone(node),
        newest,
        follow,
        known: Version(known_version),
        next: from,
        batch: VecDeque::new(),
    };
    Ok(Box::pin(stream::unfold(reader, |mut reader| async move {
        let record = reader.next().await?;
        Some((record.into(), reader))
    })))
}

struct Reader<E: Environment> {
    node: Arc<Node<E>>,
    newest: watch::Receiver<u64>,
    follow: bool,
    known: Version,
    next: u64,
    batch: VecDeque<EventRecord>,
}

impl<E: Environment> Reader<E> {
    async fn next(&mut self) -> Option<EventRecord> {
        loop {
            while let Some(record) = self.batch.pop_front() {
                self.next = record.sequence + 1;
                if record.event.is_known_in(self.known) {
                    return Some(record);
                }
            }
            // Marked as seen before the read, so that a later event wakes the wait below.
            self.newest.borrow_and_update();
            let first = self.next;
            let batch = |state: &State| state.events_from(first).take(BATCH_SIZE).cloned().collect();
            self.batch = self.node.controller.replica().read(batch);
            if self.batch.is_empty() {
                if !self.follow {
                    return None;
                }
                self.newest.changed().await.ok()?;
            }
        }
    }
}
