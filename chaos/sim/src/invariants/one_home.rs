//! S1: an instance never runs on two hosts at once, and no guest of another UUID writes its disk while it runs.

use std::collections::{BTreeMap, BTreeSet};

use quorumfence_machine::{HostId, InstanceId};

use super::Promise;
use super::wrong_proof::WrongProofs;
use crate::observation::{GuestChange, Observation, Seen};

/// Judges S1 by the word of hypervisors and of the storage. A second start on the same host is the hypervisor's matter.
#[derive(Debug, Default)]
pub struct OneHome {
    homes: BTreeMap<InstanceId, HostId>,
    wrong_proofs: WrongProofs,
    /// The copies on hosts that an operator wrongly confirmed dead.
    excused: BTreeSet<(InstanceId, HostId)>,
    judged: u64,
}

impl Promise for OneHome {
    fn id(&self) -> &'static str {
        "S1"
    }

    fn see(&mut self, observation: &Observation) -> Result<(), String> {
        self.wrong_proofs.see(observation);
        let is_excused = |host: &HostId| self.wrong_proofs.excuses(host, observation.at);
        if let Seen::Started { instance, host, .. } = &observation.seen {
            self.judged += 1;
            if let Some(home) = self.homes.get(instance).filter(|home| *home != host) {
                if !is_excused(home) {
                    return Err(format!("{instance} begins to run on {host} while it runs on {home}"));
                }
                self.excused.insert((*instance, home.clone()));
            }
            self.homes.insert(*instance, host.clone());
        } else if let Seen::Changed { instance, host, change: GuestChange::TwinStarted } = &observation.seen {
            self.judged += 1;
            if let Some(home) = self.homes.get(instance).filter(|_| !is_excused(host)) {
                return Err(format!("another guest writes the disk of {instance} on {host}, while it runs on {home}"));
            }
        } else if let Seen::Ended { instance, host } = &observation.seen {
            self.excused.remove(&(*instance, host.clone()));
            if self.homes.get(instance) == Some(host) {
                self.homes.remove(instance);
            }
        } else if let Seen::PowerOff { host, .. } = &observation.seen {
            self.homes.retain(|_, home| home != host);
            self.excused.retain(|(_, on)| on != host);
        } else if let Seen::Corrupted { writers, .. } = &observation.seen
            && !writers.iter().any(is_excused)
        {
            return Err(observation.seen.to_string());
        }
        if let Some((instance, host)) =
            self.excused.iter().find(|(instance, host)| self.homes.contains_key(instance) && !is_excused(host))
        {
            return Err(format!(
                "{instance} still runs twice, long after {host}, which was confirmed dead, is heard again"
            ));
        }

        Ok(())
    }

    fn judged(&self) -> u64 {
        self.judged
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::sample::{Scenario, assert_holds, assert_violation, host, instance};
    use crate::observation::Cause;

    #[test]
    fn two_homes_at_once_are_a_breach() {
        let scenario = Scenario::new().started(1, "a", None);
        assert_violation::<OneHome>(&scenario.clone().started(1, "b", Some(9)), "on b while it runs on a");
        assert_violation::<OneHome>(&scenario.clone().ended(1, "b").started(1, "b", None), "on b while it runs on a");
        assert_violation::<OneHome>(
            &scenario.power_off("c", Cause::Bmc).started(1, "b", Some(9)),
            "on b while it runs on a",
        );
    }

    #[test]
    fn two_writers_are_a_breach_whatever_the_hypervisors_say() {
        let corrupted = Seen::Corrupted { instance: instance(1), writers: [host("a"), host("b")] };
        assert_violation::<OneHome>(
            &Scenario::new().started(1, "a", None).seen(corrupted),
            "a and b write the volume of",
        );
    }

    #[test]
    fn a_guest_of_another_uuid_may_not_write_the_disk_of_one_that_runs() {
        let twin_on = |name| Scenario::new().started(1, "a", None).changed(1, name, GuestChange::TwinStarted);
        assert_holds::<OneHome>(&Scenario::new().changed(1, "a", GuestChange::TwinStarted));
        assert_violation::<OneHome>(&twin_on("a"), "another guest writes the disk");
        assert_violation::<OneHome>(&twin_on("b"), "another guest writes the disk");
    }

    #[test]
    fn a_home_that_ended_or_lost_its_power_is_none() {
        let scenario = Scenario::new().started(1, "a", None);
        assert_holds::<OneHome>(&scenario.clone().ended(1, "a").started(1, "b", None));
        assert_holds::<OneHome>(&scenario.clone().power_off("a", Cause::Outside).started(1, "b", Some(9)));
        assert_holds::<OneHome>(&scenario.clone().started(1, "a", Some(9)));
        assert_holds::<OneHome>(&scenario.started(2, "b", None));
    }
}
