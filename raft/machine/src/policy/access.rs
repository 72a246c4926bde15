//! Device access of a fence: whether the present evidence allows a power-off, only a reading, or nothing (S10).
//!
//! A decision can be carried out long after it was made, so this is asked at the decision, for each permit, and by the
//! executor right before each order.

use std::collections::BTreeMap;

use super::quorum::boot_of;
use crate::{
    BootId, CastVote, Cluster, ClusterTime, Fence, Hold, Host, ORDER_LIFE, ProofClass, Reason, Stage, State, Token,
    Uncertainty, Verdict,
};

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
    boot: Option<BootId>,
    /// Voters that have no sign of life.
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
        let mut votes = Self {
            majority: state.cluster().map_or(usize::MAX, Cluster::majority),
            boot: boot_of(state, host),
            ..Self::default()
        };
        // Where the settings do not take a new boot for a proof, only a power-off lets the guests of a crashed host
        // move.
        let needs_off = host.announced_stop().is_none()
            && state.lost_at(host).is_some()
            && state.cluster().is_some_and(|cluster| !cluster.settings.proofs.contains(&ProofClass::NewBootId));
        // An unclear vote may have replaced an objection, so it must not complete a majority for a power-off (rules 21 and
        // 24 in deploy/docs/safety.md).
        let unclear_objects = state.protects_hosts() && state.lost_at(host).is_some();
        for vote in host.votes.values() {
            let objection = match vote.verdict {
                Verdict::Alive { boot } if needs_off && Some(boot) != votes.boot => None,
                Verdict::Alive { .. } => Some(Hold::Heard),
                Verdict::CannotTell(Uncertainty::AgentSilent | Uncertainty::RunsThere | Uncertainty::Writing) => {
                    Some(Hold::Answers)
                }
                Verdict::CannotTell(Uncertainty::Dumping) => Some(Hold::Dumping),
                Verdict::CannotTell(Uncertainty::Waiting) => Some(Hold::Waiting),
                Verdict::CannotTell(Uncertainty::Stopping) => Some(Hold::PlannedStop),
                Verdict::CannotTell(Uncertainty::ProbeFailed) => Some(Hold::ProbeFailed),
                Verdict::CannotTell(Uncertainty::Booting) => {
                    (clock.since(vote.clock) < state.stop_grace(host)).then_some(Hold::Booting)
                }
                Verdict::CannotTell(Uncertainty::CutOff | Uncertainty::NeverSeen) => {
                    votes.unclear += 1;
                    unclear_objects.then_some(Hold::Waiting)
                }
                Verdict::Unreachable | Verdict::PoweredOff => None,
            };
            match objection {
                Some(hold) => *votes.objections.entry(hold).or_default() += 1,
                None if vote.verdict == Verdict::PoweredOff => votes.off += 1,
                None => votes.silent += 1,
            }
        }
        votes
    }

    /// Returns whether a majority receives the host's heartbeats, of whichever boot.
    pub(crate) fn is_heard(&self) -> bool {
        self.objections.get(&Hold::Heard).is_some_and(|voters| *voters >= self.majority)
    }

    /// Returns whether the majority that sees the host dead rests on a reading of Off.
    pub(crate) fn reads_off(&self) -> bool {
        self.silent < self.majority && self.silent + self.off >= self.majority
    }

    /// Returns what speaks against a power-off. One voter that saw the power return is enough: the others may have
    /// missed it.
    pub(crate) fn objection(&self) -> Option<Hold> {
        if self.reads_off() {
            return None;
        }
        if self.objections.contains_key(&Hold::Booting) && !self.is_heard() {
            return Some(Hold::Booting);
        }
        let commonest =
            self.objections.iter().max_by_key(|(_, voters)| **voters).map_or(Hold::Waiting, |(hold, _)| *hold);
        (self.silent < self.majority).then_some(commonest)
    }

    /// Returns since when a majority has had no heartbeat of the admitted boot.
    pub(crate) fn missed_since(&self, host: &Host) -> Option<ClusterTime> {
        let is_alive = |vote: &CastVote| matches!(vote.verdict, Verdict::Alive { boot } if self.boot.is_none_or(|own| own == boot));
        let last_heard = |vote: &CastVote| {
            ClusterTime(vote.clock.0.saturating_sub(vote.evidence.heartbeat_age.unwrap_or_default().0))
        };
        let mut since: Vec<ClusterTime> = host.votes.values().filter(|vote| !is_alive(vote)).map(last_heard).collect();
        since.sort_unstable();
        since.get(self.majority - 1).copied()
    }
}

pub(crate) fn check_armed(state: &State, host: &Host) -> Result<(), Reason> {
    if state.cluster().is_none_or(|cluster| !cluster.armed) {
        return Err(Reason::Disarmed);
    }
    if state.is_armed_for(&host.id) { Ok(()) } else { Err(Reason::Host(Hold::SegmentOff)) }
}

/// Returns what may be done to a host that is lost or being fenced, leaving the limits aside.
pub(crate) fn to_host(state: &State, host: &Host, clock: ClusterTime) -> Result<Access, Reason> {
    if !state.protects_hosts() {
        return Ok(Access::Order);
    }
    check_armed(state, host)?;
    if host.life.cancelled {
        return Err(Reason::Host(Hold::Cancelled));
    }
    let ordered_at = host.life.order.map(|order| order.at);
    if host.maintenance.as_ref().is_some_and(|maintenance| Some(maintenance.since) > ordered_at) {
        return Err(Reason::Maintenance);
    }
    let votes = VoteCount::of(state, host, clock);
    if let Some(order) = host.life.order {
        let is_forced = order.force && clock.since(order.given) < ORDER_LIFE;
        return if votes.is_heard() && !is_forced { Err(Reason::Host(Hold::Heard)) } else { Ok(Access::Order) };
    }
    match state.planned_stop(host, clock) {
        stop if votes.reads_off() && !state.waits_although_off(host, stop) => Ok(Access::Read),
        Some(_) => Err(Reason::Host(Hold::PlannedStop)),
        None => match votes.objection() {
            None => Ok(Access::Order),
            Some(Hold::Waiting) if votes.unclear > 0 => Err(Reason::NobodyCanTell { host: host.id.clone() }),
            Some(hold) => Err(Reason::Host(hold)),
        },
    }
}

/// Returns what the next permit of an open fence allows.
pub(crate) fn of_fence(state: &State, fence: &Fence) -> Result<Access, Reason> {
    let host = state.host(&fence.host).ok_or(Reason::NotEnrolled)?;
    let may_have_ordered = fence.permits.iter().any(|permit| !*permit.read_only);
    match to_host(state, host, state.clock()) {
        // It was decided past the limits on power-offs. It is withdrawn, and the next one is decided under them.
        Ok(Access::Order) if fence.control.read_only => Err(Reason::Host(Hold::NotOff)),
        // An order that was sent before the pause has taken effect, and the guests must not stay down for it.
        Err(_) if may_have_ordered && VoteCount::of(state, host, state.clock()).reads_off() => Ok(Access::Read),
        access => access,
    }
}

impl State {
    /// Returns why an open fence is paused. It is withdrawn once no order can arrive any more.
    pub fn fence_hold(&self, fence: &Fence) -> Option<Reason> {
        if matches!(fence.stage, Stage::Proven { .. }) { None } else { of_fence(self, fence).err() }
    }

    /// Returns whether an executor that holds a permit may still send a power-off for this fence.
    pub fn may_power_off(&self, token: Token) -> bool {
        !self.protects_hosts() || self.fence(&token).is_some_and(|fence| of_fence(self, fence) == Ok(Access::Order))
    }
}
