//! One device within an attempt: its driver and time budget, and the checks between its Off and a proof.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join, join_all};
use quorumfence_drivers::fencing::sequence::OffOrder;
use quorumfence_machine::{
    ANSWER_FRESH, Device, Doubt, HostId, HostObservation, IN_TRANSIT_MAX, Millis, Outcome, Refusal, Settings,
    SystemUuid, late_after,
};
use quorumfence_raft::{Clock, Runtime};

use crate::controller::Shared;
use crate::environment::{Environment, Probes};

/// How often a host that reads Off is checked for signs of life.
const LIFE_POLL: Millis = Millis(100);

/// Time for a probe after an operator's order. A host that is off uses all of it.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// Returns a device's order, which may be sent until `until` on this controller's clock; `None` if that has passed.
pub(super) fn order<E: Environment>(
    shared: &Shared<E>,
    device: &Device,
    machine: Option<SystemUuid>,
    until: Millis,
) -> Option<OffOrder> {
    let timeouts = shared.replica.read(|state| device.timeouts(&state.settings(), state.version()));
    let left = until - shared.clock.now();
    (left > Millis::ZERO).then(|| OffOrder::of(device, machine, timeouts, left.into()))
}

/// Returns whether a host is still running although a level has just read Off (rule 12 in deploy/docs/safety.md).
///
/// A host that was silent before costs no time. One that was not is watched until it falls silent. An operator's order
/// needs no votes, so the host's probes may not have been tried for a while; they are sent then.
pub(super) async fn still_runs<E: Environment>(shared: &Arc<Shared<E>>, host: &HostId) -> bool {
    shows_life(shared, host).await || answers_after_an_order(shared, host).await
}

async fn answers_after_an_order<E: Environment>(shared: &Shared<E>, host: &HostId) -> bool {
    let enrolment = shared.replica.read(|state| {
        let host = state.host(host).filter(|host| host.life.order.is_some() || host.life.power.is_some())?;
        host.enrolment.clone()
    });
    let Some(enrolment) = enrolment else { return false };
    let pings = join_all(enrolment.pings().map(|address| shared.probes.ping(address, PROBE_TIMEOUT)));
    let checks = join_all(enrolment.health_checks().map(|endpoint| shared.probes.health(endpoint, PROBE_TIMEOUT)));
    let (pings, checks) = join(pings, checks).await;
    pings.into_iter().chain(checks).any(|answer| answer == Outcome::Observed(true))
}

async fn shows_life<E: Environment>(shared: &Arc<Shared<E>>, host: &HostId) -> bool {
    let (settings, off_at) = (shared.replica.read(|state| state.settings()), shared.clock.now());
    let observed = || shared.local().view.hosts.get(host).cloned().unwrap_or_default();
    let boot = observed().heartbeat.map(|beat| beat.boot);
    loop {
        let (seen, now) = (observed(), shared.clock.now());
        if seen.heartbeat.map(|beat| beat.boot) != boot {
            return false;
        }
        if seen.heartbeat.is_some_and(|beat| beat.at > off_at + IN_TRANSIT_MAX)
            || seen.ping.max(seen.health) > Some(off_at)
        {
            return true;
        }
        if !seems_alive(&seen, &settings, now) || now - off_at > IN_TRANSIT_MAX + settings.suspect_after {
            return false;
        }
        E::Runtime::sleep(LIFE_POLL.into()).await;
    }
}

fn seems_alive(seen: &HostObservation, settings: &Settings, now: Millis) -> bool {
    seen.heartbeat.is_some_and(|beat| now - beat.at <= late_after(settings.heartbeat_interval))
        || seen.answered_without_heartbeats(settings).is_some_and(|at| now - at <= ANSWER_FRESH)
}

/// Replaces the outcomes that the log may not hold before cluster version 4.
pub(super) fn for_older_versions<T>(outcome: Outcome<T>) -> Outcome<T> {
    match outcome {
        Outcome::Unknown(Doubt::NoEffect) => Outcome::Unknown(Doubt::Timeout),
        Outcome::Refused(Refusal::StillRuns) => Outcome::Unknown(Doubt::Ambiguous),
        Outcome::Observed(_) | Outcome::Refused(_) | Outcome::Unknown(_) => outcome,
    }
}
