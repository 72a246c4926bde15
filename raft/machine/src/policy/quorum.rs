//! Quorum protection: fencing a host also kills the controllers on it, and a quorum must remain (rule 27 in
//! deploy/docs/safety.md).
//!
//! A controller never votes its own host dead; it votes `RunsThere` once the agent is silent (see [`super::judge`]).
//! Until then any voter that sees the host alive may be on it. A controller recognizes its host by the boot id, so one
//! that started in a later boot, from which no agent has reported, is assumed to run elsewhere.

use std::collections::BTreeSet;

use super::guard;
use super::report::Reason;
use crate::{BootId, ControllerId, DrillPhase, Host, HostId, HostState, LeaseStage, State, Uncertainty, Verdict, View};

/// The voters that answer the leader and survive the fences decided so far.
#[derive(Debug)]
pub(super) struct SurvivingVoters(BTreeSet<ControllerId>);

impl SurvivingVoters {
    pub(super) fn of(state: &State, view: &View) -> Self {
        let is_voter = |id: &&ControllerId| state.cluster().is_some_and(|cluster| cluster.voters.contains(id));
        let mut survivors: BTreeSet<ControllerId> = view.answering.iter().filter(is_voter).copied().collect();
        let is_decided = |host: &&Host| {
            matches!(host.state, HostState::Fencing { .. })
                || host.life.drill.is_some_and(|drill| drill.phase == DrillPhase::Off)
                || host.lease().is_some_and(|lease| matches!(lease.stage, LeaseStage::Revoked | LeaseStage::Closed))
        };
        for host in state.hosts_going_off().filter(is_decided) {
            survivors.retain(|voter| !may_be_on(state, host, *voter));
        }
        Self(survivors)
    }

    /// Returns why a lost host's power may not be cut: a controller that may be there is needed. Otherwise it counts as
    /// cut.
    pub(super) fn holds(&mut self, state: &State, host: &Host) -> Option<Reason> {
        if !guard::needs_power(state, host) {
            return None;
        }
        let needed = state.cluster()?.majority();
        let elsewhere: BTreeSet<ControllerId> =
            self.0.iter().copied().filter(|voter| !may_be_on(state, host, *voter)).collect();
        if elsewhere.len() < self.0.len() && elsewhere.len() < needed {
            let count = |controllers| u32::try_from(controllers).unwrap_or(u32::MAX);
            return Some(Reason::BreaksQuorum { remain: count(elsewhere.len()), needed: count(needed) });
        }
        self.0 = elsewhere;
        None
    }
}

/// Returns the host of a controller that runs in this boot, if that host is lost, being fenced or drilled.
///
/// A leader there first transfers leadership: the fence would kill its own executor, and the cluster would wait for an
/// election and for the old permit to expire.
pub fn lost_host_of(state: &State, boot: BootId) -> Option<&HostId> {
    state.hosts_going_off().find(|host| boot_of(state, host) == Some(boot)).map(|host| &host.id)
}

/// Returns the voters that may lead while hosts are lost: those that are on none of them.
pub fn successors(state: &State) -> BTreeSet<ControllerId> {
    let mut voters = state.cluster().map(|cluster| cluster.voters.clone()).unwrap_or_default();
    for host in state.hosts_going_off() {
        voters.retain(|voter| !may_be_on(state, host, *voter));
    }
    voters
}

/// Returns the boot of a host that controllers on it run in: the admitted one, or the one that is fenced.
pub(super) fn boot_of(state: &State, host: &Host) -> Option<BootId> {
    match host.state {
        HostState::Up { boot } | HostState::Lost { boot, .. } => Some(boot),
        HostState::Fencing { token } | HostState::Fenced { token } => state.fence(&token).and_then(|fence| fence.boot),
        HostState::New => None,
    }
}

fn may_be_on(state: &State, host: &Host, voter: ControllerId) -> bool {
    host.votes.get(&voter).is_some_and(|vote| match vote.verdict {
        // After an order, a controller on the host votes `RunsThere` even while it receives heartbeats.
        Verdict::Alive { boot } => {
            boot_of(state, host) == Some(boot) && host.ordered_off_at().is_none_or(|at| vote.at < at)
        }
        Verdict::CannotTell(Uncertainty::RunsThere) => true,
        Verdict::CannotTell(_) | Verdict::Unreachable | Verdict::PoweredOff => false,
    })
}
