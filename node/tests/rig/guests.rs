//! Defined guests on the demo's hosts: real libvirtd, QEMU, swtpm, OVMF, virt-install and libvirt-guests. Needs root.

pub(crate) mod arrival;
mod commands;
mod crash;
mod desired;
mod disks;
mod drain;
mod fleet;
mod guard;
mod identity;
mod leftovers;
mod lifecycle;
mod moves;
mod ordinary_day;
mod placement;
mod quorum;
mod records;
mod restored;
mod snapshots;
mod stalls;
mod state;
mod state_copies;
mod storage;
mod targets;
mod tools;
mod unknowns;
mod unprotected;
mod upgrade;
