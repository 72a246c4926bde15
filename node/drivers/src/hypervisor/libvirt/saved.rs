//! Notices that somebody has discarded a guest's saved memory.
//!
//! After `virsh managedsave-remove`, libvirt still says that the guest has stopped because it was saved. So it does after
//! `virsh save`, whose file it never lists. Only the memory of an earlier image tells the two apart.

use std::collections::BTreeSet;

use super::inventory::Reading;
use crate::hypervisor::guard::GuardFiles;

/// Has an empty file for each guest that has had a managed image since it last ran.
const FOLDER: &str = "saved";
const EXTENSION: &str = "image";

/// Lists a guest whose image is gone as merely stopped.
pub(super) fn notice_discarded(readings: &mut [Reading], files: &GuardFiles) {
    let had_image = BTreeSet::from_iter(files.guests_in(FOLDER, EXTENSION).unwrap_or_default());
    let mut still_stopped = BTreeSet::new();
    for reading in readings.iter_mut().filter(|reading| !reading.domain.state.is_here()) {
        let id = reading.domain.instance;
        still_stopped.insert(id);
        match (had_image.contains(&id), reading.has_image) {
            (true, false) => reading.domain.details.notes.is_paused = false,
            (false, true) => files.write_or_warn(FOLDER, &format!("{id}.{EXTENSION}"), b""),
            (true, true) | (false, false) => {}
        }
    }
    for id in had_image.difference(&still_stopped) {
        files.remove_or_warn(FOLDER, &format!("{id}.{EXTENSION}"));
    }
}
