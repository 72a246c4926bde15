//! S4 for Ceph fencing and self-fencing: an entry or a revocation needs a decision, and no entry outlasts its fence.

use std::collections::BTreeSet;

use quorumfence_machine::{Event, FallbackEvent, HostEvent, HostId};

use super::committed::Committed;
use super::fleet::{Fleet, Standing};
use crate::observation::{HostFact, Observation, Seen};

#[derive(Debug, Default)]
pub(super) struct Fallbacks {
    committed: Committed,
    fleet: Fleet,
    /// The hosts for whose blocklisting a permit was granted since they last counted as alive.
    permitted: BTreeSet<HostId>,
    /// The hosts that Ceph refuses.
    listed: BTreeSet<HostId>,
    drilled: BTreeSet<HostId>,
    pub(super) judged: u64,
}

impl Fallbacks {
    pub(super) fn see(&mut self, observation: &Observation) -> Result<(), String> {
        self.fleet.open(observation);
        if let Some(entry) = self.committed.entry(observation) {
            for event in entry.events {
                self.take(event).map_err(|why| format!("at {} {event}, {why}", entry.index))?;
                self.fleet.take(&entry, event);
            }
        } else if let Seen::Host { host, fact: HostFact::Blocklist { is_listed } } = &observation.seen {
            if !is_listed {
                self.listed.remove(host);
                return Ok(());
            }
            self.judged += 1;
            self.listed.insert(host.clone());
            if !self.permitted.contains(host) {
                return Err(format!("{host} is blocklisted, and no permit allows that"));
            }
        }
        Ok(())
    }

    fn take(&mut self, event: &Event) -> Result<(), &'static str> {
        if let Event::HostAdmitted { host, .. } | Event::HostRegained { host } = event {
            self.permitted.remove(host);
            return if self.listed.contains(host) { Err("and Ceph still refuses it") } else { Ok(()) };
        }
        let Event::HostChanged { host, what: HostEvent::Fallback(what) } = event else { return Ok(()) };
        if *what == FallbackEvent::DrillStarted {
            self.drilled.insert(host.clone());
        } else if let FallbackEvent::DrillPassed(_) | FallbackEvent::DrillFailed(_) = what {
            self.drilled.remove(host);
        } else if let FallbackEvent::BlocklistOrdered(_) = what {
            self.permitted.insert(host.clone());
            return self.check_decision(host);
        } else if *what == FallbackEvent::LeaseRevoked && !self.drilled.contains(host) {
            return self.check_decision(host);
        }
        Ok(())
    }

    fn check_decision(&mut self, host: &HostId) -> Result<(), &'static str> {
        self.judged += 1;
        match self.fleet.standing(host) {
            Standing::New | Standing::Up | Standing::Lost => Err("and no fence of it is decided"),
            Standing::Fencing(_) | Standing::NeedsHuman(_) | Standing::Fenced if !self.fleet.is_armed() => {
                Err("and the cluster is disarmed")
            }
            Standing::Fencing(_) | Standing::NeedsHuman(_) | Standing::Fenced => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::QuorumOnly;
    use crate::invariants::sample::{Scenario, admitted, assert_holds, assert_violation, decided, host};

    #[test]
    fn an_entry_needs_a_permit_and_ends_before_the_admission() {
        let event = |what| vec![Event::HostChanged { host: host("a"), what: HostEvent::Fallback(what) }];
        let ceph = |is_listed| Seen::Host { host: host("a"), fact: HostFact::Blocklist { is_listed } };
        let armed = Scenario::new().entry(3, vec![Event::Armed { reason: String::new() }]);
        assert_violation::<QuorumOnly>(&armed.clone().entry(4, event(FallbackEvent::LeaseRevoked)), "no fence of it");
        let fencing = armed.entry(5, vec![decided("a", 5)]);
        assert_violation::<QuorumOnly>(&fencing.clone().seen(ceph(true)), "no permit allows");
        let listed = fencing.entry(6, event(FallbackEvent::BlocklistOrdered("a".into()))).seen(ceph(true));
        assert_violation::<QuorumOnly>(&listed.clone().entry(7, vec![admitted("a", 2)]), "Ceph still refuses it");
        let back = listed.seen(ceph(false)).entry(7, vec![admitted("a", 2)]);
        assert_holds::<QuorumOnly>(&back);
        assert_violation::<QuorumOnly>(&back.seen(ceph(true)), "no permit allows");
    }
}
