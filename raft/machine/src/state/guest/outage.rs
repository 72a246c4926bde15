//! After a loss of several hosts, a host that is back takes its own guests (rule 41 in deploy/docs/safety.md).
//!
//! Otherwise the first host to be admitted after a power cut would get the guests of all.

use crate::state::{Host, Instance, RecoveryStage, State};
use crate::{ClusterTime, Millis};

/// Losses within this time count as one. Servers that get power together finish booting minutes apart.
const SAME_OUTAGE: Millis = Millis(300_000);

/// Longest wait for the admission of a host that is back. It usually takes a second or two.
const ADMISSION_WAIT: Millis = Millis(30_000);

/// Returns whether a guest in recovery is kept for its owner, which has booted and is about to be admitted.
pub(crate) fn waits_for_owner(state: &State, guest: &Instance, clock: ClusterTime) -> bool {
    let is_untried = guest.recovery.as_ref().is_some_and(|recovery| {
        matches!(recovery.stage, RecoveryStage::Waiting | RecoveryStage::Parked(_)) && recovery.refusals == 0
    });
    let owner = state.host(&guest.owner).filter(|_| is_untried && state.records_guests());
    owner.is_some_and(|owner| is_back(state, owner, clock) && was_lost_with_others(state, owner, clock))
}

fn is_back(state: &State, host: &Host, clock: ClusterTime) -> bool {
    let Some((fence, agent)) = host.fence().and_then(|token| state.fence(&token)).zip(host.agent.as_ref()) else {
        return false;
    };
    let is_fit = host.maintenance.is_none() && host.life.quarantined_until.is_none();
    is_fit && fence.boot != Some(agent.boot) && clock.since(fence.decided) < ADMISSION_WAIT
}

fn was_lost_with_others(state: &State, host: &Host, clock: ClusterTime) -> bool {
    let mut peers = state.hosts().filter(|peer| peer.id != host.id && peer.segment() == host.segment());
    peers.any(|peer| peer.life.losses.last().is_some_and(|lost| clock.since(*lost) < SAME_OUTAGE))
}
