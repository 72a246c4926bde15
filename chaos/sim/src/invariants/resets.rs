//! S10 for self-fencing: a watchdog resets no host that still had a way to renew its lease.

use std::collections::{BTreeMap, BTreeSet};

use quorumfence_machine::{Event, FallbackEvent, HostEvent, HostId, Millis};

use super::committed::Committed;
use crate::fault::{Fault, HostAction, HostBlow};
use crate::observation::{Cause, Observation, Seen};

/// A reset follows the loss of the mailbox within the lease and the device's timeout, so a mount that has worked for this
/// long has renewed the lease in time.
const MOUNT_WORKED: Millis = Millis(12_000);

#[derive(Debug, Default)]
pub(super) struct Resets {
    committed: Committed,
    /// The hosts that may be reset in their present boot: they hang, lost their feeder or mailbox, or are being fenced.
    doomed: BTreeSet<HostId>,
    /// When each host's mount stopped hanging; `None` while it hangs.
    hung_mounts: BTreeMap<HostId, Option<Millis>>,
    /// Something else than a mount has failed, so renewals by the controllers may have too.
    has_other_faults: bool,
    has_leases: bool,
    pub(super) judged: u64,
}

impl Resets {
    pub(super) fn see(&mut self, observation: &Observation) -> Result<(), String> {
        if let Some(entry) = self.committed.entry(observation) {
            for event in entry.events {
                let Event::HostChanged { host, what: HostEvent::Fallback(what) } = event else { continue };
                self.has_leases |= matches!(what, FallbackEvent::WatchdogArmed(_));
                self.doomed.extend((*what == FallbackEvent::LeaseRevoked).then(|| host.clone()));
            }
        } else if let Seen::Fault { what } = &observation.seen
            && let Ok(fault) = what.parse()
        {
            self.fault(fault, observation.at);
        } else if let Seen::PowerOff { host, cause: Cause::Watchdog } = &observation.seen
            && self.has_leases
        {
            self.judged += 1;
            let has_lost_mount = self
                .hung_mounts
                .get(host)
                .is_some_and(|ended| ended.is_none_or(|ended| observation.at < ended + MOUNT_WORKED));
            let has_lost_both = has_lost_mount && self.has_other_faults;
            if !self.doomed.remove(host) && !has_lost_both {
                return Err(format!("the watchdog of {host} resets it, although it could renew its lease"));
            }
        }
        Ok(())
    }

    fn fault(&mut self, fault: Fault, at: Millis) {
        if let Fault::Lifecycle(host, action @ (HostAction::MountHangs | HostAction::MountWorks)) = fault {
            self.hung_mounts.insert(host, (action == HostAction::MountWorks).then_some(at));
            return;
        }
        self.has_other_faults |= !matches!(fault, Fault::Explain(_));
        if let Fault::Lifecycle(
            host,
            HostAction::KernelHangs | HostAction::ProcessesStop | HostAction::KillFeeder | HostAction::LoseMailbox,
        )
        | Fault::Host(host, HostBlow::Watchdog(_)) = fault
        {
            self.doomed.insert(host);
        } else if fault == Fault::Heal {
            self.hung_mounts.values_mut().for_each(|ended| *ended = ended.or(Some(at)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::NoNeedlessOutage;
    use crate::invariants::sample::{Scenario, assert_holds, assert_violation, host};

    #[test]
    fn a_reset_needs_a_revocation_or_the_loss_of_both_channels() {
        let event = |what| vec![Event::HostChanged { host: host("a"), what: HostEvent::Fallback(what) }];
        let armed = Scenario::new().entry(5, event(FallbackEvent::WatchdogArmed(Millis(10_000))));
        let reset_after = |faults: &[&str]| {
            let scenario =
                faults.iter().fold(armed.clone(), |all, what| all.seen(Seen::Fault { what: (*what).into() }));
            scenario.at(200_000).power_off("a", Cause::Watchdog)
        };
        for one_channel in ["controller 1 kill", "host a mount-hangs", "host a kill-agent"] {
            assert_violation::<NoNeedlessOutage>(&reset_after(&[one_channel]), "could renew its lease");
        }
        assert_holds::<NoNeedlessOutage>(&reset_after(&["controller 1 kill", "host a mount-hangs"]));
        assert_holds::<NoNeedlessOutage>(
            &armed.entry(6, event(FallbackEvent::LeaseRevoked)).power_off("a", Cause::Watchdog),
        );
    }
}
