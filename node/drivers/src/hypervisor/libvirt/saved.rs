//! Notices that somebody has discarded a guest's saved memory.
//!
//! After `virsh managedsave-remove`, libvirt still says that the guest has stopped because it was saved. So it does after
//! `virsh save`, whose file it never lists. Only the memory of an earlier image tells the two apart.

use std::collections::BTreeSet;
use std::sync::Mutex;

use super::inventory::Reading;
use super::lock;
use super::remembered::Remembered;
use crate::hypervisor::guard::GuardFiles;

/// The guests that have had a managed image since they last ran.
#[derive(Debug)]
pub(super) struct SavedGuests(Mutex<Remembered<()>>);

impl SavedGuests {
    pub(super) fn open(files: GuardFiles) -> Self {
        Self(Mutex::new(Remembered::open(files, "saved")))
    }

    /// Lists a guest whose image is gone as merely stopped.
    pub(super) fn notice_discarded(&self, readings: &mut [Reading]) {
        let mut had_image = lock(&self.0);
        let mut still_stopped = BTreeSet::new();
        for reading in readings.iter_mut().filter(|reading| !reading.domain.state.is_here()) {
            let id = reading.domain.instance;
            still_stopped.insert(id);
            match (had_image.get(id).is_some(), reading.has_image) {
                (true, false) => reading.domain.details.notes.is_paused = false,
                (false, true) => had_image.insert(id, ()),
                (true, true) | (false, false) => {}
            }
        }
        had_image.retain(|id, ()| still_stopped.contains(&id));
    }

    pub(super) fn sync(&self) -> Result<(), String> {
        lock(&self.0).sync()
    }
}
