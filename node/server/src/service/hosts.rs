//! Host reports: the replicated record together with this controller's observations.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorumfence_machine::health::{Finding, ProbeFailure};
use quorumfence_machine::protection::Code;
use quorumfence_machine::{
    Host, HostId, Instance, Lease, Millis, Rejected, Report, State, Timeouts, WATCHDOG_TIMEOUTS, failure_timeout,
};
use quorumfence_node_core::controller::{DeviceCheck, HostHealth};
use quorumfence_node_core::environment::Environment;
use quorumfence_proto::pb::Presence;
use quorumfence_proto::{convert, pb};

use super::protection::{Protection, host_problem};
use super::{Caller, Error, Node, instances, status};

/// Allowance for handing an attempt to a voter and for committing its permit and result.
const ATTEMPT_OVERHEAD: Millis = Millis(4000);

/// Allowance for an election before the first attempt.
const FENCE_OVERHEAD: Millis = Millis(10_000);

/// Lists all hosts.
pub async fn list<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    request: pb::ReadRequest,
) -> Result<pb::HostListReply, Error> {
    caller.authorize_read()?;
    node.leader_read_barrier(request.local).await?;
    Ok(pb::HostListReply { hosts: reports(node).await? })
}

pub(super) async fn reports<E: Environment>(node: &Node<E>) -> Result<Vec<pb::HostReport>, Error> {
    let protection = Protection::recent(node).await?;
    let report = reasons(node);
    let mut health_by_host = node.controller.health_by_host();
    let faults = FallbackFaults::of(&protection);
    let hosts = node
        .controller
        .replica()
        .read(|state| Vec::from_iter(state.hosts().map(|host| (host.clone(), FenceFacts::of(state, host, &faults)))));
    let reports = hosts.into_iter().map(|(host, fence)| {
        let health = health_by_host.remove(&host.id).unwrap_or_default();
        let problems = protection.problems_of(&host.id);
        host_report(host, &health, &report, problems, fence)
    });
    Ok(reports.collect())
}

/// Returns a host with its current fence and its instances.
pub async fn show<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    request: pb::HostRequest,
) -> Result<pb::HostShowReply, Error> {
    caller.authorize_read()?;
    let id: HostId = convert::name(request.host, "host")?;
    node.leader_read_barrier(request.local).await?;
    let down = node.controller.hypervisors_down();
    let found = node.controller.replica().read(|state| {
        let host = state.host(&id)?.clone();
        let fence = host.fence().and_then(|token| state.fence(&token)).cloned();
        let instances = state.instances_of(&id).map(|row| owned(row, instances::presence(state, &down, row))).collect();
        Some((host, fence, instances))
    });
    let (host, fence, instances) = found.ok_or_else(|| unknown(&id))?;
    let protection = Protection::recent(node).await?;
    Ok(pb::HostShowReply { host: Some(report(node, &protection, host)), fence: fence.map(Into::into), instances })
}

/// Returns a host with its reasons and what this controller sees of it.
pub(super) fn report<E: Environment>(node: &Node<E>, protection: &Protection, host: Host) -> pb::HostReport {
    let health = node.controller.host_health(&host.id);
    let faults = FallbackFaults::of(protection);
    let fence = node.controller.replica().read(|state| FenceFacts::of(state, &host, &faults));
    let problems = protection.problems_of(&host.id);
    host_report(host, &health, &reasons(node), problems, fence)
}

/// Returns the host, or an error if it is unknown.
pub(super) fn known<'a>(state: &'a State, id: &HostId) -> Result<&'a Host, Error> {
    state.host(id).ok_or_else(|| unknown(id))
}

fn unknown(id: &HostId) -> Error {
    Error::Rejected(Rejected::UnknownHost(id.clone()))
}

fn reasons<E: Environment>(node: &Node<E>) -> Arc<Report> {
    Arc::clone(&node.controller.report().borrow())
}

/// What the state says about fencing a host, beyond the host's record.
pub(super) struct FenceFacts {
    paused: Option<pb::PausedFence>,
    bounds: Option<pb::FenceBounds>,
}

/// The hosts whose fallbacks the assessment has found unusable.
#[derive(Default)]
pub(super) struct FallbackFaults<'a> {
    ceph: BTreeSet<&'a str>,
    watchdog: BTreeSet<&'a str>,
}

impl<'a> FallbackFaults<'a> {
    pub(super) fn of(protection: &'a Protection) -> Self {
        let mut faults = Self::default();
        for finding in &protection.findings {
            if finding.code == Code::NotBlockable.name() {
                faults.ceph.insert(&finding.subject);
            } else if finding.code == Code::WatchdogUnusable.name() {
                faults.watchdog.insert(&finding.subject);
            }
        }
        faults
    }
}

impl FenceFacts {
    pub(super) fn of(state: &State, host: &Host, faults: &FallbackFaults<'_>) -> Self {
        let paused = host.fence().and_then(|token| status::paused(state, state.fence(&token)?));
        Self { paused, bounds: bounds(state, host, faults) }
    }
}

/// Returns the bounds of L1. The worst case is that only the last level works, and only from the voter that tries last.
/// Each failed attempt has retried for the whole permit, and one at each level has also waited for Off in vain.
fn bounds(state: &State, host: &Host, faults: &FallbackFaults<'_>) -> Option<pb::FenceBounds> {
    let (cluster, levels) = (state.cluster()?, host.enrolment.as_ref()?.levels.len() as u64);
    let timeouts = || host.devices().map(|device| device.longest_timeouts(&cluster.settings, cluster.version));
    let reading = timeouts().map(Timeouts::reading).max().unwrap_or_default();
    let settle = timeouts().map(|timeouts| timeouts.off + timeouts.reading()).max().unwrap_or_default();
    // After an Off, the BMCs of other levels are read, twice at most.
    let settle = settle + reading.times(if levels > 1 { 2 } else { 0 });
    let settings = &cluster.settings;
    let attempts = u64::from(settings.attempts_per_level);
    let attempt = settings.permit_life + reading + ATTEMPT_OVERHEAD;
    let pauses = settings.retry_pause.times(1 << attempts.saturating_sub(1).min(10));
    let slow_rounds = (cluster.voters.len() as u64).saturating_sub(attempts);
    let slow_rounds = (settings.human_retry_pause + attempt.times(levels)).times(slow_rounds);
    let fence = FENCE_OVERHEAD + (attempt.times(attempts) + pauses + settle).times(levels) + slow_rounds;
    let silence = failure_timeout(state, host);
    let fallback = fallback_time(state, host, faults);
    Some(pb::FenceBounds {
        suspect_ms: settings.suspect_after.0,
        silence_ms: silence.0,
        dead_ms: (levels > 0).then(|| ((settings.suspect_after + reading.times(2 * levels)).min(silence) + fence).0),
        silent_ms: (levels > 0 || fallback.is_some()).then(|| (silence + fence + fallback.unwrap_or_default()).0),
        stop_grace_ms: state.protects_hosts().then(|| state.stop_grace(host).0),
    })
}

/// Returns how long Ceph fencing or self-fencing may take after the levels; `None` if the host can use neither.
fn fallback_time(state: &State, host: &Host, faults: &FallbackFaults<'_>) -> Option<Millis> {
    let options = state.fencing_options(host)?;
    let attempt = state.cluster()?.settings.permit_life + ATTEMPT_OVERHEAD;
    let name = host.id.as_str();
    let is_blocklisted = options.ceph.0.is_some() && !faults.ceph.contains(name) && state.has_guest_for_blocklist(host);
    let by_ceph = if is_blocklisted { Some(attempt) } else { None };
    let has_watchdog = options.watchdog.0.is_some() && host.has_drilled_watchdog() && !faults.watchdog.contains(name);
    // A device tells its timeout only when it is armed.
    let armed = host.lease().filter(|lease| lease.timeout > Millis::ZERO);
    let wait = armed.map_or_else(|| Lease::wait_for(options.lease, *WATCHDOG_TIMEOUTS.end()), Lease::wait);
    by_ceph.max(has_watchdog.then_some(ATTEMPT_OVERHEAD + wait))
}

pub(super) fn host_report(
    host: Host,
    health: &HostHealth,
    report: &Report,
    found: &[Finding],
    fence: FenceFacts,
) -> pb::HostReport {
    let reasons = report.hosts.get(&host.id).cloned().unwrap_or_default();
    pb::HostReport {
        hypervisor_down: health.hypervisor_down && host.up_boot().is_some(),
        problems: found.iter().map(host_problem).collect(),
        probes: health.probes_of(&host).into_iter().map(probe).collect(),
        paused_fence: fence.paused,
        bounds: fence.bounds,
        host: Some(host.into()),
        reasons: reasons.into_iter().map(Into::into).collect(),
        heartbeat_age_ms: health.heartbeat_age.map(|age| age.0),
        lease_left_ms: health.lease_left.map(|left| left.0),
        attending: health.connected,
        laboratory: health.laboratory,
        autostarts: health.autostarts,
        readiness: health.readiness.as_ref().map(|readiness| pb::Readiness {
            at_ms: readiness.at.0,
            fenceable_at_ms: readiness.fenceable_at.map(|at| at.0),
            devices: readiness.devices.iter().map(reading).collect(),
        }),
    }
}

fn probe((address, failure): (&String, Option<ProbeFailure>)) -> pb::ProbeReading {
    let answers = failure.is_none();
    let not_sent = if let Some(ProbeFailure::NotSent(why)) = failure { Some(why) } else { None };
    pb::ProbeReading { address: address.clone(), answers, not_sent }
}

fn reading(check: &DeviceCheck) -> pb::DeviceReading {
    let DeviceCheck { address, target, power, notes } = check.clone();
    let restore_policy = notes.restore_policy.map(Into::into);
    pb::DeviceReading {
        address,
        target,
        power: Some(power.into()),
        error: notes.error,
        restore_policy,
        power_supplies: notes.power_supplies,
    }
}

fn owned(instance: &Instance, presence: Presence) -> pb::OwnedInstance {
    pb::OwnedInstance {
        id: instance.id.0.to_vec(),
        name: instance.name.clone(),
        state: pb::InstanceState::from(instances::reported_state(instance, presence)).into(),
        presence: presence.into(),
        ha_enabled: instance.ha_enabled,
        recovery: instance.recovery.clone().map(Into::into),
    }
}

#[cfg(test)]
mod tests;
