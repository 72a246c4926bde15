//! Faults that only Ceph fencing, self-fencing or the BMC timer can answer, and faults of those means.

use quorumfence_machine::Millis;

use super::{Blowing, Nemesis, Sight, host};
use crate::fault::{BmcTrouble, Deed, Fault, HostAction, HostBlow, Place, PlacementDeed};
use crate::rng::Rng;
use crate::swarm::Plan;

/// Has most runs release file locks from their start. Only hosts with disks in Ceph have sessions there.
pub(super) fn lock_release_opt_in(seed: u64, plan: &Plan) -> Option<(Millis, Fault)> {
    let opts_in = plan.shape.means.has_ceph_disks() && Rng::new(seed, "file locks").percent(70);
    opts_in.then_some((Millis::ZERO, Fault::Operator(Deed::Placement(PlacementDeed::ReleaseFileLocks))))
}

impl Nemesis {
    pub(super) fn fallback_fault(&mut self, now: Millis, sight: &Sight) -> Option<Blowing> {
        let host = host(&mut self.rng, sight)?;
        let act = |action| Fault::Lifecycle(host.clone(), action);
        // Around the time that a lease takes to run out.
        let lasts = self.rng.time(Millis(5000), Millis(110_000));
        let choice = self.rng.below(12);
        if choice < 6 {
            self.pending.push((now, Fault::Bmc(host.clone(), BmcTrouble::Silent)));
            self.pending.push((now + lasts, Fault::Bmc(host.clone(), BmcTrouble::Works)));
        }
        match self.rng.below(6) {
            0 => self.pending.push((now, act(HostAction::BmcBusy))),
            1 => self.pending.extend([(now, act(HostAction::CephLate)), (now + lasts, act(HostAction::CephWorks))]),
            // This shows when that other host gets a guest, and goes dark later.
            2 | 3 => {
                let other = super::host(&mut self.rng, sight)?;
                self.pending.push((now, Fault::Lifecycle(other, HostAction::SecondAddress)));
            }
            _ => {}
        }
        Some(match choice {
            0..=3 => {
                (Fault::Isolate(Place::Host(host.clone())), Some((lasts, Fault::Rejoin(Place::Host(host.clone())))))
            }
            4 => {
                self.pending.push((now + self.rng.time(Millis(5000), Millis(30_000)), act(HostAction::CephUnlists)));
                (Fault::Host(host.clone(), HostBlow::PowerCut), None)
            }
            5 | 6 => (act(HostAction::KernelHangs), None),
            7 => (act(HostAction::KillFeeder), None),
            8 => (act(HostAction::LoseMailbox), None),
            9 => (act(HostAction::CephFails), Some((lasts, act(HostAction::CephWorks)))),
            _ => (act(HostAction::MountHangs), Some((lasts, act(HostAction::MountWorks)))),
        })
    }
}
