//! After a loss of several hosts, a host that is back takes its own guests (rule 41 in deploy/docs/safety.md).
//!
//! Otherwise the first host to be admitted after a power cut would get the guests of all.

use crate::state::{Host, Instance, RecoveryStage, State};
use crate::time::{ClusterTime, Millis};

/// Losses within this time count as one. Servers that get power together finish booting minutes apart.
const SAME_OUTAGE: Millis = Millis(300_000);

/// Longest wait for the admission of a host that is back. It usually takes a second or two.
const ADMISSION_WAIT: Millis = Millis(30_000);

/// Returns whether a guest in recovery is kept for its owner, which has booted and is about to be admitted.
pub(crate) fn waits_for_owner(state: &State, guest: &Instance, clock: ClusterTime) -> bool {
    if !state.records_guests() {
        return false;
    }
    let Some(recovery) = &guest.recovery else { return false };
    let is_untried =
        matches!(recovery.stage, RecoveryStage::Waiting | RecoveryStage::Parked(_)) && recovery.refusals == 0;
    if !is_untried {
        return false;
    }
    let Some(owner) = state.host(&guest.owner) else { return false };
    is_about_to_take_guests(state, owner, clock) && has_recently_lost_peer(state, owner, clock)
}

/// Returns whether a host has booted again, may take guests, and has not used up the wait for its admission.
fn is_about_to_take_guests(state: &State, host: &Host, clock: ClusterTime) -> bool {
    let Some(fence) = host.fence().and_then(|token| state.fence(&token)) else { return false };
    let Some(agent) = &host.agent else { return false };
    let has_booted_again = fence.boot != Some(agent.boot);
    let may_take_guests = host.maintenance.is_none() && host.life.quarantined_until.is_none();
    has_booted_again && may_take_guests && clock.since(fence.decided) < ADMISSION_WAIT
}

/// Returns whether another host of the same segment was lost within the last [`SAME_OUTAGE`].
fn has_recently_lost_peer(state: &State, host: &Host, clock: ClusterTime) -> bool {
    let peers = state.hosts().filter(|peer| peer.id != host.id && peer.segment() == host.segment());
    let mut last_losses = peers.filter_map(|peer| peer.life.losses.last());
    last_losses.any(|lost_at| clock.since(*lost_at) < SAME_OUTAGE)
}
