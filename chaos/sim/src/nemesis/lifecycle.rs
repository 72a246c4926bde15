//! Faults about a host's lifecycle: maintenance work on hosts and networks, and operators' orders.

use quorumfence_machine::{HostId, Millis};

use super::{Blowing, Nemesis, Sight, host};
use crate::fault::{BmcTrouble, Deed, Fault, HostAction, HostBlow, HostDeed, Place, PolicyDeed};

/// A host is removed only from a cluster with at least this many.
const REMOVAL_HOSTS_MIN: usize = 4;

impl Nemesis {
    pub(super) fn lifecycle(&mut self, now: Millis, sight: &Sight) -> Option<Blowing> {
        let host = host(&mut self.rng, sight)?;
        let act = |action| Fault::Lifecycle(host.clone(), action);
        let lasts = self.around_the_wait();
        let until = |fault, end| Some((fault, Some((lasts, end))));
        match self.rng.below(12) {
            0 => until(act(HostAction::StopAgent), act(HostAction::StartAgent)),
            1 => until(act(HostAction::KillAgent), act(HostAction::StartAgent)),
            2 => Some((act(HostAction::PlannedRestart), None)),
            3..=6 => {
                let boot_time = if self.rng.percent(25) { Millis(180_000) } else { lasts };
                self.pending.push((now, act(HostAction::BootTime(boot_time))));
                let causes = [
                    act(HostAction::PlannedReboot),
                    act(HostAction::Shutdown),
                    Fault::Host(host.clone(), HostBlow::PowerCut),
                ];
                Some((self.rng.pick(&causes)?.clone(), None))
            }
            7 | 8 => Some((Fault::SwitchReboot(lasts, self.switch_of(&host, sight)), None)),
            9 => {
                let of = self.rng.pick(&sight.controllers).copied().filter(|_| self.rng.percent(40));
                self.pending.push((now + Millis(1000), Fault::Host(host, HostBlow::Freeze(lasts))));
                until(Fault::Probes { of, sendable: false }, Fault::Probes { of, sendable: true })
            }
            10 => until(act(HostAction::StorageDown), act(HostAction::StorageUp)),
            _ if self.rng.percent(50) => Some((act(HostAction::Unread(lasts)), None)),
            _ => Some((Fault::LateListener(lasts), Some((Millis(1000), Fault::Host(host, HostBlow::RestartAgent))))),
        }
    }

    pub(super) fn order(&mut self, now: Millis, sight: &Sight) -> Option<Blowing> {
        let host = host(&mut self.rng, sight)?;
        let order = |deed| Deed::Host(host.clone(), deed);
        let after = self.rng.time(Millis(500), Millis(20_000));
        let (first, then) = match self.rng.below(12) {
            0 => (order(HostDeed::Fence), None),
            1 => (order(HostDeed::ForceFence), Some(order(HostDeed::PowerOn))),
            2 => {
                // A fence through a working BMC is over before it can be cancelled.
                let bmc = |trouble| Fault::Bmc(host.clone(), trouble);
                self.pending.extend([(now, bmc(BmcTrouble::Silent)), (now + after.times(2), bmc(BmcTrouble::Works))]);
                (order(HostDeed::ForceFence), Some(order(HostDeed::Cancel)))
            }
            3 => (order(HostDeed::Cancel), None),
            4 => (order(HostDeed::PowerOn), Some(order(HostDeed::EndQuarantine))),
            5 => (Deed::Policy(PolicyDeed::SegmentOff), Some(Deed::Policy(PolicyDeed::SegmentOn))),
            6 => {
                (Deed::Policy(PolicyDeed::PowerOn), self.rng.percent(30).then_some(Deed::Policy(PolicyDeed::LeaveOff)))
            }
            7 => {
                let grace = self.rng.time(Millis(10_000), Millis(60_000));
                let recovers = (grace > Millis(35_000)).then_some(Deed::Policy(PolicyDeed::RecoverAfterShutdown));
                (Deed::Policy(PolicyDeed::StopGrace(grace)), recovers)
            }
            8 => {
                let steps = [(1, PolicyDeed::LocationOff), (2, PolicyDeed::LocationOn), (3, PolicyDeed::LeaveLocation)];
                self.pending
                    .extend(steps.map(|(nth, deed)| (now + after.times(nth), Fault::Operator(Deed::Policy(deed)))));
                (Deed::Policy(PolicyDeed::JoinLocation), None)
            }
            9 => {
                let ends = after + Millis(2000);
                self.pending.push((now + ends + Millis(5000), Fault::Operator(Deed::Arm)));
                (Deed::DisarmFor(ends), Some(Deed::Disarm))
            }
            10 if self.can_spare_a_host(sight) && sight.hosts.last() == Some(&host) => {
                (order(HostDeed::ForceFence), Some(order(HostDeed::Remove)))
            }
            _ => (Deed::DisarmFor(after + Millis(1000)), None),
        };
        Some((Fault::Operator(first), then.map(|deed| (after, Fault::Operator(deed)))))
    }

    /// The hosts that stay must have room for all guests. Nova would keep the host in its own list.
    fn can_spare_a_host(&self, sight: &Sight) -> bool {
        sight.hosts.len() >= REMOVAL_HOSTS_MIN && self.plan.shape.room_for.is_none() && !self.plan.shape.nova
    }

    /// Draws a duration on either side of the segment's wait for a silent host.
    fn around_the_wait(&mut self) -> Millis {
        let (_, segment) = self.plan.shape.policy();
        self.rng.time(Millis(1000), segment.check_interval.times(segment.failure_threshold.into()) + Millis(25_000))
    }

    /// Draws what is on the same switch as a host: some other hosts, and every second time their BMCs.
    fn switch_of(&mut self, host: &HostId, sight: &Sight) -> Vec<Place> {
        let has_bmcs = self.rng.percent(50);
        let mut places = Vec::new();
        for other in sight.hosts.iter().filter(|other| *other == host || self.rng.percent(30)) {
            places.push(Place::Host(other.clone()));
            places.extend(has_bmcs.then(|| Place::Bmc(other.clone())));
        }
        places
    }
}
