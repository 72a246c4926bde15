//! Cache of the storage that each segment's agents check.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorumfence_machine::{HostId, LogIndex, Millis, SegmentId, SegmentStorage, SegmentStorageIndex, State};

/// Shortest time between two updates. Each may give every agent a new custody.
const REFRESH: Millis = Millis(1000);

#[derive(Debug, Default)]
pub(crate) struct SegmentStorageCache {
    index: SegmentStorageIndex,
    as_of: LogIndex,
    next_update: Millis,
    segments: BTreeMap<SegmentId, Arc<SegmentStorage>>,
}

impl SegmentStorageCache {
    /// Returns the storage of a host's segment, and the entry that it reflects.
    pub(crate) fn of_host(
        &mut self,
        state: &State,
        host: &HostId,
        applied: LogIndex,
        now: Millis,
    ) -> (Option<Arc<SegmentStorage>>, LogIndex) {
        if !state.identifies_storage() {
            return (None, applied);
        }
        if self.as_of < applied && now >= self.next_update {
            self.segments = self.index.update(state).into_iter().map(|(id, storage)| (id, Arc::new(storage))).collect();
            self.as_of = applied;
            self.next_update = now + REFRESH;
        }
        let storage = state.host(host).and_then(|host| self.segments.get(host.segment()?));
        (Some(storage.cloned().unwrap_or_default()), self.as_of.min(applied))
    }
}
