//! Defined guests on the demo's hosts: real libvirtd, QEMU, swtpm, OVMF, virt-install and libvirt-guests. Needs root.
#![expect(clippy::unwrap_used, reason = "a test that cannot go on should stop")]
#![expect(clippy::disallowed_methods, reason = "real processes run by the real clock")]

mod arrival;
mod commands;
mod crash;
mod drain;
mod guard;
mod leftovers;
mod lifecycle;
mod moves;
mod placement;
mod site;
mod stalls;
mod state;
mod state_copies;
mod storage;
mod targets;
mod upgrade;
