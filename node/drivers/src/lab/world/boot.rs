//! Power-on and boot of a simulated host.

use quorumfence_machine::{BootId, HostId, Millis};

use super::{Due, Machine, World};
use crate::lab::FactKind;

impl Machine {
    /// Returns whether its operating system runs.
    pub(super) fn is_up(&self) -> bool {
        self.boot.is_some() && !self.is_booting && !self.fallbacks.is_hung
    }
}

impl World {
    pub(in crate::lab) fn power_on(&mut self, host: &HostId, boot: BootId) {
        self.forget_return(host);
        self.ensure_mains(host);
        let Some(machine) = self.hosts.get_mut(host) else { return };
        if machine.boot.is_none() {
            machine.boot = Some(boot);
            machine.last_boot = boot;
            machine.is_booting = true;
            let boot_time = machine.boot_time;
            self.note(FactKind::PowerOn { host: host.clone(), boot });
            if boot_time == Millis::ZERO {
                self.finish_boot(host)
            } else {
                self.schedule(boot_time, Due::Booted { host: host.clone(), boot })
            }
        }
    }

    pub(in crate::lab) fn power_back_on(&mut self, host: &HostId) {
        if let Some(boot) = self.hosts.get(host).map(|machine| next_boot(machine.last_boot)) {
            self.power_on(host, boot);
        }
    }

    pub(super) fn forget_return(&mut self, host: &HostId) {
        self.due.retain(|_, due| !matches!(due, Due::On(of) if of == host));
    }

    pub(in crate::lab) fn is_up(&self, host: &HostId) -> bool {
        self.hosts.get(host).is_some_and(Machine::is_up)
    }

    pub(in crate::lab) fn set_boot_time(&mut self, host: &HostId, time: Millis) {
        self.hosts.get_mut(host).into_iter().for_each(|machine| machine.boot_time = time);
    }

    pub(in crate::lab) fn finish_boot(&mut self, host: &HostId) {
        if let Some(machine) = self.hosts.get_mut(host).filter(|machine| machine.boot.is_some() && machine.is_booting) {
            machine.is_booting = false;
            self.start_at_boot(host);
        }
    }
}

/// Returns the boot after `last`: a step of a linear congruential generator, whose period is all boot ids.
fn next_boot(last: BootId) -> BootId {
    const MULTIPLIER: u128 = 0x2360_ed05_1fc6_5da4_4385_df64_9fcc_f645;
    const INCREMENT: u128 = 0x5851_f42d_4c95_7f2d_1405_7b7e_f767_814f;
    BootId(u128::from_be_bytes(last.0).wrapping_mul(MULTIPLIER).wrapping_add(INCREMENT).to_be_bytes())
}
