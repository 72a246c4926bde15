//! The definition of a simulated guest.

use quorumfence_drivers::hypervisor::describe::describe;
use quorumfence_drivers::hypervisor::needs::HostView;
use quorumfence_drivers::order::Domain;

use crate::testbed::Guest;

pub(super) fn domain(guest: &Guest) -> Domain {
    const MEMORY_MIB: u64 = 64;
    let Guest { instance, name, .. } = guest;
    let definition = format!(
        "<domain type='qemu'><name>{name}</name><uuid>{instance}</uuid><memory unit='MiB'>{MEMORY_MIB}</memory>\
         <metadata><vm xmlns='https://quorumfence.dev/xmlns/vm/1' enabled='true'/></metadata></domain>"
    );
    describe(&definition, None, &HostView::default()).expect("it is a definition")
}
