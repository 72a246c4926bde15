//! The storage that the agents of each segment check: every shared store of its protected guests.

use std::collections::{BTreeMap, BTreeSet};

use crate::guest::Placement;
use crate::id::{HostId, SegmentId};
use crate::segment::Segment;
use crate::state::{Host, State};
use crate::store::{STORES_MAX, SegmentStorage, Store};
use crate::token::LogIndex;

impl State {
    /// Returns what the agents of each segment check and write. It looks at every guest.
    pub fn segment_storage(&self) -> BTreeMap<SegmentId, SegmentStorage> {
        SegmentStorageIndex::default().update(self)
    }
}

/// Keeps [`State::segment_storage`] current with a look at only those hosts that have changed.
#[derive(Debug, Default)]
pub struct SegmentStorageIndex {
    as_of: Option<LogIndex>,
    /// They say which files are shared, so every guest is looked at again when one changes.
    placements: BTreeMap<SegmentId, Placement>,
    by_host: BTreeMap<HostId, (SegmentId, Vec<Store>)>,
    /// For each store of each segment, the number of hosts whose guests use it.
    users: BTreeMap<SegmentId, BTreeMap<Store, usize>>,
}

impl SegmentStorageIndex {
    /// Returns what [`State::segment_storage`] returns.
    pub fn update(&mut self, state: &State) -> BTreeMap<SegmentId, SegmentStorage> {
        let placements = BTreeMap::from_iter(
            state.segments().map(|segment| (segment.id.clone(), Placement::clone(&segment.placement))),
        );
        match state.hosts_changed_after(self.as_of) {
            Some(changed) if placements == self.placements => {
                for id in changed {
                    self.forget(id);
                    if let Some(host) = state.host(id) {
                        self.count(state, host);
                    }
                }
            }
            Some(_) | None => {
                *self = Self { placements, ..Self::default() };
                state.hosts().for_each(|host| self.count(state, host));
            }
        }
        self.as_of = Some(state.last_entry());
        state.segments().map(|segment| (segment.id.clone(), self.storage_of(segment))).collect()
    }

    fn count(&mut self, state: &State, host: &Host) {
        let Some(segment) = state.segment_of(&host.id) else { return };
        let mut stores = BTreeSet::new();
        for guest in state.instances_of(&host.id).filter(|guest| guest.ha_enabled && !guest.tracking.undefined) {
            let Some(details) = guest.details.as_ref() else { continue };
            let files = details.files.iter().filter(|file| segment.placement.is_shared(file));
            stores.extend(files.filter_map(|file| file.store()));
            stores.extend(details.network_disks.iter().map(|disk| disk.store.clone()));
        }
        let users = self.users.entry(segment.id.clone()).or_default();
        for store in &stores {
            *users.entry(store.clone()).or_default() += 1;
        }
        self.by_host.insert(host.id.clone(), (segment.id.clone(), Vec::from_iter(stores)));
    }

    fn forget(&mut self, host: &HostId) {
        let Some((segment, stores)) = self.by_host.remove(host) else { return };
        let users = self.users.entry(segment).or_default();
        for store in stores {
            if let Some(count) = users.remove(&store)
                && count > 1
            {
                users.insert(store, count - 1);
            }
        }
    }

    fn storage_of(&self, segment: &Segment) -> SegmentStorage {
        let all_stores = BTreeSet::from_iter(self.users.get(&segment.id).into_iter().flat_map(BTreeMap::keys).cloned());
        let heartbeat = segment.policy.storage_heartbeat.resolve(&all_stores);
        // One store past the limit tells the agents that there are too many.
        SegmentStorage { stores: all_stores.into_iter().take(STORES_MAX + 1).collect(), heartbeat }
    }
}
