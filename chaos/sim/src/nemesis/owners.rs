//! Faults about defined guests: what their owners and libvirt-guests do on an ordinary day.

use quorumfence_machine::{HostId, Millis};
use quorumfence_raft::Failpoint;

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

    /// A guest changes its disks or its TPM. Then it moves live or stopped, crashes or loses its host, before or after the log knows.
    pub(super) fn writes(&mut self, now: Millis, sight: &Sight) -> Option<Blowing> {
        let (name, home) = self.rng.pick(&sight.homes)?.clone();
        let other = self.rng.pick(&sight.up)?.clone();
        let guest = |action| Fault::Instance(name.clone(), action);
        let step = if self.rng.percent(50) { GuestStep::WriteState } else { GuestStep::Snapshot };
        let soon = now + self.rng.time(Millis::ZERO, Millis(3000));
        let later = soon + self.rng.time(Millis(300), Millis(3000));
        // A tool defines the guest anew meanwhile: on its host, or on any other.
        for host in [&home, &other] {
            let at = now + self.rng.time(Millis::ZERO, Millis(20_000));
            self.pending.push((at, guest(OperatorAction::Twin(host.clone()))));
        }
        if self.rng.percent(25) {
            return Some(self.unreported_snapshot(now, &name, &home));
        }
        self.pending.extend(match self.rng.below(5) {
            0 => vec![(soon, Fault::Host(home, HostBlow::Reboot))],
            1 => vec![(soon, guest(OperatorAction::Defined(GuestStep::Crash)))],
            2 => {
                vec![(soon, guest(OperatorAction::Move(other.clone()))), (later, Fault::Host(other, HostBlow::Reboot))]
            }
            3 => vec![(soon, guest(OperatorAction::Move(other)))],
            _ => {
                let moved = later + self.rng.time(Millis::ZERO, Millis(2000));
                let started = moved + self.rng.time(Millis::ZERO, Millis(10_000));
                let mut steps = vec![
                    (soon, guest(OperatorAction::Defined(GuestStep::RequestStop))),
                    (later, guest(OperatorAction::Defined(GuestStep::RequestMove))),
                    (started, guest(OperatorAction::Defined(GuestStep::RequestStart))),
                ];
                steps.extend(match self.rng.below(4) {
                    0 => Some((moved, Fault::Host(home, HostBlow::Reboot))),
                    1 => Some((moved, Fault::Host(other, HostBlow::Reboot))),
                    2 => Some((moved, guest(OperatorAction::Start(home)))),
                    _ => None,
                });
                steps
            }
        });
        Some((guest(OperatorAction::Defined(step)), None))
    }

    /// A guest gets a snapshot while its agent takes no inventory. Its host then fails, and returns at once or later.
    fn unreported_snapshot(&mut self, now: Millis, name: &str, home: &HostId) -> Blowing {
        let host = |fault| Fault::Host(home.clone(), fault);
        let failure = now + self.rng.time(Millis(300), Millis(3000));
        self.pending
            .push((now + Millis(200), Fault::Instance(name.into(), OperatorAction::Defined(GuestStep::Snapshot))));
        if self.rng.percent(50) {
            self.pending.push((failure, host(HostBlow::Reboot)));
        } else {
            let back = failure + self.rng.time(Millis(500), Millis(30_000));
            self.pending.extend([(failure, host(HostBlow::PowerCut)), (back, host(HostBlow::PowerOn))]);
        }
        (host(HostBlow::Stall(Failpoint::AgentBeforeInventory, Millis(5000))), None)
    }
}
