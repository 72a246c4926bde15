//! Fencing limits: what holds a fence back. The leader checks them before it proposes, and `State::apply` checks them
//! again, so that they hold across leader changes (promise S5).

use std::collections::{BTreeMap, BTreeSet};

use super::access::{self, Access};
use super::{RECONNECT_TIME, failure_timeout};
use crate::state::is_readmitted_in_place;
use crate::{ClusterTime, Hold, Host, HostId, HostState, Level, LogIndex, ProofClass, Reason, SegmentId, Stage, State};

/// Per-segment cache of the limits. They count hosts and fences, and one decision may check thousands of lost hosts.
/// MUST NOT outlive the state that it was computed from.
#[derive(Debug)]
pub(crate) struct LimitCache {
    pub(super) clock: ClusterTime,
    segments: BTreeMap<SegmentId, SegmentLimits>,
}

/// What the limits say about the hosts of one segment.
#[derive(Debug)]
struct SegmentLimits {
    /// Holds power-off orders only.
    rate: Option<Reason>,
    minimum_healthy: Option<Reason>,
    /// The entry that brought back the host which lifted minimum-healthy, if that was a short time ago.
    lifted_at: Option<LogIndex>,
}

impl LimitCache {
    pub(crate) fn at(clock: ClusterTime) -> Self {
        Self { clock, segments: BTreeMap::new() }
    }

    fn of(&mut self, state: &State, host: &Host, access: Access) -> Option<Reason> {
        let segment = host.segment()?;
        let limits = self
            .segments
            .entry(segment.clone())
            .or_insert_with(|| limits(state, segment, self.clock, &BTreeSet::new()));
        if access == Access::Read {
            return limits.minimum_healthy.clone();
        }
        // When a switch or the power comes back, the first hosts to return must not get the slower ones powered off.
        let peers_return = (limits.lifted_at > state.lost_at(host)).then_some(Reason::Host(Hold::PeersReturning));
        limits.rate.clone().or_else(|| limits.minimum_healthy.clone()).or(peers_return)
    }
}

/// Returns the first reason that holds the fence of a lost host back.
///
/// A host that rebooted by itself needs no power action: its new boot is the proof, so only `disarm` holds it.
pub(crate) fn holds(state: &State, host: &Host, cache: &mut LimitCache) -> Option<Reason> {
    if let Err(reason) = access::check_armed(state, host) {
        return Some(reason);
    }
    let Some(enrolment) = &host.enrolment else { return Some(Reason::NotEnrolled) };
    if !needs_power(state, host) {
        let is_expected = state.planned_stop(host, cache.clock).is_some() && is_readmitted_in_place(state, host);
        return is_expected.then_some(Reason::Host(Hold::PlannedStop));
    }
    let is_ordered = host.life.order.is_some();
    if host.maintenance.is_some() && !is_ordered {
        return Some(Reason::Maintenance);
    }
    if enrolment.levels.is_empty() && !state.has_fallback(host) {
        return Some(Reason::NoFencingLevel);
    }
    match access::to_host(state, host, cache.clock) {
        Err(reason) => Some(reason),
        Ok(_) if is_ordered => None,
        Ok(access) => cache.of(state, host, access),
    }
}

/// Returns what would hold back the fence of a host that dies together with the others in `lost`, and reads off.
pub(super) fn holds_if_dead(state: &State, host: &Host, lost: &BTreeSet<HostId>) -> Option<Reason> {
    let Some(enrolment) = &host.enrolment else { return Some(Reason::NotEnrolled) };
    access::check_armed(state, host)
        .err()
        .or_else(|| host.maintenance.as_ref().map(|_| Reason::Maintenance))
        .or_else(|| {
            (!enrolment.levels.iter().any(Level::is_usable) && !state.has_fallback(host))
                .then_some(Reason::NoFencingLevel)
        })
        .or_else(|| minimum_healthy(state, &enrolment.segment, lost))
}

/// Returns how a segment's minimum healthy share would hold fences back if these hosts were lost too.
pub(super) fn minimum_healthy(state: &State, segment: &SegmentId, lost: &BTreeSet<HostId>) -> Option<Reason> {
    limits(state, segment, ClusterTime::default(), lost).minimum_healthy
}

/// Returns whether the fence of a lost host has to cut its power: its agent reports no later boot, or that is no proof.
pub(crate) fn needs_power(state: &State, host: &Host) -> bool {
    !rebooted(host) || !state.settings().proofs.contains(&ProofClass::NewBootId)
}

/// Returns whether the host's agent reports another boot than the one that was lost.
pub(crate) fn rebooted(host: &Host) -> bool {
    match (host.state, &host.agent) {
        (HostState::Lost { boot, .. }, Some(agent)) => agent.boot != boot,
        (HostState::Lost { .. }, None)
        | (HostState::New | HostState::Up { .. } | HostState::Fencing { .. } | HostState::Fenced { .. }, _) => false,
    }
}

/// A fence that waits for a person is not in flight: one dead BMC must not keep every other host from being fenced. The
/// storm window goes on counting it.
fn in_flight(state: &State) -> Option<Reason> {
    let max = state.settings().fences_in_flight_max;
    let open = state.fences().filter(|fence| fence.stage == Stage::Working && !fence.control.read_only).count();
    let in_flight = u32::try_from(open).unwrap_or(u32::MAX);
    (in_flight >= max).then_some(Reason::FencesInFlight { in_flight, max })
}

fn storm(state: &State) -> Option<Reason> {
    (power_offs_left(state, state.clock()) == 0).then_some(Reason::StormBrake)
}

/// Returns how many more power-offs the storm limit allows at this time.
pub(super) fn power_offs_left(state: &State, clock: ClusterTime) -> usize {
    let Some(cluster) = state.cluster() else { return usize::MAX };
    let settings = &cluster.settings;
    let recent = cluster.decided.iter().filter(|decided| clock.since(**decided) < settings.storm_window).count();
    if cluster.storm.is_some() { 0 } else { (settings.storm_fences_max as usize).saturating_sub(recent) }
}

/// Counts admitted hosts out of maintenance as healthy. The host in question is lost, so it is not among them.
fn limits(state: &State, segment: &SegmentId, clock: ClusterTime, also_lost: &BTreeSet<HostId>) -> SegmentLimits {
    let percent = state.segment(segment).map_or(0, |segment| segment.minimum_healthy_percent);
    let is_counted =
        |host: &&Host| host.state != HostState::New && (host.maintenance.is_none() || !state.protects_hosts());
    let members = || state.hosts().filter(|host| host.segment() == Some(segment)).filter(is_counted);
    let hosts = members().count();
    let mut healthy: Vec<&Host> =
        members().filter(|host| host.up_boot().is_some() && host.maintenance.is_none()).collect();
    healthy.retain(|host| !also_lost.contains(&host.id));
    let needed = (hosts * usize::from(percent)).div_ceil(100);
    let count = |number: usize| u32::try_from(number).unwrap_or(u32::MAX);
    let minimum_healthy = (healthy.len() < needed).then(|| Reason::MinimumHealthy {
        healthy: count(healthy.len()),
        hosts: count(hosts),
        percent,
    });
    healthy.sort_unstable_by_key(|host| host.life.returned_at);
    let is_recent =
        |host: &&&Host| clock.since(host.life.returned) < failure_timeout(state, host).max(RECONNECT_TIME.times(2));
    let last_needed = needed.checked_sub(1).and_then(|last| healthy.get(last));
    SegmentLimits {
        rate: in_flight(state).or_else(|| storm(state)),
        minimum_healthy,
        lifted_at: last_needed.filter(is_recent).map(|host| host.life.returned_at),
    }
}
