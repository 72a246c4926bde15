//! Room: what a guest takes of a host, and what a host has left.

use std::collections::BTreeMap;

use super::eligibility::Obstacle;
use crate::id::InstanceId;
use crate::segment::Segment;
use crate::state::{Host, Instance, State};

/// The vCPUs of a host that has no limit. The number is small enough that adding to it cannot overflow.
const UNLIMITED: u64 = u64::MAX / 4;

/// What one guest takes, or several with the same kind of memory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Demand {
    pub(crate) memory_mib: u64,
    /// The size of its huge pages; 0 for ordinary memory.
    pub(crate) page_kib: u64,
    /// Its vCPUs, or 0 if the segment has no vCPU ratio and so does not count them.
    pub(crate) vcpus: u64,
}

/// What is free on a host.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Room {
    memory_mib: u64,
    /// The free memory in huge pages, by the size of a page in KiB.
    huge_pages_mib: BTreeMap<u64, u64>,
    pub(crate) vcpus: u64,
}

impl Demand {
    pub(crate) fn of(guest: &Instance, segment: &Segment) -> Self {
        let size = guest.details.as_ref().map(|details| *details.size).unwrap_or_default();
        let vcpus = if segment.policy.planning.vcpu_percent == 0 { 0 } else { size.vcpus.into() };
        Self { memory_mib: guest.memory_mib, page_kib: size.huge_page_kib, vcpus }
    }
}

impl Room {
    /// Returns what a host has for guests when none runs there.
    pub(crate) fn of_empty(segment: &Segment, host: &Host) -> Self {
        let Some(agent) = &host.agent else { return Self::default() };
        let hardware = agent.details.as_ref().map(|details| details.hardware.0.clone()).unwrap_or_default();
        // Huge pages are lost to ordinary guests, and cannot be overcommitted.
        let mut ordinary = agent.memory_mib;
        for pool_mib in hardware.huge_pages_mib.values() {
            ordinary = ordinary.saturating_sub(*pool_mib);
        }
        let vcpus = match u64::from(hardware.cpus) * u64::from(segment.policy.planning.vcpu_percent) {
            // The segment has no vCPU ratio, or the host has not reported its CPUs.
            0 => UNLIMITED,
            hundredths => hundredths / 100,
        };
        Self { memory_mib: segment.placement.usable_mib(ordinary), huge_pages_mib: hardware.huge_pages_mib, vcpus }
    }

    /// Returns what is free beside the guests that run on a host or are migrating there. The guest `without` is not
    /// counted, so that a guest that is being placed does not compete with itself.
    pub(crate) fn of(state: &State, segment: &Segment, host: &Host, without: Option<InstanceId>) -> Self {
        let mut room = Self::of_empty(segment, host);
        let running =
            state.instances_of(&host.id).filter(|guest| guest.recovery.is_none() && state.occupies_owner(guest));
        for guest in running.chain(state.instances_arriving_at(&host.id)) {
            if Some(guest.id) != without {
                room.take(Demand::of(guest, segment));
            }
        }
        room
    }

    /// Returns the free memory in huge pages of this size, or the free ordinary memory if `page_kib` is 0.
    pub(crate) fn memory_mib(&self, page_kib: u64) -> u64 {
        if page_kib == 0 { self.memory_mib } else { self.huge_pages_mib.get(&page_kib).copied().unwrap_or(0) }
    }

    pub(crate) fn fits(&self, demand: Demand) -> bool {
        demand.memory_mib <= self.memory_mib(demand.page_kib) && demand.vcpus <= self.vcpus
    }

    /// Returns the resource that is too scarce for a demand, or `None` if the demand fits.
    pub(crate) fn lack(&self, demand: Demand) -> Option<Obstacle> {
        if self.fits(demand) {
            None
        } else if demand.vcpus > self.vcpus {
            Some(Obstacle::Unavailable("has too few vCPUs left under the segment's ratio"))
        } else if demand.page_kib == 0 {
            Some(Obstacle::NoRoom)
        } else {
            Some(Obstacle::Unavailable("has too few free huge pages of the guest's size"))
        }
    }

    pub(crate) fn take(&mut self, demand: Demand) {
        self.vcpus = self.vcpus.saturating_sub(demand.vcpus);
        if let Some(free) = self.memory_mut(demand.page_kib) {
            *free = free.saturating_sub(demand.memory_mib);
        }
    }

    /// Undoes [`Self::take`] of a demand that did fit.
    pub(crate) fn give_back(&mut self, demand: Demand) {
        self.vcpus += demand.vcpus;
        if let Some(free) = self.memory_mut(demand.page_kib) {
            *free += demand.memory_mib;
        }
    }

    fn memory_mut(&mut self, page_kib: u64) -> Option<&mut u64> {
        if page_kib == 0 { Some(&mut self.memory_mib) } else { self.huge_pages_mib.get_mut(&page_kib) }
    }
}
