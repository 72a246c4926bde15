//! What the world has done to each host, as far as the checker of L6 needs it.

use std::collections::{BTreeMap, BTreeSet};

use quorumfence_machine::{Event, HostId};

use crate::fault::{Fault, HostAction};
use crate::observation::{HostFact, Observation, Seen};

#[derive(Debug, Default)]
pub(super) struct Hosts {
    all: BTreeSet<HostId>,
    /// The hosts that are off, are booting, or hang.
    away: BTreeSet<HostId>,
    without_agent: BTreeSet<HostId>,
    /// The fault that keeps each of these hosts from starting guests.
    defects: BTreeMap<HostId, HostAction>,
    ever_defective: BTreeSet<HostId>,
}

impl Hosts {
    #[expect(clippy::wildcard_enum_match_arm, reason = "most observations are not about hosts")]
    pub(super) fn see(&mut self, observation: &Observation) {
        match &observation.seen {
            Seen::PowerOff { host, .. } | Seen::Host { host, fact: HostFact::Booting } => {
                self.away.insert(host.clone());
            }
            Seen::PowerOn { host, .. } => drop(self.away.remove(host)),
            Seen::Host { host, fact: HostFact::AgentStarted } => {
                self.away.remove(host);
                self.without_agent.remove(host);
            }
            Seen::Host { host, fact: HostFact::StopAnnounced { .. } } => drop(self.without_agent.insert(host.clone())),
            Seen::Applied { events, .. } => {
                for event in events {
                    if let Event::HostAdmitted { host, .. } = event {
                        self.all.insert(host.clone());
                    }
                }
            }
            Seen::Fault { what } => what.parse().into_iter().for_each(|fault| self.take_fault(fault)),
            _ => {}
        }
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "most faults pass")]
    fn take_fault(&mut self, fault: Fault) {
        match fault {
            Fault::Lifecycle(
                host,
                defect @ (HostAction::LosesMount | HostAction::LosesBridge | HostAction::DiskFills),
            ) => {
                self.ever_defective.insert(host.clone());
                self.defects.insert(host, defect);
            }
            Fault::Lifecycle(host, HostAction::Repaired) => drop(self.defects.remove(&host)),
            Fault::Lifecycle(host, HostAction::KernelHangs) => drop(self.away.insert(host)),
            Fault::Heal => self.defects.clear(),
            _ => {}
        }
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &HostId> {
        self.all.iter()
    }

    pub(super) fn is_up(&self, host: &HostId) -> bool {
        !self.away.contains(host)
    }

    pub(super) fn has_agent(&self, host: &HostId) -> bool {
        !self.without_agent.contains(host)
    }

    pub(super) fn has_lost_its_mount(&self, host: &HostId) -> bool {
        self.defects.get(host) == Some(&HostAction::LosesMount)
    }

    pub(super) fn has_had_a_defect(&self, host: &HostId) -> bool {
        self.ever_defective.contains(host)
    }

    pub(super) fn can_start_guests(&self, host: &HostId) -> bool {
        self.is_up(host) && self.has_agent(host) && !self.defects.contains_key(host)
    }
}
