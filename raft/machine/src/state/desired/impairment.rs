//! Impairments: why a guest that has a process on its owner does not work.

use crate::desired::OutageCause;
use crate::monitor::FaultKind;
use crate::state::{Host, Instance, Obstacle, State, storage_obstacle, store_needs};

impl State {
    /// Returns the first reason why a running guest does not work.
    pub(crate) fn impairment(&self, guest: &Instance) -> Option<OutageCause> {
        if guest.recovery.is_some() {
            return None;
        }
        match self.guest_fault(guest) {
            Some(FaultKind::IoError) => return Some(OutageCause::IoError),
            Some(FaultKind::Crashed | FaultKind::Hung) => return Some(OutageCause::Hang),
            None => {}
        }
        if guest.details.as_ref().is_some_and(|details| !details.stall.is_empty()) {
            return Some(OutageCause::Stall);
        }
        let owner = self.host(&guest.owner).filter(|owner| owner.up_boot().is_some())?;
        if owner.storage().is_some_and(|report| report.io_errors.contains_key(&guest.id)) {
            return Some(OutageCause::IoError);
        }
        if self.obstacle_to_writes(guest, owner).is_some() {
            return Some(OutageCause::LostStorage);
        }
        if guest.is_cut_off_on(owner) { Some(OutageCause::LostUplink) } else { None }
    }

    /// Returns why a guest's owner cannot use a store that the guest writes to.
    pub(crate) fn obstacle_to_writes(&self, guest: &Instance, owner: &Host) -> Option<Obstacle> {
        owner.storage()?;
        let mut needs = store_needs(guest, &self.segment_of(&owner.id)?.placement, Some(owner));
        needs.retain(|need| need.is_written);
        storage_obstacle(&needs, owner)
    }
}

impl Instance {
    /// Returns whether it has networks that lead to other hosts, and its owner has lost the uplink of each.
    fn is_cut_off_on(&self, owner: &Host) -> bool {
        self.uplinked_networks().next().is_some() && self.uplinked_networks().all(|name| owner.has_lost_uplink(name))
    }
}
