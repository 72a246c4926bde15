//! Attempts at a power job: the permit for each, and the job's next step after its result.

use super::{bmc_level, level_count, record_off_again};
use crate::policy::access::VoteCount;
use crate::state::apply::Effect;
use crate::state::lifecycle::{drill, store_with_event};
use crate::state::{Host, State, fence};
use crate::{
    Added, ControllerId, Doubt, Event, HostEvent, LogIndex, Millis, Outcome, PasswordRetry, Power, PowerJob,
    PowerPhase, Reason, Refusal, Rejected, Reply, Version,
};

/// A BMC has to boot after its outlets came back. It is tried this often and at this interval, which is more than it needs.
const BMC_TRIES: u32 = 40;
const BMC_PAUSE: Millis = Millis(10_000);

pub(in crate::state::lifecycle) fn grant(
    state: &mut State,
    at: LogIndex,
    mut host: Host,
    job: LogIndex,
    executor: ControllerId,
    life: Millis,
) -> Effect {
    let work = state.power_work(&host).filter(|work| work.job == job).ok_or(Rejected::NoParent(job))?;
    if let Some(running) = host.life.drill {
        return drill::grant(state, at, host, running, (executor, life));
    }
    let (clock, settings, token) = (state.clock(), state.settings(), host.fence());
    if clock < work.not_before {
        return Err(Rejected::Held(Reason::WaitsForPermits));
    }
    let open = host.life.power.as_mut().ok_or(Rejected::NoParent(job))?;
    let request = fence::Request { executor, level: open.level, life };
    request.check(state)?;
    open.permit = Some(at);
    let mut events = Vec::new();
    if open.power == Power::Off {
        let fence = token.and_then(|token| state.fences.get_mut(&token)).ok_or(Rejected::NoParent(job))?;
        fence.attempt += 1;
        events.push(fence.add_permit(request.permit(at, clock, &settings, &work.devices)));
    }
    state.hosts.insert(host.id.clone(), host);
    Ok((Reply::Permit(at), events))
}

pub(in crate::state::lifecycle) fn result(
    state: &mut State,
    at: LogIndex,
    mut host: Host,
    permit: LogIndex,
    outcome: &Outcome<()>,
) -> Result<Vec<Event>, Rejected> {
    if let Some(running) = host.life.drill.filter(|drill| drill.permit == Some(permit)) {
        return Ok(drill::result(state, at, host, running, outcome));
    }
    let mut job = host.life.power.take().filter(|job| job.permit == Some(permit)).ok_or(Rejected::NoParent(permit))?;
    let (clock, settings) = (state.clock(), state.settings());
    if let Some(fence) = host.fence().and_then(|token| state.fences.get_mut(&token)) {
        fence.end_permit(permit, clock);
    }
    let is_last_phase = *job.phase == PowerPhase::Bmc;
    if is_last_phase && VoteCount::of(state, &host, clock).is_heard() {
        return Ok(store_with_event(state, host, HostEvent::PowerChanged(Power::On)));
    }
    if job.power == Power::On
        && state.confirms_levels()
        && let Some(next) = around_outlets(state, &host, job, outcome)
    {
        host.life.power = Some(next);
        state.hosts.insert(host.id.clone(), host);
        return Ok(Vec::new());
    }
    let ends_level = match (outcome, job.power) {
        (Outcome::Observed(()), Power::Off) => return Ok(record_off_again(state, host)),
        (Outcome::Observed(()), Power::On) => {
            return Ok(store_with_event(state, host, HostEvent::PowerChanged(Power::On)));
        }
        (Outcome::Refused(refusal), _) => *refusal != Refusal::PermitEnded,
        (Outcome::Unknown(doubt), _) => *doubt == Doubt::NoEffect,
    };
    job = PowerJob {
        failed: job.failed + 1,
        refused: job.refused || *outcome == Outcome::Refused(Refusal::Credentials),
        not_before: clock.after(settings.retry_pause),
        permit: None,
        ..job
    };
    if ends_level || job.failed >= settings.attempts_per_level {
        (job.level, job.failed) = (job.level.saturating_add(1), 0);
    }
    if !is_last_phase && usize::from(job.level) < level_count(&host).unwrap_or(0) {
        host.life.power = Some(job);
        state.hosts.insert(host.id.clone(), host);
        return Ok(Vec::new());
    }
    let may_retry = !job.refused || state.version() >= Version::RETRIES_PASSWORDS;
    if job.power == Power::Off && may_retry && state.may_have_survived(&host) {
        let pause = if job.refused { PasswordRetry::pause(3) } else { settings.human_retry_pause };
        host.life.power =
            Some(PowerJob { level: 0, by_operator: false, refused: false, not_before: clock.after(pause), ..job });
    }
    if !job.by_operator && host.is_only_blocklisted() && state.fenced_but_alive(&host).is_none() {
        // A dark host may stay so for days, and its fence has said already that its levels fail.
        state.hosts.insert(host.id.clone(), host);
        return Ok(Vec::new());
    }
    Ok(store_with_event(state, host, HostEvent::PowerFailed { power: job.power, why: outcome.clone() }))
}

/// Returns how a power-on goes on after an attempt, where that is not simply with the next level.
fn around_outlets(state: &State, host: &Host, job: PowerJob, outcome: &Outcome<()>) -> Option<PowerJob> {
    let next = PowerJob { failed: 0, permit: None, not_before: state.clock(), ..job };
    match (*job.phase, outcome) {
        (PowerPhase::Bmc, Outcome::Observed(())) => None,
        (PowerPhase::Levels | PowerPhase::Outlets, Outcome::Observed(())) => {
            Some(PowerJob { level: bmc_level(state, host, job.level)?, phase: Added(PowerPhase::Bmc), ..next })
        }
        (PowerPhase::Levels, _) => None,
        (PowerPhase::Outlets, _) => Some(PowerJob { level: 0, phase: Added(PowerPhase::Levels), ..next }),
        (PowerPhase::Bmc, _) => {
            // A BMC may refuse the right password while it boots, so that gets one more try.
            let is_refused = *outcome == Outcome::Refused(Refusal::Credentials);
            let not_before = state.clock().after(if is_refused { PasswordRetry::pause(2) } else { BMC_PAUSE });
            let again = PowerJob { failed: job.failed + 1, refused: job.refused || is_refused, not_before, ..next };
            (again.failed < BMC_TRIES && !(job.refused && is_refused)).then_some(again)
        }
    }
}
