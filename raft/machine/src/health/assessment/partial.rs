//! The forecast of partial failures: whether the guests of a host would come back if it answered and did not serve.

use std::collections::BTreeSet;

use crate::health::protection::{Assessment, GuestForecast, HostFailure, Observations, Outlook};
use crate::id::InstanceId;
use crate::policy::TIMER_STOPPED_AFTER;
use crate::policy::drain::{DrainStep, plan_drain};
use crate::reaction::PartialFailure;
use crate::state::reaction::{STOP_TIME_PER_GUEST, has_unseen_disks, is_resting, needs_fence};
use crate::state::{Host, State};
use crate::time::Millis;

/// From a failure until the log has it and the witnesses agree. Most of it is Ceph's wait for a silent client.
const NOTICE_TIME: Millis = Millis(30_000);

/// libvirt kills a stalled QEMU after 10 s, and the start elsewhere follows. A fence takes about as long.
const EVICTION_TIME: Millis = Millis(15_000);

/// What would follow a partial failure.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PartialOutlook {
    /// The segment does not recover from it.
    NotOptedIn,
    /// The protected guests would come back, after about this time.
    After(Millis),
    /// Some would not, for this reason.
    Blocked(String),
}

/// Returns what would follow if a host had a partial failure now. `assessment` must cover that host.
pub fn assess_partial_failure(
    state: &State,
    observations: &Observations,
    assessment: &Assessment,
    host: &Host,
    failure: PartialFailure,
) -> PartialOutlook {
    let Some(segment) = state.segment_of(&host.id).filter(|segment| segment.policy.reactions.covers(failure)) else {
        return PartialOutlook::NotOptedIn;
    };
    if !state.is_armed_for(&host.id) || host.maintenance.is_some() || !segment.evacuation_enabled {
        return PartialOutlook::Blocked("the cluster is disarmed, evacuation is off, or it is in maintenance".into());
    }
    let guests = Vec::from_iter(assessment.guests.iter().filter(|(_, guest)| guest.host == host.id));
    let mut rows = guests.iter().filter_map(|(id, _)| state.instance(id));
    if let Some(guest) = rows.find(|guest| is_resting(state, guest, failure, observations.clock)) {
        return PartialOutlook::Blocked(format!("{} was moved for such a failure within the last hour", guest.name));
    }
    let reaction_time = match failure {
        PartialFailure::Uplink => after_lost_uplink(state, host),
        PartialFailure::Storage => after_lost_storage(state, host, &guests),
        PartialFailure::Frozen => after_freeze(state, observations, host, &guests),
    };
    match reaction_time {
        Ok(time) => PartialOutlook::After(NOTICE_TIME + segment.policy.reactions.wait + time),
        Err(why) => PartialOutlook::Blocked(why),
    }
}

fn after_lost_uplink(state: &State, host: &Host) -> Result<Millis, String> {
    let uplinked = state.instances_of(&host.id).filter(|guest| guest.uplinked_networks().next().is_some());
    let uplinked = BTreeSet::from_iter(uplinked.map(|guest| guest.id));
    let plan = plan_drain(state, &host.id, |_| None).map_err(|why| why.to_string())?;
    for (guest, step) in plan.into_iter().filter(|(guest, _)| uplinked.contains(&guest.id)) {
        match step {
            DrainStep::Blocked(why) => return Err(format!("{} cannot migrate: {why}", guest.name)),
            DrainStep::Move { to, .. } => {
                if let Some(why) = state.host(&to).and_then(|target| target.why_start_is_unknown(guest)) {
                    return Err(format!("{} would migrate to {to}, which {why}", guest.name));
                }
            }
            DrainStep::UnderWay(_) | DrainStep::Stays(_) => {}
        }
    }
    Ok(Millis::ZERO)
}

fn after_lost_storage(state: &State, host: &Host, guests: &[(&InstanceId, &GuestForecast)]) -> Result<Millis, String> {
    for (id, forecast) in guests {
        let Some(guest) = state.instance(id) else { continue };
        let Some(target) = forecast.target.as_ref().and_then(|target| state.host(target)) else {
            return Err(format!("no other host could run {}", guest.name));
        };
        if let Some(why) = target.why_start_is_unknown(guest) {
            return Err(format!("{} would start on {}, which {why}", guest.name, target.id));
        }
        if !needs_fence(guest, host) {
            continue;
        }
        let mut running = host.agent.iter().flat_map(|agent| &agent.running).filter_map(|id| state.instance(id));
        if let Some(other) = running.find(|other| !other.ha_enabled) {
            return Err(format!(
                "{} needs a fence of the host, which would end the unprotected {}",
                guest.name, other.name
            ));
        }
        after_power_off(forecast)?;
    }
    Ok(EVICTION_TIME + STOP_TIME_PER_GUEST.times(guests.len().saturating_sub(1) as u64))
}

fn after_freeze(
    state: &State,
    observations: &Observations,
    host: &Host,
    guests: &[(&InstanceId, &GuestForecast)],
) -> Result<Millis, String> {
    let Some(cluster) = state.cluster() else { return Ok(Millis::ZERO) };
    let mut readers = 0;
    for (id, seen) in &observations.controllers {
        let runs_there = seen.host(state).is_some_and(|own| own.id == host.id);
        if cluster.voters.contains(id) && !runs_there && seen.timers.get(&host.id).is_some_and(String::is_empty) {
            readers += 1;
        }
    }
    if readers < cluster.majority() {
        return Err("too few controllers have seen its BMC timer work".into());
    }
    if let Some(id) = host.agent.iter().flat_map(|agent| &agent.running).find(|id| has_unseen_disks(state, **id)) {
        return Err(format!("no other host can see whether {} uses its disks", state.guest_name(id)));
    }
    let mut time = Millis::ZERO;
    for (_, forecast) in guests {
        time = time.max(after_power_off(forecast)? - TIMER_STOPPED_AFTER);
    }
    Ok(time)
}

/// A host that has to be switched off while it is on is fenced as one that hangs.
fn after_power_off(guest: &GuestForecast) -> Result<Millis, String> {
    match guest.forecast.of(HostFailure::Hang) {
        Outlook::After(time) => Ok(*time),
        Outlook::Blocked(obstacle) | Outlook::Unknown(obstacle) => Err(obstacle.text.clone()),
    }
}
