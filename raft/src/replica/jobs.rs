//! Tracker of database jobs on detached threads. The process MUST NOT exit while one of them closes the database, or
//! RocksDB aborts.

use std::convert::Infallible;
use std::sync::{Mutex, PoisonError};

use tokio::sync::mpsc;

/// The jobs that run. Nothing is ever sent: the channel ends with its last sender.
#[derive(Debug)]
pub(super) struct Jobs {
    open: Mutex<Option<mpsc::Sender<Infallible>>>,
    ended: tokio::sync::Mutex<mpsc::Receiver<Infallible>>,
}

/// Held by a job until it has let go of the database.
#[derive(Debug, Clone)]
pub(super) struct Job {
    _runs: mpsc::Sender<Infallible>,
}

impl Jobs {
    pub(super) fn new() -> Self {
        let (open, ended) = mpsc::channel(1);
        Self { open: Mutex::new(Some(open)), ended: tokio::sync::Mutex::new(ended) }
    }

    /// Returns `None` after shutdown: openraft's worker outlives consensus for a while.
    pub(super) fn begin(&self) -> Option<Job> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner).clone().map(|runs| Job { _runs: runs })
    }

    /// Refuses new jobs and waits for the running ones.
    pub(super) async fn end(&self) {
        drop(self.open.lock().unwrap_or_else(PoisonError::into_inner).take());
        let None = self.ended.lock().await.recv().await;
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::timeout;

    use super::*;

    #[tokio::test]
    async fn the_end_waits_for_every_job() {
        let jobs = Jobs::new();
        let (first, second) = (jobs.begin().unwrap(), jobs.begin().unwrap());
        let is_over = async || timeout(Duration::from_millis(10), jobs.end()).await.is_ok();
        assert!(!is_over().await);
        drop(first);
        assert!(!is_over().await);
        drop(second);
        assert!(is_over().await);
        assert!(jobs.begin().is_none());
    }
}
