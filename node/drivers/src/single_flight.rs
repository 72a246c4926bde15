//! Blocking calls that may never return, such as those into a hung mount: one thread at a time for each subject.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

/// The calls in flight, by subject.
#[derive(Debug)]
pub(crate) struct SingleFlight<K, T>(Arc<Mutex<BTreeMap<K, Flight<T>>>>);

#[derive(Debug, Clone)]
struct Flight<T> {
    began: Instant,
    result: watch::Receiver<Option<T>>,
}

impl<K, T> Default for SingleFlight<K, T> {
    fn default() -> Self {
        Self(Arc::default())
    }
}

impl<K: Ord + Clone + Send + 'static, T: Clone + Send + Sync + 'static> SingleFlight<K, T> {
    /// Makes a call, or joins the one in flight. Returns `None` once that has run for `limit`, so a subject that is
    /// known to hang costs its callers no time.
    pub(crate) async fn run(
        &self,
        subject: &K,
        limit: Duration,
        call: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        let mut flight = self.join_or_begin(subject, call)?;
        let result = timeout_at(flight.began + limit, flight.result.wait_for(Option::is_some)).await;
        result.ok()?.ok()?.clone()
    }

    fn join_or_begin(&self, subject: &K, call: impl FnOnce() -> T + Send + 'static) -> Option<Flight<T>> {
        let mut flights = lock(&self.0);
        if let Some(flight) = flights.get(subject) {
            return Some(flight.clone());
        }
        let (sender, result) = watch::channel(None);
        let all = Arc::clone(&self.0);
        let finished = subject.clone();
        // Not one of the runtime's blocking threads: it waits for those at shutdown.
        let spawned = thread::Builder::new().name("blocking-call".into()).spawn(move || {
            let result = call();
            lock(&all).remove(&finished);
            sender.send_replace(Some(result));
        });
        spawned.inspect_err(|error| tracing::error!(%error, "cannot start a thread for a blocking call")).ok()?;
        let flight = Flight { began: Instant::now(), result };
        flights.insert(subject.clone(), flight.clone());
        Some(flight)
    }
}

/// Locks a mutex whose content stays valid if a thread panics.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_call_that_hangs_is_not_repeated_and_delays_no_other() {
        let calls = SingleFlight::default();
        let (_never, blocked) = std::sync::mpsc::sync_channel::<u8>(0);
        let short = Duration::from_millis(50);
        assert_eq!(calls.run(&"hung", short, move || blocked.recv().unwrap_or(0)).await, None);
        assert_eq!(calls.run(&"hung", short, || 1).await, None);
        for answer in [2, 3] {
            assert_eq!(calls.run(&"other", Duration::from_secs(60), move || answer).await, Some(answer));
        }
    }
}
