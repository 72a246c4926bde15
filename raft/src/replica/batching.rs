//! Proposal batching (group commit): under load, proposals wait briefly and enter the log together.
//!
//! A round of replication costs each member two syncs, however few entries it carries. Openraft begins one with whatever has arrived, so
//! clients that were answered together would come back in many small rounds. PostgreSQL's `commit_delay` and `commit_siblings` do the
//! same, except that here a batch is sent as soon as it reaches the previous number of proposals in flight.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use openraft::errors::{ClientWriteError, Fatal, RaftError};
use openraft::raft::WriteResponse;
use tokio::sync::oneshot;

use super::{Raft, Replica};
use crate::types::{Proposal, TypeConfig};
use crate::{Environment, Runtime};

/// Linger per expected proposal: about the time to answer a client and receive its next request.
const LINGER_FOR_EACH: Duration = Duration::from_micros(160);

/// Bounds on the linger of a batch that does not fill. Clients that send only one request pay this.
const LINGER_MIN: Duration = Duration::from_millis(3);
const LINGER_MAX: Duration = Duration::from_millis(10);

type Config<E> = TypeConfig<<E as Environment>::Runtime>;
pub(super) type Written<E> = Result<WriteResponse<Config<E>>, RaftError<Config<E>, ClientWriteError<Config<E>>>>;

/// A proposal and its reply channel.
pub(super) type Waiting<E> = (Proposal, oneshot::Sender<Written<E>>);

impl<E: Environment> Replica<E> {
    /// Hands a proposal to consensus, and ends when it is applied and durable here. It does not keep the replica alive.
    pub(super) fn write(&self, proposal: Proposal) -> BoxFuture<'static, Written<E>> {
        let raft = self.inner.raft.clone();
        let batcher = ProposalBatcher(Arc::clone(&self.inner.batcher.0));
        let threshold = self.inner.options.batch_threshold;
        Box::pin(async move {
            let guard = batcher.enter(threshold);
            if !guard.should_batch {
                return raft.client_write(proposal).await.map(WriteResponse::from);
            }
            let (answer, answered) = oneshot::channel();
            if let Some(batch) = guard.join::<E::Runtime>((proposal, answer)) {
                // Spawned, or a client that disconnects would cancel the whole batch. Ends with consensus at the latest.
                drop(E::Runtime::spawn(write_all::<E>(raft, batch)));
            }
            answered.await.unwrap_or(Err(RaftError::Fatal(Fatal::Stopped)))
        })
    }
}

/// If consensus has stopped, the replies are dropped: the replica reports the cause once.
async fn write_all<E: Environment>(raft: Raft<E>, batch: impl Future<Output = Vec<Waiting<E>>>) {
    let wanted = batch.await.into_iter().filter(|(_, answer)| !answer.is_closed());
    let (proposals, answers): (Vec<_>, Vec<_>) = wanted.unzip();
    if proposals.is_empty() {
        return;
    }
    let Ok(mut results) = raft.client_write_many(proposals, Default::default()).await else { return };
    for answer in answers {
        let Some(Ok(written)) = results.next().await else { return };
        // The caller may have been cancelled.
        drop(answer.send(written.map_err(RaftError::APIError)));
    }
}

/// Batches the proposals in flight at one replica.
pub(super) struct ProposalBatcher<T>(Arc<Mutex<Queue<T>>>);

struct Queue<T> {
    /// Proposals waiting for their batch or their reply.
    in_flight: usize,
    /// Peak number in flight since the last batch was sent.
    expected: usize,
    batch: Vec<T>,
    /// Dropping this sends the batch.
    lacks: Option<oneshot::Sender<()>>,
}

/// Counts a proposal as in flight until dropped.
struct InFlightGuard<'a, T> {
    queue: &'a Arc<Mutex<Queue<T>>>,
    should_batch: bool,
}

impl<T> ProposalBatcher<T> {
    pub(super) fn new() -> Self {
        Self(Arc::new(Mutex::new(Queue { in_flight: 0, expected: 0, batch: Vec::new(), lacks: None })))
    }

    fn enter(&self, batch_threshold: usize) -> InFlightGuard<'_, T> {
        let mut queue = lock(&self.0);
        queue.in_flight += 1;
        queue.expected = queue.expected.max(queue.in_flight);
        InFlightGuard { queue: &self.0, should_batch: queue.expected >= batch_threshold }
    }
}

impl<T: Send> InFlightGuard<'_, T> {
    /// Joins the next batch. Its first member receives the batch's future, which MUST be awaited.
    fn join<R: Runtime>(&self, member: T) -> Option<impl Future<Output = Vec<T>> + Send + use<R, T>> {
        let mut queue = lock(self.queue);
        let batch = queue.batch.is_empty().then(|| {
            let (lacks, complete) = oneshot::channel();
            queue.lacks = Some(lacks);
            gather::<R, T>(Arc::clone(self.queue), complete, linger(queue.expected))
        });
        queue.batch.push(member);
        if queue.batch.len() >= queue.expected {
            queue.lacks = None;
        }
        batch
    }
}

impl<T> Drop for InFlightGuard<'_, T> {
    fn drop(&mut self) {
        lock(self.queue).in_flight -= 1;
    }
}

fn linger(expected: usize) -> Duration {
    LINGER_FOR_EACH.saturating_mul(u32::try_from(expected).unwrap_or(u32::MAX)).clamp(LINGER_MIN, LINGER_MAX)
}

async fn gather<R: Runtime, T>(
    queue: Arc<Mutex<Queue<T>>>,
    complete: oneshot::Receiver<()>,
    linger: Duration,
) -> Vec<T> {
    R::select2(complete, R::sleep(linger)).await;
    let mut queue = lock(&queue);
    queue.expected = queue.in_flight;
    std::mem::take(&mut queue.batch)
}

fn lock<T>(queue: &Mutex<Queue<T>>) -> MutexGuard<'_, Queue<T>> {
    queue.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use futures_util::future::join_all;
    use tokio::time::{Instant, sleep};

    use super::*;
    use crate::TokioRuntime;

    /// So many were under way at once and have their answers. Then proposals come at these milliseconds, and are answered when their
    /// group leaves. Returns when each group left, and how many it held.
    async fn groups_after(before: usize, arrivals: &[u64]) -> Vec<(u128, usize)> {
        let (batcher, began) = (ProposalBatcher::<oneshot::Sender<()>>::new(), Instant::now());
        drop((0..before).map(|_| batcher.enter(6)).collect::<Vec<_>>());
        let propose = async |at: &u64| {
            sleep(Duration::from_millis(*at)).await;
            let (guard, (answer, answered)) = (batcher.enter(6), oneshot::channel());
            if !guard.should_batch {
                return Some((began.elapsed().as_millis(), 1));
            }
            let Some(batch) = guard.join::<TokioRuntime>(answer) else {
                answered.await.expect_err("the group is dropped");
                return None;
            };
            let size = batch.await.len();
            Some((began.elapsed().as_millis(), size))
        };
        join_all(arrivals.iter().map(propose)).await.into_iter().flatten().collect()
    }

    #[tokio::test(start_paused = true)]
    async fn a_few_proposals_wait_for_nobody() {
        assert_eq!(groups_after(5, &[0, 0, 1]).await, [(0, 1), (0, 1), (1, 1)]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_group_leaves_as_soon_as_all_are_back() {
        assert_eq!(groups_after(6, &[0, 0, 1, 1, 1, 2, 7, 7, 7, 8, 8, 8]).await, [(2, 6), (8, 6)]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_crowd_that_has_gone_is_waited_for_once_and_briefly() {
        assert_eq!(groups_after(6, &[0, 2, 20]).await, [(3, 2), (20, 1)]);
        assert_eq!(groups_after(50, &[0, 2, 20]).await, [(8, 2), (20, 1)]);
        assert_eq!(groups_after(10_000, &[0, 9, 20]).await, [(10, 2), (20, 1)]);
    }
}
