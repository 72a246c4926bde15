//! Faults that agents' monitors find: guests that crash or hang, failed services, hung mounts, and crash dumps.

use quorumfence_machine::Millis;

use super::{Blowing, Nemesis, Sight, host};
use crate::fault::{Fault, GuestStep, HostAction, OperatorAction, Place};

impl Nemesis {
    pub(super) fn guest_fault(&mut self, now: Millis, sight: &Sight) -> Option<Blowing> {
        let (name, _) = self.rng.pick(&sight.homes)?;
        let guest = |step| Fault::Instance(name.clone(), OperatorAction::Defined(step));
        let lasts = self.rng.time(Millis(2000), Millis(20_000));
        let step = *self.rng.pick(&[GuestStep::Crash, GuestStep::Hang, GuestStep::FreezeAgent, GuestStep::IoError])?;
        if matches!(step, GuestStep::Crash | GuestStep::Hang) && self.rng.percent(50) {
            // Often enough for it to be moved, and sometimes parked.
            self.pending.extend((1..self.rng.between(4, 12)).map(|nth| (now + lasts.times(nth), guest(step))));
            return Some((guest(step), None));
        }
        Some((guest(step), (step != GuestStep::Crash).then(|| (lasts, guest(GuestStep::Recover)))))
    }

    pub(super) fn host_fault(&mut self, now: Millis, sight: &Sight) -> Option<Blowing> {
        let host = host(&mut self.rng, sight)?;
        let act = |action| Fault::Lifecycle(host.clone(), action);
        let lasts = self.rng.time(Millis(2000), Millis(60_000));
        let (first, last) = match self.rng.below(8) {
            0 | 1 => return Some((act(HostAction::ServiceFails), None)),
            2 => (act(HostAction::ServiceBreaks), act(HostAction::ServiceWorks)),
            3 => (act(HostAction::MountHangs), act(HostAction::MountWorks)),
            4 => {
                for other in sight.hosts.iter().filter(|other| **other != host) {
                    let act = |action| Fault::Lifecycle(other.clone(), action);
                    self.pending
                        .extend([(now, act(HostAction::MountHangs)), (now + lasts, act(HostAction::MountWorks))]);
                }
                (act(HostAction::MountHangs), act(HostAction::MountWorks))
            }
            5 => {
                self.pending.extend((1..4).map(|nth| (now + Millis(10_000).times(nth), act(HostAction::Kdump))));
                (act(HostAction::KillAgent), act(HostAction::StartAgent))
            }
            _ => (Fault::Isolate(Place::Host(host.clone())), Fault::Rejoin(Place::Host(host.clone()))),
        };
        Some((first, Some((lasts, last))))
    }
}
