//! Faults about defined guests: what their owners and libvirt-guests do on an ordinary day.

use quorumfence_machine::{HostId, Millis};

use super::{Blowing, Nemesis, Sight};
use crate::fault::{Deed, Fault, GuestStep, Hands, HostBlow};

impl Nemesis {
    pub(super) fn owners(&mut self, now: Millis, sight: &Sight) -> Option<Blowing> {
        let (name, home) = self.chance.pick(&sight.homes)?.clone();
        let hosts: Vec<&HostId> = sight.up.iter().chain(&sight.off).collect();
        let any = (*self.chance.pick(&hosts)?).clone();
        let soon = now + self.chance.time(Millis::ZERO, Millis(500));
        let later = soon + self.chance.time(Millis(500), Millis(20_000));
        let guest = |hands| Fault::Instance(name.clone(), hands);
        let reboot = (soon, Fault::Host(home.clone(), HostBlow::Reboot));
        let (first, rest) = match self.chance.below(5) {
            0 => (guest(Hands::Start(any)), vec![]),
            1 => (guest(Hands::Defined(GuestStep::Save)), vec![reboot]),
            2 => (reboot.1, vec![(later, guest(Hands::Start(home)))]),
            3 => (
                guest(Hands::Defined(GuestStep::RequestStop)),
                vec![(later, guest(Hands::Defined(GuestStep::RequestStart)))],
            ),
            _ => (Fault::Operator(Deed::Disarm), vec![reboot, (later, Fault::Operator(Deed::Arm))]),
        };
        self.pending.extend(rest);
        Some((first, None))
    }
}
