//! Instances of OpenStack Nova: what was on a fenced host runs elsewhere in the end, or the history says why it does not.

use std::collections::{BTreeMap, BTreeSet};

use quorumfence_machine::{Event, HostId, InstanceId, Millis};

use super::QUIET;
use crate::observation::{Observation, Seen};

/// A call to Nova whose answer is lost may arrive for five minutes, and until then nobody calls again.
pub(super) const LATE: Millis = Millis(420_000);

/// Where the instances are, by the hardware's word, and which hosts are fenced. Judges nothing where they are libvirt's.
#[derive(Debug, Default)]
pub(super) struct Elsewhere {
    is_novas: bool,
    /// Those that run.
    run: BTreeSet<InstanceId>,
    /// The host that each ran on last.
    homes: BTreeMap<InstanceId, HostId>,
    fenced: BTreeMap<HostId, Millis>,
    /// Those of which the history says why they stay.
    told: BTreeSet<InstanceId>,
    judged: u64,
}

impl Elsewhere {
    /// Takes in what the world does.
    pub(super) fn see(&mut self, observation: &Observation) {
        if let Seen::Opened { segment, .. } = &observation.seen {
            self.is_novas = segment.platform.is_nova();
        } else if let Seen::Started { instance, host, .. } = &observation.seen {
            self.run.insert(*instance);
            self.homes.insert(*instance, host.clone());
        } else if let Seen::Ended { instance, host } = &observation.seen
            && self.homes.get(instance) == Some(host)
        {
            self.run.remove(instance);
        }
    }

    /// Takes in one event of a committed entry.
    pub(super) fn take(&mut self, event: &Event, at: Millis) {
        if let Event::HostFenced { host, .. } = event {
            self.fenced.insert(host.clone(), at);
            self.told.retain(|instance| self.homes.get(instance) != Some(host));
        } else if let Event::HostAdmitted { host, .. } = event {
            self.fenced.remove(host);
        } else if let Event::InstanceStays { instance, .. } = event {
            self.told.insert(*instance);
        } else if let Event::InstanceEvacuated { instance, .. } = event {
            self.told.remove(instance);
        }
    }

    /// Looks at the end of a run that was healed then.
    ///
    /// # Errors
    /// Names an instance that is still on a fenced host.
    pub(super) fn closed(&mut self, at: Millis, healed: Millis) -> Result<(), String> {
        if !self.is_novas {
            return Ok(());
        }
        self.judged += self.homes.len() as u64;
        for (instance, home) in self.homes.iter().filter(|(instance, _)| !self.run.contains(instance)) {
            let is_due = self.fenced.get(home).is_some_and(|since| healed.max(*since) + QUIET <= at);
            if is_due && !self.told.contains(instance) {
                return Err(format!("{instance} of Nova is on {home}, which is fenced, and nobody says why"));
            }
        }
        Ok(())
    }

    /// Returns how many instances were looked at.
    pub(super) fn judged(&self) -> u64 {
        self.judged
    }
}

#[cfg(test)]
mod tests {
    use quorumfence_machine::{Platform, Segment, Settings, Stay};

    use super::super::Recovered;
    use crate::invariants::sample::{
        Scenario, admitted, assert_holds, assert_violation, decided, fenced, host, instance, off_proof, token,
    };
    use crate::observation::{Cause, Seen};

    /// Host a is fenced with instance 1 of Nova's on it.
    fn fenced_a(platform: Platform) -> Scenario {
        let scenario = Scenario::opened(Settings::default(), Segment { platform, ..Segment::default() });
        let scenario =
            scenario.entry(1, vec![admitted("a", 1), admitted("b", 1)]).started(1, "a", None).started(2, "b", None);
        let scenario = scenario.entry(10, vec![decided("a", 10)]).power_off("a", Cause::Bmc).ended(1, "a");
        scenario.entry(11, vec![fenced("a", 10, off_proof())])
    }

    fn the_end(scenario: Scenario) -> Scenario {
        scenario.at(20_000).seen(Seen::Healed).at(30_000).seen(Seen::Closed)
    }

    #[test]
    fn what_stays_on_a_fenced_host_without_a_word_is_a_breach() {
        let why = "is on a, which is fenced, and nobody says why";
        let scenario = fenced_a(Platform::Nova);
        assert_violation::<Recovered>(&the_end(scenario.clone()), why);
        let stays = quorumfence_machine::Event::InstanceStays {
            instance: instance(1),
            host: host("a"),
            token: token(10),
            why: Stay::LocalDisk,
        };
        assert_holds::<Recovered>(&the_end(scenario.clone().entry(12, vec![stays])));
        assert_holds::<Recovered>(&the_end(scenario.clone().started(1, "b", None).ended(2, "b")));
        assert_holds::<Recovered>(&the_end(scenario.clone().power_on("a", 2).entry(12, vec![admitted("a", 2)])));
        assert_holds::<Recovered>(&scenario.at(20_001).seen(Seen::Healed).at(30_000).seen(Seen::Closed));
    }
}
