//! L4: operators are shown a host whose agent is gone, a guest
//! that runs twice, and a protected guest that died with its host.

use std::collections::{BTreeMap, BTreeSet};

use quorumfence_machine::{Event, GuestAction, GuestEvent, HostId, InstanceId, Millis};

use crate::fault::{Fault, HostAction, Place};
use crate::invariants::Promise;
use crate::invariants::committed::Committed;
use crate::invariants::fleet::{Fleet, Standing};
use crate::observation::{GuestChange, HostFact, Observation, Seen};

/// The cluster's time to notice a change.
const NOTICE: Millis = Millis(20_000);

/// Checks L4 whenever a world records what `status` shows.
#[derive(Debug, Default)]
pub struct Visible {
    committed: Committed,
    guests: BTreeMap<InstanceId, Guest>,
    fleet: Fleet,
    /// Since when each host's agent does not run, and since when each host is cut off.
    without_agent: BTreeMap<HostId, Millis>,
    isolated: BTreeMap<HostId, Millis>,
    /// When something last happened to a controller.
    disturbed: Millis,
    judged: u64,
}

#[derive(Debug, Default)]
struct Guest {
    hosts: BTreeSet<HostId>,
    changed_at: Millis,
    is_protected: bool,
    died_on: Option<HostId>,
    /// An operator has stopped or forgotten it.
    is_given_up: bool,
    /// An operator has asked to start it after that. Such a start is tried once, and its failure is the command's error.
    is_asked_back: bool,
    /// Somebody has started it after a stop, and its host has died before the log heard of that.
    is_run_unreported: bool,
}

impl Visible {
    /// Without a majority for its death, nobody knows that a host's guests are down. The host itself must be shown.
    fn is_only_silent(&self, host: &HostId) -> bool {
        self.fleet.protects_hosts()
            && self.fleet.standing(host) == Standing::Up
            && self.without_agent.contains_key(host)
    }

    fn see_hosts(&mut self, Observation { at, seen }: &Observation) -> Result<(), String> {
        if let Seen::PowerOff { host, .. } | Seen::Host { host, fact: HostFact::StopAnnounced { .. } } = seen {
            self.without_agent.entry(host.clone()).or_insert(*at);
        } else if let Seen::Host { host, fact: HostFact::AgentStarted } = seen {
            self.without_agent.remove(host);
        } else if let Seen::Running { .. } | Seen::Stopped { .. } = seen {
            self.disturbed = *at;
        } else if let Seen::Fault { what } = seen {
            match what.parse() {
                Ok(Fault::Lifecycle(host, HostAction::KillAgent)) => drop(self.without_agent.insert(host, *at)),
                Ok(Fault::Isolate(Place::Host(host))) => drop(self.isolated.insert(host, *at)),
                Ok(Fault::Rejoin(Place::Host(host))) => drop(self.isolated.remove(&host)),
                Ok(Fault::Heal) => (self.isolated, self.disturbed) = (BTreeMap::new(), *at),
                Ok(_) | Err(_) => {}
            }
        } else if let Seen::Host { host, fact: HostFact::Shown { condition } } = seen
            && let Some(since) = self.without_agent.get(host).or(self.isolated.get(host))
            && self.disturbed.max(*since) + NOTICE <= *at
            && self.fleet.protects_hosts()
            && !matches!(self.fleet.standing(host), Standing::New | Standing::Fenced)
        {
            self.judged += 1;
            if condition.is_none() {
                return Err(format!("{host} has been silent for {}, and status does not show it", *at - *since));
            }
        }
        Ok(())
    }
}

impl Promise for Visible {
    fn id(&self) -> &'static str {
        "L4"
    }

    fn see(&mut self, observation: &Observation) -> Result<(), String> {
        self.see_hosts(observation)?;
        if let Some(entry) = self.committed.entry(observation) {
            for event in entry.events {
                self.fleet.take(&entry, event);
                if let Event::InstanceChanged { instance, what: GuestEvent::Requested(action), .. } = event
                    && let Some(is_to_run) = action.power()
                {
                    let guest = self.guests.entry(*instance).or_default();
                    guest.is_asked_back = (guest.is_given_up || guest.is_asked_back) && *action == GuestAction::Start;
                    guest.is_given_up = !is_to_run;
                } else if let Event::InstanceChanged { instance, what: GuestEvent::Failed(_), .. } = event {
                    let guest = self.guests.entry(*instance).or_default();
                    guest.is_given_up |= guest.is_asked_back;
                } else if let Event::InstanceChanged { instance, what: GuestEvent::Forgotten(_), .. } = event {
                    self.guests.entry(*instance).or_default().is_given_up = true;
                }
            }
        } else if let Seen::Started { instance, host, .. } = &observation.seen {
            let guest = self.guests.entry(*instance).or_default();
            guest.hosts.insert(host.clone());
            guest.changed_at = observation.at;
            guest.died_on = None;
            guest.is_asked_back = false;
            guest.is_run_unreported = false;
        } else if let Seen::RunNotReported { instance } = &observation.seen {
            self.guests.entry(*instance).or_default().is_run_unreported = true;
        } else if let Seen::Ended { instance, host } = &observation.seen {
            let guest = self.guests.entry(*instance).or_default();
            guest.hosts.remove(host);
            guest.changed_at = observation.at;
        } else if let Seen::PowerOff { host, .. } = &observation.seen {
            for guest in self.guests.values_mut().filter(|guest| guest.hosts.contains(host)) {
                guest.died_on = Some(host.clone());
            }
        } else if let Seen::Changed {
            instance, change: change @ (GuestChange::OptedIn | GuestChange::OptedOut), ..
        } = &observation.seen
        {
            self.guests.entry(*instance).or_default().is_protected = *change == GuestChange::OptedIn;
        } else if let Seen::Shown { down, twice } = &observation.seen {
            for (id, guest) in self.guests.iter().filter(|(_, guest)| guest.changed_at + NOTICE <= observation.at) {
                self.judged += 1;
                if guest.hosts.len() > 1 && !twice.contains(id) {
                    return Err(format!("{id} runs twice, and status does not show it"));
                }
                if guest.hosts.is_empty()
                    && guest.is_protected
                    && guest.died_on.as_ref().is_some_and(|host| !self.is_only_silent(host))
                    && !guest.is_given_up
                    && !guest.is_run_unreported
                    && !down.contains(id)
                {
                    return Err(format!("{id} died with its host, and status does not show it"));
                }
            }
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
    use crate::invariants::sample::{Scenario, assert_holds, assert_violation, instance};
    use crate::observation::Cause;

    #[test]
    fn a_guest_that_died_or_runs_twice_must_be_shown() {
        let runs = Scenario::new().changed(1, "a", GuestChange::OptedIn).started(1, "a", None);
        let shown = |scenario: &Scenario, down, twice| scenario.clone().at(60_000).seen(Seen::Shown { down, twice });
        let (died, twice) =
            (runs.clone().power_off("a", Cause::Outside).ended(1, "a"), runs.clone().started(1, "b", None));
        assert_violation::<Visible>(&shown(&died, vec![], vec![]), "died with its host");
        assert_violation::<Visible>(&shown(&twice, vec![], vec![]), "runs twice");
        assert_holds::<Visible>(&shown(&died, vec![instance(1)], vec![]));
        assert_holds::<Visible>(&shown(&twice, vec![], vec![instance(1)]));
        assert_holds::<Visible>(&shown(&runs.ended(1, "a"), vec![], vec![]));
    }
}
