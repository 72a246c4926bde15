//! Quorum protection: fencing a host also kills the controllers on it, and a quorum must remain (rule 27 in
//! deploy/docs/safety.md).
//!
//! A controller never votes its own host dead; it votes `RunsThere` once the agent is silent (see [`super::judge`]).
//! Until then any voter that sees the host alive may be on it. A controller recognizes its host by the boot id, so one
//! that started in a later boot, from which no agent has reported, is assumed to run elsewhere.

use std::collections::BTreeSet;

use crate::command::{Uncertainty, Verdict};
use crate::drill::DrillPhase;
use crate::fallback::LeaseStage;
use crate::id::{BootId, ControllerId, HostId};
use crate::policy::View;
use crate::reason::Reason;
use crate::state::fence::access::boot_of;
use crate::state::fence::limits::{self, saturating_u32};
use crate::state::{Host, HostState, State};

/// The voters that answer the leader and survive the fences decided so far.
#[derive(Debug)]
pub(super) struct SurvivingVoters(BTreeSet<ControllerId>);

impl SurvivingVoters {
    pub(super) fn of(state: &State, view: &View) -> Self {
        let Some(cluster) = state.cluster() else { return Self(BTreeSet::new()) };
        let mut survivors: BTreeSet<ControllerId> = view.answering.intersection(&cluster.voters).copied().collect();
        for host in state.hosts_going_off().filter(|host| is_power_off_decided(host)) {
            survivors.retain(|voter| !may_run_on(state, host, *voter));
        }
        Self(survivors)
    }

    /// Takes the voters that may run on a host out of the survivors, or refuses if the quorum needs one of them.
    ///
    /// Later calls count the host as powered off, so that two power-offs of one decision cannot break the quorum
    /// together. Call it after every other check.
    pub(super) fn reserve_power_off(&mut self, state: &State, host: &Host) -> Result<(), Reason> {
        if !limits::needs_power(state, host) {
            return Ok(());
        }
        let Some(cluster) = state.cluster() else { return Ok(()) };
        let needed = cluster.majority();
        let remaining: BTreeSet<ControllerId> =
            self.0.iter().copied().filter(|voter| !may_run_on(state, host, *voter)).collect();
        let loses_a_voter = remaining.len() < self.0.len();
        if loses_a_voter && remaining.len() < needed {
            return Err(Reason::BreaksQuorum {
                remain: saturating_u32(remaining.len()),
                needed: saturating_u32(needed),
            });
        }
        self.0 = remaining;
        Ok(())
    }
}

/// Returns whether the log has decided to stop a host: by a fence, by a drill, or by letting its watchdog expire.
fn is_power_off_decided(host: &Host) -> bool {
    if matches!(host.state, HostState::Fencing { .. }) {
        return true;
    }
    if let Some(drill) = host.life.drill
        && drill.phase == DrillPhase::Off
    {
        return true;
    }
    let Some(lease) = host.lease() else { return false };
    matches!(lease.stage, LeaseStage::Revoked | LeaseStage::Closed)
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
    let Some(cluster) = state.cluster() else { return BTreeSet::new() };
    let mut voters = cluster.voters.clone();
    for host in state.hosts_going_off() {
        voters.retain(|voter| !may_run_on(state, host, *voter));
    }
    voters
}

/// Returns whether a voter may run on a host, as far as its vote on that host tells.
fn may_run_on(state: &State, host: &Host, voter: ControllerId) -> bool {
    let Some(vote) = host.votes.get(&voter) else { return false };
    match vote.verdict {
        Verdict::Alive { boot } if boot_of(state, host) == Some(boot) => match host.ordered_off_at() {
            // After an order to power it off, a controller on the host votes `RunsThere` even while it receives
            // heartbeats. A later `Alive` therefore comes from elsewhere.
            Some(ordered_at) => vote.at < ordered_at,
            None => true,
        },
        Verdict::CannotTell(Uncertainty::RunsThere) => true,
        Verdict::Alive { .. } | Verdict::CannotTell(_) | Verdict::Unreachable | Verdict::PoweredOff => false,
    }
}
