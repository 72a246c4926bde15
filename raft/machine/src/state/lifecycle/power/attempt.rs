//! Attempts at a power job: the permit for each, and the job's next step after its result.
//!
//! An executor asks for a permit ([`grant`]), switches the devices of one level, and reports the outcome ([`result`]).
//! A job tries the levels in order. From cluster version 5 on, a power-on through outlets has further phases, because
//! the host's BMC has no power without them, and the host may stay off when they come back:
//!
//! | phase | after a success | after a failure |
//! | --- | --- | --- |
//! | `Outlets` | `Bmc`, or done if the host has no BMC | `Levels`, from the first |
//! | `Levels` | done, or `Bmc` if outlets were switched on | the same level again, or the next; fails after the last |
//! | `Bmc` | done | done if the host is heard; else again, up to [`BMC_TRIES`] times |
//!
//! Invariant: only the result under a job's latest permit counts.

use super::{POWER_ON_PAUSE, POWER_ON_TIME, bmc_level, may_repeat_power_on, quiet_from, record_off_again};
use crate::added::Added;
use crate::event::Event;
use crate::id::ControllerId;
use crate::lifecycle::{HostEvent, PasswordRetry, PowerJob, PowerPhase};
use crate::outcome::{Doubt, Outcome, Power, Refusal};
use crate::reason::Reason;
use crate::reply::{Rejected, Reply};
use crate::state::apply::Effect;
use crate::state::fence::access::VoteCount;
use crate::state::lifecycle::{drill, store_with_event, store_without_event};
use crate::state::{Host, State, fence};
use crate::time::Millis;
use crate::token::LogIndex;
use crate::version::Version;

/// A BMC has to boot after its outlets came back. It is tried this often and at this interval, which is more than it needs.
const BMC_TRIES: u32 = 40;
const BMC_PAUSE: Millis = Millis(10_000);

/// Permits one attempt at the power job, or at the phase of a fence drill, that began at the entry `job_at`.
pub(in crate::state::lifecycle) fn grant(
    state: &mut State,
    at: LogIndex,
    mut host: Host,
    job_at: LogIndex,
    executor: ControllerId,
    life: Millis,
) -> Effect {
    // The job may have been replaced or held back since the executor asked.
    let work = state.power_work(&host).filter(|work| work.job == job_at).ok_or(Rejected::NoParent(job_at))?;
    if let Some(running) = host.life.drill {
        return drill::grant(state, at, host, running, executor, life);
    }
    let clock = state.clock();
    if clock < work.not_before {
        return Err(Rejected::Held(Reason::WaitsForPermits));
    }
    let job = host.life.power.as_mut().ok_or(Rejected::NoParent(job_at))?;
    let request = fence::Request { executor, level: job.level, life };
    request.check(state)?;
    job.permit = Some(at);
    let mut events = Vec::new();
    if job.power == Power::Off {
        // The fence keeps the permit, so that admission and power-on wait until this order cannot arrive any more.
        let permit = request.permit(at, clock, &state.settings(), &work.devices);
        let fence = host.fence().and_then(|token| state.fences.get_mut(&token)).ok_or(Rejected::NoParent(job_at))?;
        fence.attempt += 1;
        events.push(fence.add_permit(permit));
    }
    state.hosts.insert(host.id.clone(), host);
    Ok((Reply::Permit(at), events))
}

/// Applies the outcome of an attempt: the job is done, goes on with another attempt, or fails.
pub(in crate::state::lifecycle) fn result(
    state: &mut State,
    at: LogIndex,
    mut host: Host,
    permit: LogIndex,
    outcome: &Outcome<()>,
) -> Result<Vec<Event>, Rejected> {
    if let Some(running) = host.life.drill
        && running.permit == Some(permit)
    {
        return Ok(drill::result(state, at, host, running, outcome));
    }
    // The job is taken out of the host, so it ends unless a branch below puts it back.
    let job = host.life.power.take().filter(|job| job.permit == Some(permit)).ok_or(Rejected::NoParent(permit))?;
    let clock = state.clock();
    if let Some(fence) = host.fence().and_then(|token| state.fences.get_mut(&token)) {
        fence.end_permit(permit, clock);
    }
    let awaits_bmc = *job.phase == PowerPhase::Bmc;
    if awaits_bmc && VoteCount::of(state, &host, clock).is_heard() {
        // The host has booted, so the answer of its BMC does not matter.
        return Ok(store_with_event(state, host, HostEvent::PowerChanged(Power::On)));
    }
    if job.power == Power::On
        && state.confirms_levels()
        && let Some(next) = next_step_with_outlets(state, &host, job, outcome)
    {
        host.life.power = Some(next);
        return Ok(store_without_event(state, host));
    }
    if *outcome == Outcome::Observed(()) {
        return Ok(match job.power {
            Power::Off => record_off_again(state, host),
            Power::On => store_with_event(state, host, HostEvent::PowerChanged(Power::On)),
        });
    }
    let job = count_failure(state, job, outcome);
    let has_level_left = usize::from(job.level) < host.levels().len();
    if has_level_left && !awaits_bmc {
        host.life.power = Some(job);
        return Ok(store_without_event(state, host));
    }
    Ok(end_failed_round(state, host, job, outcome))
}

/// Returns the job after a failed attempt. It stays at its level or moves to the next, which the host may not have.
fn count_failure(state: &State, mut job: PowerJob, outcome: &Outcome<()>) -> PowerJob {
    let settings = state.settings();
    job.failed += 1;
    job.refused |= *outcome == Outcome::Refused(Refusal::Credentials);
    job.not_before = state.clock().after(settings.retry_pause);
    job.permit = None;
    let is_worth_repeating = match outcome {
        // A permit that ran out is no answer of the device.
        Outcome::Refused(Refusal::PermitEnded) => true,
        Outcome::Refused(_) | Outcome::Unknown(Doubt::NoEffect) | Outcome::Observed(()) => false,
        Outcome::Unknown(_) => true,
    };
    if !is_worth_repeating || job.failed >= settings.attempts_per_level {
        job.level = job.level.saturating_add(1);
        job.failed = 0;
    }
    job
}

/// Ends a job that has nothing left to try. A power-on that a device does not take yet gets another round, and so does
/// the power-off of a host that may still be running.
fn end_failed_round(state: &mut State, mut host: Host, job: PowerJob, outcome: &Outcome<()>) -> Vec<Event> {
    // A newer fence ends the job, so no round can cross one.
    let is_early = state.clock().since(job.opened.max(quiet_from(state, &host))) < POWER_ON_TIME;
    if job.power == Power::On && is_early && !job.refused && may_repeat_power_on(state, outcome) {
        let not_before = state.clock().after(POWER_ON_PAUSE);
        host.life.power = Some(PowerJob { level: 0, failed: 0, phase: Added(PowerPhase::Levels), not_before, ..job });
        return store_without_event(state, host);
    }
    // BMCs lock accounts, so a refused password is tried again slowly, and before cluster version 5 not at all.
    let may_retry = !job.refused || state.version() >= Version::RETRIES_PASSWORDS;
    if job.power == Power::Off && may_retry && state.may_have_survived(&host) {
        let pause = if job.refused { PasswordRetry::pause(3) } else { state.settings().human_retry_pause };
        let not_before = state.clock().after(pause);
        host.life.power = Some(PowerJob { level: 0, by_operator: false, refused: false, not_before, ..job });
    }
    if !job.by_operator && host.is_only_blocklisted() && state.fenced_but_alive(&host).is_none() {
        // Such a host may be out of reach for days, and its fence has said already that its levels fail.
        return store_without_event(state, host);
    }
    store_with_event(state, host, HostEvent::PowerFailed { power: job.power, why: outcome.clone() })
}

/// Returns the next step of a power-on that involves outlets; `None` if the outcome is a plain success or failure.
fn next_step_with_outlets(state: &State, host: &Host, job: PowerJob, outcome: &Outcome<()>) -> Option<PowerJob> {
    let succeeded = *outcome == Outcome::Observed(());
    let fresh = PowerJob { failed: 0, permit: None, not_before: state.clock(), ..job };
    match *job.phase {
        PowerPhase::Outlets | PowerPhase::Levels if succeeded => {
            let level = bmc_level(state, host, job.level)?;
            Some(PowerJob { level, phase: Added(PowerPhase::Bmc), ..fresh })
        }
        PowerPhase::Outlets => Some(PowerJob { level: 0, phase: Added(PowerPhase::Levels), ..fresh }),
        PowerPhase::Levels => None,
        PowerPhase::Bmc if succeeded => None,
        PowerPhase::Bmc => retry_booting_bmc(state, job, outcome),
    }
}

/// Returns the next attempt at a BMC that may still be booting; `None` if it has had its tries.
fn retry_booting_bmc(state: &State, job: PowerJob, outcome: &Outcome<()>) -> Option<PowerJob> {
    let failed = job.failed + 1;
    // A BMC may refuse the right password while it boots, so only a second refusal ends the job.
    let is_refused = *outcome == Outcome::Refused(Refusal::Credentials);
    if failed >= BMC_TRIES || (is_refused && job.refused) {
        return None;
    }
    let pause = if is_refused { PasswordRetry::pause(2) } else { BMC_PAUSE };
    Some(PowerJob {
        failed,
        refused: job.refused || is_refused,
        not_before: state.clock().after(pause),
        permit: None,
        ..job
    })
}
