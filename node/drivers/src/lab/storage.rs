//! The storage that all hosts share: one volume for each instance.
//!
//! It has no locks, as the worst storage has none. It knows nothing of power or orders, only who has a volume open.

use std::collections::{BTreeMap, BTreeSet};

use quorumfence_machine::{HostId, InstanceId};

#[derive(Debug, Default)]
pub(super) struct Storage {
    writers: BTreeMap<InstanceId, BTreeSet<HostId>>,
}

impl Storage {
    /// Lets a host write an instance's volume. Returns another host that writes it too, and so corrupts it.
    pub(super) fn open(&mut self, instance: InstanceId, host: &HostId) -> Option<HostId> {
        let writers = self.writers.entry(instance).or_default();
        writers.insert(host.clone());
        writers.iter().find(|writer| *writer != host).cloned()
    }

    pub(super) fn close(&mut self, instance: InstanceId, host: &HostId) {
        if let Some(writers) = self.writers.get_mut(&instance) {
            writers.remove(host);
        }
    }
}
