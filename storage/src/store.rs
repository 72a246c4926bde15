//! Store handle: the open database, with a latch that stops it at the first failure.

use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use crate::error::Error;
use crate::kv::{Batch, Column, Kv, Pair, Pairs, Range};

/// A handle to the opened database; clones share one failure latch.
///
/// The first failed write or sync stops it for good: a disk that failed once may have dropped what was promised, so
/// nothing is retried and nothing more is promised.
#[derive(Debug, Clone)]
pub struct Store<K> {
    kv: K,
    latch: Arc<Latch>,
    syncs: Arc<Syncs>,
}

#[derive(Debug, Default)]
struct Syncs {
    /// Each sync that is under way holds a clone.
    under_way: Arc<()>,
    ended: AtomicU64,
}

#[derive(Debug)]
struct Latch {
    failed: OnceLock<String>,
    fatal: Fatal,
}

impl<K: Kv> Store<K> {
    pub(crate) fn new(kv: K, fatal: Fatal) -> Store<K> {
        Store { kv, latch: Arc::new(Latch { failed: OnceLock::new(), fatal }), syncs: Arc::default() }
    }

    pub(crate) fn get(&self, column: Column, key: &[u8]) -> Result<Option<Vec<u8>>, Error> {
        self.kv.get(column, key)
    }

    pub(crate) fn scan(&self, column: Column, range: &Range) -> Result<Vec<Pair>, Error> {
        self.kv.scan(column, range)
    }

    pub(crate) fn stream(&self, column: Column) -> Result<Pairs, Error> {
        self.kv.stream(column)
    }

    pub(crate) fn write(&self, batch: Batch) -> Result<(), Error> {
        self.refuse_if_stopped()?;
        self.kv.write(batch).map_err(|error| self.stop(error))
    }

    pub(crate) async fn sync(&self) -> Result<(), Error> {
        self.refuse_if_stopped()?;
        let _under_way = Arc::clone(&self.syncs.under_way);
        self.kv.sync().await.map_err(|error| self.stop(error))?;
        self.syncs.ended.fetch_add(1, Ordering::Relaxed);
        // Another sync may have failed while this one ran; what it lost may be ours.
        self.refuse_if_stopped()
    }

    pub(crate) fn syncs_ended_if_busy(&self) -> Option<u64> {
        (Arc::strong_count(&self.syncs.under_way) > 1).then(|| self.syncs.ended.load(Ordering::Relaxed))
    }

    pub(crate) async fn free_bytes(&self) -> Result<Option<u64>, Error> {
        self.kv.free_bytes().await
    }

    pub(crate) fn refuse_if_stopped(&self) -> Result<(), Error> {
        match self.latch.failed.get() {
            Some(reason) => Err(Error::Stopped { reason: reason.clone() }),
            None => Ok(()),
        }
    }

    fn stop(&self, error: Error) -> Error {
        let first = self.latch.failed.set(chain(&error)).is_ok();
        if first {
            (self.latch.fatal.0)(&error);
        }
        error
    }
}

/// What to do when the disk fails: production stops the process, tests and the simulator observe it.
#[derive(Clone)]
pub struct Fatal(Arc<dyn Fn(&Error) + Send + Sync>);

impl Fatal {
    /// Returns a hook that is called once, with the first failure.
    pub fn new(hook: impl Fn(&Error) + Send + Sync + 'static) -> Fatal {
        Fatal(Arc::new(hook))
    }

    /// Returns the hook of production: it says why and aborts the process.
    ///
    /// Only a restart reads again what the disk really holds.
    pub fn abort() -> Fatal {
        Fatal::new(|error| {
            tracing::error!(
                reason = chain(error),
                "The disk failed. This replica cannot guarantee durability, so the process stops. Check the disk, then \
                 start it again."
            );
            std::process::abort();
        })
    }
}

impl fmt::Debug for Fatal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Fatal")
    }
}

/// Returns the error and its causes as one line.
pub(crate) fn chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(inner) = cause {
        text.push_str(": ");
        text.push_str(&inner.to_string());
        cause = inner.source();
    }
    text
}
