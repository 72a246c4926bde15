//! S10 for restarts: the cluster destroys only a guest that hangs or that Ceph has fenced, and restarts nothing while a
//! brake holds.

use std::collections::BTreeSet;

use quorumfence_machine::{Event, GuestAction, GuestEvent, HostEvent, HostId, InstanceId, MonitorEvent};

use crate::observation::{GuestChange, HostFact, Seen};

#[derive(Debug, Default)]
pub(super) struct Restarts {
    is_armed: bool,
    maintained: BTreeSet<HostId>,
    /// The guests that hang, or that an operator has asked to destroy.
    may_be_destroyed: BTreeSet<InstanceId>,
    /// The hosts that Ceph refuses. Their agents stop the guests that can no longer write.
    blocklisted: BTreeSet<HostId>,
    pub(super) judged: u64,
}

impl Restarts {
    pub(super) fn see(&mut self, seen: &Seen) -> Result<(), String> {
        if let Seen::Changed { instance, change: GuestChange::Hung, .. } = seen {
            self.may_be_destroyed.insert(*instance);
        } else if let Seen::Started { instance, .. }
        | Seen::Changed { instance, change: GuestChange::Working | GuestChange::Paused, .. } = seen
        {
            self.may_be_destroyed.remove(instance);
        } else if let Seen::Host { host, fact: HostFact::Blocklist { is_listed: true } } = seen {
            self.blocklisted.insert(host.clone());
        } else if let Seen::Host { host, fact: HostFact::Blocklist { is_listed: false } } = seen {
            self.blocklisted.remove(host);
        } else if let Seen::Changed { instance, host, change: GuestChange::Destroyed } = seen {
            self.judged += 1;
            if !self.may_be_destroyed.contains(instance) && !self.blocklisted.contains(host) {
                return Err(format!("{instance} is destroyed on {host}, and does not hang"));
            }
        }
        Ok(())
    }

    pub(super) fn take(&mut self, event: &Event) -> Result<(), String> {
        if let Event::Armed { .. } | Event::Rearmed | Event::Disarmed { .. } = event {
            self.is_armed = !matches!(event, Event::Disarmed { .. });
        } else if let Event::MaintenanceStarted { host, .. } = event {
            self.maintained.insert(host.clone());
        } else if let Event::MaintenanceEnded { host } = event {
            self.maintained.remove(host);
        } else if let Event::InstanceChanged { instance, what: GuestEvent::Requested(GuestAction::Destroy), .. } = event
        {
            self.may_be_destroyed.insert(*instance);
        } else if let Event::InstanceChanged { host, what: GuestEvent::Requested(action), .. } = event
            && action.is_remedy()
        {
            return self.restart_on(host);
        } else if let Event::HostChanged { host, what: HostEvent::Monitor(MonitorEvent::UnitRestarted(_)) } = event {
            return self.restart_on(host);
        }
        Ok(())
    }

    fn restart_on(&mut self, host: &HostId) -> Result<(), String> {
        self.judged += 1;
        if self.is_armed && !self.maintained.contains(host) {
            return Ok(());
        }
        Err(format!("a restart is ordered on {host} while disarmed or in maintenance"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::NoNeedlessOutage;
    use crate::invariants::sample::{Scenario, armed, assert_holds, assert_violation, host, instance};

    #[test]
    fn only_a_guest_that_hangs_may_be_destroyed() {
        let hung = Scenario::new().started(1, "a", None).changed(1, "a", GuestChange::Hung);
        let destroyed = |scenario: Scenario| scenario.changed(1, "a", GuestChange::Destroyed);
        assert_holds::<NoNeedlessOutage>(&destroyed(hung.clone()));
        assert_violation::<NoNeedlessOutage>(&destroyed(hung.changed(1, "a", GuestChange::Working)), "does not hang");
    }

    #[test]
    fn a_guest_may_be_destroyed_while_ceph_refuses_its_host() {
        let ceph = |is_listed| Seen::Host { host: host("a"), fact: HostFact::Blocklist { is_listed } };
        let refused = Scenario::new().started(1, "a", None).seen(ceph(true));
        let destroyed = |scenario: Scenario| scenario.changed(1, "a", GuestChange::Destroyed);
        assert_holds::<NoNeedlessOutage>(&destroyed(refused.clone()));
        assert_violation::<NoNeedlessOutage>(&destroyed(refused.seen(ceph(false))), "does not hang");
    }

    #[test]
    fn a_restart_needs_an_armed_cluster() {
        let reset = || Event::InstanceChanged {
            instance: instance(1),
            host: host("a"),
            what: GuestEvent::Requested(GuestAction::Reset),
        };
        assert_holds::<NoNeedlessOutage>(&Scenario::new().entry(5, vec![armed(), reset()]));
        assert_violation::<NoNeedlessOutage>(&Scenario::new().entry(5, vec![reset()]), "while disarmed");
    }
}
