//! Read-index batcher: linearizable reads share a round (Ongaro, "Consensus: Bridging Theory and Practice", §6.4).
//!
//! A read that arrives during a round waits for the next one. It never uses a round that began before it arrived,
//! because a change may have been acknowledged since (S7).

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, WeakShared};
use quorumfence_machine::LogIndex;
use quorumfence_raft::ReadError;
use tokio::time::timeout;

/// Longest wait for the previous round, which may hang on a lost leader.
const PREVIOUS_ROUND_TIMEOUT: Duration = Duration::from_millis(20);

type Confirmed = Result<LogIndex, ReadError>;
type Round = WeakShared<BoxFuture<'static, Confirmed>>;

/// Batches the read-index requests of one controller.
#[derive(Debug, Default)]
pub struct ReadBatcher {
    /// The round that has not started yet. It lives as long as a read waits for it.
    next: Arc<Mutex<Option<Round>>>,
    running: Arc<tokio::sync::Mutex<()>>,
}

impl ReadBatcher {
    /// Returns the result of a round that starts after this call: that of `read_index`, or another caller's.
    ///
    /// The future from `read_index` MUST send nothing before it is polled.
    pub(crate) fn join(
        &self,
        read_index: impl FnOnce() -> BoxFuture<'static, Confirmed>,
    ) -> impl Future<Output = Confirmed> {
        let mut open = lock(&self.next);
        if let Some(round) = open.as_ref().and_then(WeakShared::upgrade) {
            return round;
        }
        let (next, running, read_index) = (Arc::clone(&self.next), Arc::clone(&self.running), read_index());
        let round = async move {
            let _guard = timeout(PREVIOUS_ROUND_TIMEOUT, running.lock()).await;
            // Lets requests that have already arrived join this round.
            tokio::task::yield_now().await;
            *lock(&next) = None;
            read_index.await
        };
        let round = round.boxed().shared();
        *open = round.downgrade();
        round
    }
}

fn lock(next: &Mutex<Option<Round>>) -> MutexGuard<'_, Option<Round>> {
    next.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};

    use futures_util::future::join_all;
    use tokio::time::{Instant, sleep};

    use super::*;

    /// Readers arrive and give up at the given milliseconds; a round lasts `takes`. Returns for each reader the round
    /// that answered it, and when.
    async fn answers(takes: u64, readers: &[(u64, u64)]) -> Vec<Option<(u64, u128)>> {
        let (read_batcher, asked, began) = (ReadBatcher::default(), Arc::new(AtomicU64::new(0)), Instant::now());
        let read_index = || {
            let asked = Arc::clone(&asked);
            let answer = async move {
                let number = asked.fetch_add(1, Ordering::SeqCst) + 1;
                sleep(Duration::from_millis(takes)).await;
                Ok(LogIndex(number))
            };
            answer.boxed()
        };
        let read = async |(comes, goes): (u64, u64)| {
            sleep(Duration::from_millis(comes)).await;
            let answer = timeout(Duration::from_millis(goes - comes), read_batcher.join(read_index)).await.ok()?;
            Some((answer.expect("the quorum answers").0, began.elapsed().as_millis()))
        };
        join_all(readers.iter().copied().map(read)).await
    }

    #[tokio::test(start_paused = true)]
    async fn reads_that_arrive_during_a_round_share_the_next_one() {
        let readers = [0, 1, 9, 11, 50].map(|comes| (comes, 1000));
        assert_eq!(answers(10, &readers).await, [(1, 10), (2, 20), (2, 20), (3, 30), (4, 60)].map(Some));
    }

    #[tokio::test(start_paused = true)]
    async fn a_hanging_round_delays_the_next_one_only_briefly() {
        assert_eq!(answers(500, &[(0, 1000), (5, 1000)]).await, [(1, 500), (2, 525)].map(Some));
    }

    #[tokio::test(start_paused = true)]
    async fn a_cancelled_read_does_not_cancel_the_others() {
        assert_eq!(answers(10, &[(0, 99), (1, 15), (2, 99)]).await, [Some((1, 10)), None, Some((2, 20))]);
        assert_eq!(answers(10, &[(0, 5), (1, 2), (3, 99)]).await, [None, None, Some((2, 15))]);
    }
}
