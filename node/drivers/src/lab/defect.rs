//! Defects of a simulated host that keep guests from starting. They outlast its reboots.

use quorumfence_machine::{HostId, InstanceId};

use super::Laboratory;

/// The mount point of the storage that all simulated hosts share.
pub const SHARED_MOUNT: &str = "/srv/vms";

/// Something that keeps every guest from starting on a host. Those that run are not affected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Defect {
    /// The shared storage is not mounted, or does not answer.
    NoMount,
    /// The bridge of its guests does not exist.
    NoBridge,
    /// Its root file system is full. No check of a target finds that.
    FullDisk,
}

impl Defect {
    /// Returns the reason that a failed start gives.
    pub(super) fn reason(self) -> &'static str {
        match self {
            Self::NoMount => "the host cannot use the folder /srv/vms",
            Self::NoBridge => "Cannot get interface MTU on 'br0': No such device",
            Self::FullDisk => "cannot create the log file of QEMU: No space left on device",
        }
    }
}

impl Laboratory {
    /// Gives a host a defect, or repairs it.
    pub fn set_defect(&self, host: &HostId, defect: Option<Defect>) {
        self.world().hardware(host).defect = defect;
    }

    /// Returns a host's defect.
    pub fn defect(&self, host: &HostId) -> Option<Defect> {
        self.world().hardware(host).defect
    }

    /// Restarts a host's libvirt. Guests run on, and it forgets why the others have ended.
    pub fn restart_libvirt(&self, host: &HostId) {
        self.world().restart_libvirt(host);
    }

    /// Returns the guests that run on a host.
    pub fn running_on(&self, host: &HostId) -> Vec<InstanceId> {
        self.world().running_on(host)
    }
}
