//! Partial failures of simulated hosts, and their answers as targets.

use async_trait::async_trait;
use quorumfence_machine::{CanStart, GuestDetails, HostId, RecordFacts, Store, Uplink};

use super::{Defect, Laboratory};
use crate::order::{Domain, StartChecker};

/// The one network of all simulated guests.
pub(super) const BRIDGE: &str = "bridge br0";

/// Says whether one host could start a guest.
#[derive(Debug)]
pub struct LaboratoryStartChecker {
    laboratory: Laboratory,
    host: HostId,
}

impl Laboratory {
    /// Lets a host list its guests with the facts that targets need, and returns its own checker of such guests.
    pub fn start_checker(&self, host: &HostId) -> LaboratoryStartChecker {
        self.world().hardware(host).checks_starts = true;
        LaboratoryStartChecker { laboratory: self.clone(), host: host.clone() }
    }

    /// Stops the processes of a host, until it thaws or loses its power. Its kernel goes on answering.
    pub fn freeze(&self, host: &HostId, freezes_guests: bool) {
        let now = self.now();
        let mut world = self.world();
        if world.is_up(host) {
            let hardware = world.hardware(host);
            hardware.is_hung = true;
            hardware.is_frozen = true;
            hardware.guests_frozen_at = freezes_guests.then_some(now);
        }
    }

    /// Lets the processes of a frozen host run again.
    pub fn thaw(&self, host: &HostId) {
        self.world().hardware(host).thaw();
    }

    /// Returns whether only the kernel of a host runs.
    pub fn is_frozen(&self, host: &HostId) -> bool {
        self.world().is_frozen(host)
    }

    /// Sets whether the bridge of a host's guests has lost its carrier.
    pub fn set_uplink_lost(&self, host: &HostId, is_lost: bool) {
        self.world().hardware(host).has_lost_uplink = is_lost;
    }

    /// Cuts a host off from Ceph. Its guests stall, and write again when it is back.
    pub fn lose_ceph(&self, host: &HostId) {
        let now = self.now();
        self.world().hardware(host).ceph_lost_at.get_or_insert(now);
    }

    /// Makes the QEMU of each stalled guest of a host outlast any signal, until Ceph is back.
    pub fn jam_stalled_guests(&self, host: &HostId) {
        self.world().hardware(host).are_stalled_guests_stuck = true;
    }

    /// Lets a host reach Ceph again.
    pub fn regain_ceph(&self, host: &HostId) {
        let mut world = self.world();
        let hardware = world.hardware(host);
        hardware.ceph_lost_at = None;
        hardware.are_stalled_guests_stuck = false;
    }
}

/// Adds the facts that libvirt's driver completes for a guest with a record.
pub(super) fn add_record_facts(domain: &mut Domain) {
    if !domain.definition.is_empty() {
        let uplinks = [(BRIDGE.into(), Uplink::External)].into();
        let known = domain.details.notes.record.take().unwrap_or_default();
        let facts = RecordFacts { fingerprint: domain.details.digest, uplinks, ..*known };
        *domain.details.notes.record = Some(Box::new(facts));
    }
}

pub(super) fn uses_ceph(details: &GuestDetails) -> bool {
    details.stores().any(|store| matches!(store, Store::Ceph(_)))
}

#[async_trait]
impl StartChecker for LaboratoryStartChecker {
    async fn check(&self, _record: &str, _details: &GuestDetails) -> CanStart {
        if self.laboratory.world().hardware(&self.host).has_lost_uplink {
            return CanStart::No(format!("the {BRIDGE} has no carrier"));
        }
        match self.laboratory.defect(&self.host) {
            Some(defect @ (Defect::NoMount | Defect::NoBridge)) => CanStart::No(defect.reason().into()),
            Some(Defect::FullDisk) | None => CanStart::Yes,
        }
    }
}
