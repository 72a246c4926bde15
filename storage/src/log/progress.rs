//! Commit index for the state machine, to which openraft delivers entries without revealing the backlog.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The last entry that was noted as committed since the log was opened. Clones see the same.
#[derive(Debug, Clone, Default)]
pub struct Committed(Arc<AtomicU64>);

impl Committed {
    /// Returns its index; 0 before the first.
    pub fn index(&self) -> u64 {
        self.0.load(Ordering::SeqCst)
    }

    pub(super) fn note(&self, index: u64) {
        self.0.store(index, Ordering::SeqCst);
    }
}
