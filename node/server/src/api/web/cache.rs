//! The snapshot that all consoles share, so that their number does not matter to the state's lock.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::time::Instant;

use super::lock;

/// A snapshot is current for this long.
const LIFE: Duration = Duration::from_secs(1);

/// A page waits for a new snapshot if the last one took no longer than this.
const QUICK: Duration = Duration::from_millis(100);

/// Otherwise it shows the last one up to this age, which covers two updates of an open page.
const AGE_MAX: Duration = Duration::from_secs(5);

#[derive(Debug)]
struct Entry<T> {
    value: Arc<T>,
    /// `None` once a change has outdated it.
    made: Option<Instant>,
    took: Duration,
}

impl<T> Entry<T> {
    fn is_younger_than(&self, age: Duration) -> bool {
        self.made.is_some_and(|made| made.elapsed() < age)
    }
}

#[derive(Debug)]
pub(super) struct Cache<T> {
    entry: Mutex<Option<Entry<T>>>,
    /// Held while a value is made.
    turn: tokio::sync::Mutex<()>,
}

impl<T> Cache<T> {
    pub(super) fn new() -> Self {
        Self { entry: Mutex::default(), turn: tokio::sync::Mutex::default() }
    }

    /// Returns the current value. If there is none, `make` is called with the last one.
    pub(super) async fn current<F: Future<Output = T>>(&self, make: impl FnOnce(Option<Arc<T>>) -> F) -> Arc<T> {
        let _turn = self.turn.lock().await;
        if let Some(value) = self.value_if(|entry| entry.is_younger_than(LIFE)) {
            return value;
        }
        let began = Instant::now();
        let value = Arc::new(make(self.value_if(|_| true)).await);
        let entry = Entry { value: Arc::clone(&value), made: Some(Instant::now()), took: began.elapsed() };
        // The old value may be large, so it is dropped outside the lock.
        let _old = lock(&self.entry).replace(entry);
        value
    }

    /// Returns the last value if it is recent and a new one would be slow to make.
    pub(super) fn recent_if_slow(&self) -> Option<Arc<T>> {
        self.value_if(|entry| entry.took > QUICK && entry.is_younger_than(AGE_MAX))
    }

    /// Outdates the last value, and one that is being made.
    pub(super) async fn expire(&self) {
        let _turn = self.turn.lock().await;
        if let Some(entry) = lock(&self.entry).as_mut() {
            entry.made = None;
        }
    }

    fn value_if(&self, is_usable: impl Fn(&Entry<T>) -> bool) -> Option<Arc<T>> {
        lock(&self.entry).as_ref().filter(|entry| is_usable(entry)).map(|entry| Arc::clone(&entry.value))
    }
}

#[cfg(test)]
mod tests {
    use futures_util::future::join;
    use tokio::time::sleep;

    use super::*;

    const SLOW: Duration = Duration::from_millis(300);

    /// Returns the current value, which counts how many were made.
    async fn count(cache: &Cache<u32>, takes: Duration) -> u32 {
        let next = |last: Option<Arc<u32>>| async move {
            sleep(takes).await;
            last.map_or(1, |last| *last + 1)
        };
        *cache.current(next).await
    }

    #[tokio::test(start_paused = true)]
    async fn a_quick_value_is_shared_only_while_it_is_current() {
        let cache = Cache::new();
        assert_eq!(join(count(&cache, QUICK / 2), count(&cache, QUICK / 2)).await, (1, 1));
        sleep(LIFE).await;
        assert_eq!(cache.recent_if_slow(), None);
        assert_eq!(count(&cache, QUICK / 2).await, 2);
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_value_is_shown_while_the_next_is_made_but_not_when_it_is_old() {
        let cache = Cache::new();
        count(&cache, SLOW).await;
        sleep(LIFE).await;
        assert_eq!(join(count(&cache, SLOW), async { cache.recent_if_slow() }).await, (2, Some(Arc::new(1))));
        sleep(AGE_MAX).await;
        assert_eq!(cache.recent_if_slow(), None);
    }

    #[tokio::test(start_paused = true)]
    async fn a_change_outdates_the_value_that_was_being_made() {
        let cache = Cache::new();
        join(count(&cache, SLOW), cache.expire()).await;
        assert_eq!(cache.recent_if_slow(), None);
        assert_eq!(count(&cache, SLOW).await, 2);
    }
}
