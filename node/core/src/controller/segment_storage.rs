//! Cache of the storage that each segment's agents check. Finding it takes a pass over all guests, which a heartbeat
//! cannot afford.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorumfence_machine::{HostId, LogIndex, Millis, SegmentId, SegmentStorage, State};

/// Shortest time between two passes.
const REFRESH: Millis = Millis(1000);

/// A large fleet waits longer: five seconds at twenty thousand guests.
const GUESTS_PER_MILLISECOND: u64 = 4;

#[derive(Debug, Default)]
pub(crate) struct SegmentStorageCache {
    as_of: LogIndex,
    next_pass: Millis,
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
        if self.as_of < applied && now >= self.next_pass {
            let segments = state.segment_storage().into_iter().map(|(id, storage)| (id, Arc::new(storage))).collect();
            let pause = REFRESH.max(Millis(state.instances().count() as u64 / GUESTS_PER_MILLISECOND));
            *self = Self { as_of: applied, next_pass: now + pause, segments };
        }
        let storage = state.host(host).and_then(|host| self.segments.get(host.segment()?));
        (Some(storage.cloned().unwrap_or_default()), self.as_of.min(applied))
    }
}
