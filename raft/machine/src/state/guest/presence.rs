//! Presence: whether a guest really runs, which the last report of its owner cannot say once that host is silent.

use super::is_in_service;
use crate::command::Verdict;
use crate::lifecycle::StopKind;
use crate::outcome::InstanceState;
use crate::state::{Host, Instance, State, recovery};

/// How far the stored state of a guest, which is its owner's last report, still holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Presence {
    /// The guest is as its owner reported it.
    AsReported,
    /// The guest ran, and ended with its host or is ending with its shutdown.
    Down,
    /// The guest ran, and its host is lost.
    Unknown,
}

impl State {
    /// Returns how far the stored state of a guest still holds.
    pub fn presence(&self, guest: &Instance) -> Presence {
        let Some(owner) = self.host(&guest.owner) else { return Presence::Unknown };
        if guest.recovery.is_none() {
            if guest.state != InstanceState::Running {
                return Presence::AsReported;
            }
            if self.is_shutting_down(owner) {
                return Presence::Down;
            }
            if self.is_silent(owner) {
                return if majority_reads_off(self, owner) { Presence::Down } else { Presence::Unknown };
            }
            if is_in_service(owner) {
                return Presence::AsReported;
            }
        }
        // The guest is in recovery, or its owner is fenced or has rebooted. It is down unless the owner lists it in a
        // boot that is not proven over.
        if recovery::may_run(self, owner, guest.id) { Presence::AsReported } else { Presence::Down }
    }

    /// Returns whether a host has announced a shutdown or a reboot, and is within its grace.
    pub(crate) fn is_shutting_down(&self, host: &Host) -> bool {
        host.fence().is_none() && self.planned_stop(host, self.clock()) == Some(StopKind::Host)
    }

    /// Returns whether a host is lost, and has not reported another boot.
    pub(crate) fn is_silent(&self, host: &Host) -> bool {
        host.agent.as_ref().is_some_and(|agent| self.is_lost_in(host, agent.boot))
    }
}

fn majority_reads_off(state: &State, host: &Host) -> bool {
    let off_votes = host.votes.values().filter(|vote| vote.verdict == Verdict::PoweredOff).count();
    state.cluster().is_some_and(|cluster| off_votes >= cluster.majority())
}
