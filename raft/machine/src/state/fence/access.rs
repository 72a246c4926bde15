//! Device access of a fence: the present evidence allows a power-off, only a reading, or nothing (S10).
//!
//! | the votes on the host | access |
//! | --- | --- |
//! | A majority finds it silent. | [`Access::Order`] |
//! | It takes the voters that read it Off to make a majority. | [`Access::Read`] |
//! | No majority finds it dead. | None: the fence is held. |
//!
//! Disarming, maintenance, operators' orders, lost storage and planned stops come before the votes. A decision can be carried out long
//! after it was made, so access is checked at the decision, for each permit, and right before each power-off.

use std::collections::BTreeMap;

use crate::command::{Uncertainty, Verdict};
use crate::id::BootId;
use crate::lifecycle::{Hold, ORDER_LIFE};
use crate::reaction::PartialFailure;
use crate::reason::Reason;
use crate::state::{CastVote, Fence, Host, HostState, ProofClass, Stage, State};
use crate::time::ClusterTime;
use crate::token::Token;
use crate::version::Version;

/// The attempts that a read-only fence gets against a majority of silence. The first is the leader's, which may not reach
/// the device, and the second goes to a voter that has read Off.
const CONFIRMING_ATTEMPTS: u32 = 2;

/// What an executor may do at a host's fencing devices.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Access {
    /// Confirm that the host is off.
    Read,
    /// Power it off.
    Order,
}

/// The current votes on one host, counted.
#[derive(Debug, Default)]
pub(crate) struct VoteCount {
    majority: usize,
    /// The boot that the votes are about.
    boot: Option<BootId>,
    /// Voters that have no sign of life, and have not read the host Off.
    silent: usize,
    /// Voters that read it Off.
    off: usize,
    /// Voters that may be cut off themselves, or have not seen it since they started.
    unclear: usize,
    /// The voters that do not see it dead, by what speaks against a power-off.
    objections: BTreeMap<Hold, usize>,
}

impl VoteCount {
    pub(crate) fn of(state: &State, host: &Host, clock: ClusterTime) -> Self {
        let majority = match state.cluster() {
            Some(cluster) => cluster.majority(),
            None => usize::MAX,
        };
        let mut votes = Self { majority, boot: boot_of(state, host), ..Self::default() };
        for vote in host.votes.values() {
            if matches!(vote.verdict, Verdict::CannotTell(Uncertainty::CutOff | Uncertainty::NeverSeen)) {
                votes.unclear += 1;
            }
            match votes.objection_of(state, host, vote, clock) {
                Some(hold) => *votes.objections.entry(hold).or_default() += 1,
                None if vote.verdict == Verdict::PoweredOff => votes.off += 1,
                None => votes.silent += 1,
            }
        }
        votes
    }

    /// Returns what one vote holds against a power-off.
    fn objection_of(&self, state: &State, host: &Host, vote: &CastVote, clock: ClusterTime) -> Option<Hold> {
        let uncertainty = match vote.verdict {
            Verdict::Unreachable | Verdict::PoweredOff => return None,
            Verdict::Alive { boot } if Some(boot) != self.boot && new_boot_is_powered_off(state, host) => return None,
            Verdict::Alive { .. } => return Some(Hold::Heard),
            Verdict::CannotTell(uncertainty) => uncertainty,
        };
        match uncertainty {
            Uncertainty::AgentSilent | Uncertainty::Frozen | Uncertainty::RunsThere | Uncertainty::Writing => {
                Some(Hold::Answers)
            }
            Uncertainty::Dumping => Some(Hold::Dumping),
            Uncertainty::Waiting => Some(Hold::Waiting),
            Uncertainty::Stopping => Some(Hold::PlannedStop),
            Uncertainty::ProbeFailed => Some(Hold::ProbeFailed),
            Uncertainty::Booting if clock.since(vote.clock) < state.stop_grace(host) => Some(Hold::Booting),
            // The host has had its time to boot.
            Uncertainty::Booting => None,
            // An unclear vote may have replaced an objection, so it must not complete a majority for a power-off (rules
            // 21 and 24 in deploy/docs/safety.md).
            Uncertainty::CutOff | Uncertainty::NeverSeen if state.protects_hosts() && state.lost_at(host).is_some() => {
                Some(Hold::Waiting)
            }
            Uncertainty::CutOff | Uncertainty::NeverSeen => None,
        }
    }

    /// Returns whether a majority receives the host's heartbeats, of whichever boot.
    pub(crate) fn is_heard(&self) -> bool {
        self.objections.get(&Hold::Heard).is_some_and(|voters| *voters >= self.majority)
    }

    /// Returns whether the majority that sees the host dead rests on a reading of Off.
    pub(crate) fn reads_off(&self) -> bool {
        self.silent < self.majority && self.silent + self.off >= self.majority
    }

    /// Returns what the votes together hold against a fence.
    pub(crate) fn objection(&self) -> Option<Hold> {
        if self.reads_off() {
            return None;
        }
        // One voter that saw the power return is enough: the others may have missed it.
        if self.objections.contains_key(&Hold::Booting) && !self.is_heard() {
            return Some(Hold::Booting);
        }
        if self.silent >= self.majority {
            return None;
        }
        match self.objections.iter().max_by_key(|(_, voters)| **voters) {
            Some((commonest, _)) => Some(*commonest),
            // Too few controllers have voted.
            None => Some(Hold::Waiting),
        }
    }

    /// Returns since when a majority has had no heartbeat of the admitted boot.
    pub(crate) fn missed_since(&self, host: &Host) -> Option<ClusterTime> {
        let mut last_heartbeats = Vec::new();
        for vote in host.votes.values() {
            if let Verdict::Alive { boot } = vote.verdict
                && (self.boot.is_none() || self.boot == Some(boot))
            {
                continue;
            }
            let age = vote.evidence.heartbeat_age.unwrap_or_default();
            last_heartbeats.push(ClusterTime(vote.clock.0.saturating_sub(age.0)));
        }
        last_heartbeats.sort_unstable();
        last_heartbeats.get(self.majority - 1).copied()
    }
}

/// Returns whether a host that has rebooted unannounced must be powered off although its new boot is heard. Where the
/// settings do not take a new boot for a proof, nothing else lets its guests move.
fn new_boot_is_powered_off(state: &State, host: &Host) -> bool {
    let Some(cluster) = state.cluster() else { return false };
    host.announced_stop().is_none()
        && state.lost_at(host).is_some()
        && !cluster.settings.proofs.contains(&ProofClass::NewBootId)
}

/// Refuses if the cluster is disarmed, or HA is switched off for the host's segment.
pub(crate) fn check_armed(state: &State, host: &Host) -> Result<(), Reason> {
    if state.cluster().is_none_or(|cluster| !cluster.armed) {
        return Err(Reason::Disarmed);
    }
    if state.is_armed_for(&host.id) { Ok(()) } else { Err(Reason::Host(Hold::SegmentOff)) }
}

/// Returns what may be done to a host that is lost or being fenced, leaving the limits aside.
pub(crate) fn to_host(state: &State, host: &Host, clock: ClusterTime) -> Result<Access, Reason> {
    // Before cluster version 4, a fence that is decided is carried out whatever happens later.
    if !state.protects_hosts() {
        return Ok(Access::Order);
    }
    check_armed(state, host)?;
    if host.life.cancelled {
        return Err(Reason::Host(Hold::Cancelled));
    }
    if is_held_by_maintenance(host) {
        return Err(Reason::Maintenance);
    }
    let votes = VoteCount::of(state, host, clock);
    // An operator's order needs no dead votes. Only heartbeats hold it back, and only without `--force`.
    if let Some(order) = host.life.order {
        let is_forced = order.force && clock.since(order.given) < ORDER_LIFE;
        if votes.is_heard() && !is_forced {
            return Err(Reason::Host(Hold::Heard));
        }
        return Ok(Access::Order);
    }
    // Only guests that are stalled on its lost storage are left there (rule 71 in deploy/docs/safety.md).
    if host.to_be_fenced_for(PartialFailure::Storage).is_some() && !votes.reads_off() {
        return Ok(Access::Order);
    }
    let stop = state.planned_stop(host, clock);
    // A host that reads Off may be booting by now, so it gets no order (rule 28 in deploy/docs/safety.md).
    if votes.reads_off() && !state.waits_although_off(host, stop) {
        return Ok(Access::Read);
    }
    if stop.is_some() {
        return Err(Reason::Host(Hold::PlannedStop));
    }
    match votes.objection() {
        None => Ok(Access::Order),
        Some(Hold::Waiting) if votes.unclear > 0 => Err(Reason::NobodyCanTell { host: host.id.clone() }),
        Some(hold) => Err(Reason::Host(hold)),
    }
}

fn is_held_by_maintenance(host: &Host) -> bool {
    match (&host.maintenance, host.life.order) {
        (None, _) => false,
        (Some(_), None) => true,
        // Of an operator's two commands, the later one counts.
        (Some(maintenance), Some(order)) => maintenance.since > order.at,
    }
}

/// Returns what the next permit of an open fence allows.
pub(crate) fn of_fence(state: &State, fence: &Fence) -> Result<Access, Reason> {
    let host = state.host(&fence.host).ok_or(Reason::NotEnrolled)?;
    let may_have_ordered = fence.permits.iter().any(|permit| !*permit.read_only);
    match to_host(state, host, state.clock()) {
        Ok(Access::Order) if is_confirming_off(state, host, fence) => Ok(Access::Read),
        // A read-only fence was decided past the limits on power-offs, so it must never send one. It is withdrawn, and
        // the next fence is decided under them.
        Ok(Access::Order) if fence.control.read_only => Err(Reason::Host(Hold::NotOff)),
        // An order that was sent before the pause has taken effect, and the guests must not stay down for it.
        Err(_) if may_have_ordered && VoteCount::of(state, host, state.clock()).reads_off() => Ok(Access::Read),
        access => access,
    }
}

/// Returns whether a read-only fence goes on although a majority now finds its host merely silent. Those voters have
/// only not read the device, so they do not contradict one that has read Off.
///
/// That ends after a few attempts, or when the levels have all failed. The vote of Off may be a dead controller's, and
/// must not delay a power-off or a fallback for long.
fn is_confirming_off(state: &State, host: &Host, fence: &Fence) -> bool {
    state.version() >= Version::FINISHES_READING
        && fence.control.read_only
        && fence.attempt <= CONFIRMING_ATTEMPTS
        && fence.stage == Stage::Working
        && !*fence.devices.is_exhausted
        && host.votes.values().any(|vote| vote.verdict == Verdict::PoweredOff)
}

impl State {
    /// Returns why an open fence is paused. It is withdrawn once no order can arrive any more.
    pub fn fence_hold(&self, fence: &Fence) -> Option<Reason> {
        match fence.stage {
            Stage::Working | Stage::NeedsHuman => of_fence(self, fence).err(),
            Stage::Proven { .. } => None,
        }
    }

    /// Returns whether an executor that holds a permit may still send a power-off for this fence.
    pub fn may_power_off(&self, token: Token) -> bool {
        if !self.protects_hosts() {
            return true;
        }
        let Some(fence) = self.fence(&token) else { return false };
        of_fence(self, fence) == Ok(Access::Order)
    }
}

/// Returns a host's admitted boot, or the boot that its fence is against. A controller in that boot runs on the host.
pub(crate) fn boot_of(state: &State, host: &Host) -> Option<BootId> {
    match host.state {
        HostState::Up { boot } | HostState::Lost { boot, .. } => Some(boot),
        HostState::Fencing { token } | HostState::Fenced { token } => state.fence(&token).and_then(|fence| fence.boot),
        HostState::New => None,
    }
}
