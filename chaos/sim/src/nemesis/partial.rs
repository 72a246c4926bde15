//! Partial failures: a host answers, and its guests do not work.

use quorumfence_machine::Millis;

use super::{Blowing, Nemesis, Sight, host};
use crate::fault::{Deed, Fault, HostAction, HostDeed};

/// Each failure with its repair.
const FAILURES: [(HostAction, HostAction); 3] = [
    (HostAction::UplinkDown, HostAction::UplinkUp),
    (HostAction::LoseCeph, HostAction::RegainCeph),
    (HostAction::ProcessesStop, HostAction::ProcessesResume),
];

impl Nemesis {
    pub(super) fn partial_failure(&mut self, now: Millis, sight: &Sight) -> Option<Blowing> {
        let (failure, repair) = *self.rng.pick(&FAILURES)?;
        // The same failure on a second host holds both reactions back, so it must be the exception.
        let is_under_way =
            self.pending.iter().any(|(_, fault)| matches!(fault, Fault::Lifecycle(_, action) if *action == repair));
        if is_under_way && self.rng.percent(95) {
            return None;
        }
        // From well within the wait to past the end of the strongest reaction.
        let lasts = self.rng.time(Millis(5000), Millis(130_000));
        let host = host(&mut self.rng, sight)?;
        if self.rng.percent(10) {
            // It hits all hosts, which come back one by one.
            for other in sight.hosts.iter().filter(|other| **other != host) {
                let back = now + lasts - self.rng.time(Millis::ZERO, lasts.min(Millis(15_000)));
                self.pending.push((now, Fault::Lifecycle(other.clone(), failure)));
                self.pending.push((back, Fault::Lifecycle(other.clone(), repair)));
            }
        }
        if failure == HostAction::LoseCeph && self.rng.percent(40) {
            self.pending.push((now, Fault::Lifecycle(host.clone(), HostAction::QemuSticks)));
        }
        if self.rng.percent(25) {
            let at = now + self.rng.time(Millis(3000), Millis(30_000));
            self.pending.push((at, Fault::Operator(Deed::Host(host.clone(), HostDeed::RecoverNow))));
        }
        Some((Fault::Lifecycle(host.clone(), failure), Some((lasts, Fault::Lifecycle(host, repair)))))
    }
}
