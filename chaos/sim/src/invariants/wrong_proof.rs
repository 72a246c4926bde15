//! Hosts that an operator confirmed dead while they were running and cut off. No controller can contradict that, so S1 and
//! S2 do not hold it against the cluster, as long as the cluster ends the double run once it hears the host again.

use std::collections::{BTreeMap, BTreeSet};

use quorumfence_machine::{Event, HostId, Millis, Proof};

use crate::fault::{Deed, Fault, Place};
use crate::observation::{Observation, Seen};

/// The cluster's time to end a double run after the host is back on the network.
const REPAIR: Millis = Millis(30_000);

#[derive(Debug, Default)]
pub(super) struct WrongProofs {
    isolated: BTreeSet<HostId>,
    insisted: BTreeSet<HostId>,
    /// The hosts that were wrongly declared dead and still run, and since when each is back on the network.
    running: BTreeMap<HostId, Option<Millis>>,
}

impl WrongProofs {
    pub(super) fn see(&mut self, observation: &Observation) {
        if let Seen::Fault { what } = &observation.seen {
            match what.parse() {
                Ok(Fault::Isolate(Place::Host(host))) => drop(self.isolated.insert(host)),
                Ok(Fault::Rejoin(Place::Host(host))) => self.rejoin(&host, observation.at),
                Ok(Fault::Heal) => self.isolated.clone().iter().for_each(|host| self.rejoin(host, observation.at)),
                Ok(Fault::Operator(Deed::InsistDead(host))) => self.insisted.extend(self.isolated.get(&host).cloned()),
                Ok(_) | Err(_) => {}
            }
        } else if let Seen::PowerOff { host, .. } | Seen::PowerOn { host, .. } = &observation.seen {
            self.insisted.remove(host);
            self.running.remove(host);
        } else if let Seen::Applied { events, .. } = &observation.seen {
            for event in events {
                if let Event::HostFenced { host, proof: Proof::Human { .. }, .. } = event
                    && self.insisted.remove(host)
                {
                    self.running.insert(host.clone(), None);
                }
            }
        }
    }

    /// Returns whether what this host runs is the operator's fault at this time.
    pub(super) fn excuses(&self, host: &HostId, at: Millis) -> bool {
        self.running.get(host).is_some_and(|back| back.is_none_or(|back| at <= back + REPAIR))
    }

    fn rejoin(&mut self, host: &HostId, at: Millis) {
        self.isolated.remove(host);
        self.insisted.remove(host);
        if let Some(back) = self.running.get_mut(host) {
            back.get_or_insert(at);
        }
    }
}
