//! Faults about defined guests: what their owners and libvirt-guests do on an ordinary day.

use quorumfence_machine::{HostId, Millis};

use super::{Blowing, Nemesis, Sight};
use crate::fault::{Deed, Fault, GuestStep, HostBlow, OperatorAction};

impl Nemesis {
    pub(super) fn owners(&mut self, now: Millis, sight: &Sight) -> Option<Blowing> {
        let (name, home) = self.rng.pick(&sight.homes)?.clone();
        let hosts: Vec<&HostId> = sight.up.iter().chain(&sight.off).collect();
        let any = (*self.rng.pick(&hosts)?).clone();
        let soon = now + self.rng.time(Millis::ZERO, Millis(500));
        let later = soon + self.rng.time(Millis(500), Millis(20_000));
        let guest = |operator_action| Fault::Instance(name.clone(), operator_action);
        let reboot = (soon, Fault::Host(home.clone(), HostBlow::Reboot));
        let (first, rest) = match self.rng.below(5) {
            0 => (guest(OperatorAction::Start(any)), vec![]),
            1 => (guest(OperatorAction::Defined(GuestStep::Save)), vec![reboot]),
            2 => (reboot.1, vec![(later, guest(OperatorAction::Start(home)))]),
            3 => (
                guest(OperatorAction::Defined(GuestStep::RequestStop)),
                vec![(later, guest(OperatorAction::Defined(GuestStep::RequestStart)))],
            ),
            _ => (Fault::Operator(Deed::Disarm), vec![reboot, (later, Fault::Operator(Deed::Arm))]),
        };
        self.pending.extend(rest);
        Some((first, None))
    }
}
