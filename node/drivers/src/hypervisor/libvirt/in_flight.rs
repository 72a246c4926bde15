//! The starts that this driver has under way, which the start guard lets through.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use quorumfence_machine::InstanceId;

use super::lock;

/// The starts that are under way, each with whether it may resume a saved image; `None` until its storage has passed.
#[derive(Debug, Clone, Default)]
pub struct Starts(Arc<Mutex<BTreeMap<InstanceId, Option<bool>>>>);

impl Starts {
    /// Returns whether the driver's own start of a guest may resume a saved image; `None` if it is not starting the guest.
    pub fn resumes(&self, instance: InstanceId) -> Option<bool> {
        lock(&self.0).get(&instance).copied().flatten()
    }
}

/// Marks an instance's start as in flight until the libvirt call returns, however late.
#[derive(Debug)]
pub(super) struct StartInFlight {
    starting: Starts,
    instance: InstanceId,
}

impl StartInFlight {
    /// Returns `None` while another start of the instance is under way.
    pub(super) fn take(starting: &Starts, instance: InstanceId) -> Option<Self> {
        let mut under_way = lock(&starting.0);
        (!under_way.contains_key(&instance)).then(|| {
            under_way.insert(instance, None);
            Self { starting: starting.clone(), instance }
        })
    }

    /// Lets the start guard pass the instance. The guard cannot tell whose start it sees, so this comes last.
    pub(super) fn open_guard(&self, resumes: bool) {
        lock(&self.starting.0).insert(self.instance, Some(resumes));
    }
}

impl Drop for StartInFlight {
    fn drop(&mut self) {
        lock(&self.starting.0).remove(&self.instance);
    }
}
