//! Nova instance restart: each run of the task polls the instance and takes one step.

use std::sync::Arc;
use std::time::Duration;

use quorumfence_drivers::order::{CallOutcome, Condition, SendDeadline};
use quorumfence_machine::switches::RecoverySwitch;
use quorumfence_machine::{Change, LogIndex, Outcome, RestartStep, RestartWork};
use quorumfence_raft::{Clock, Runtime};

use super::cloud::Cloud;
use super::evacuate::{POLL_INTERVAL, REFUSED_PAUSE, request_intent};
use super::log;
use crate::controller::Shared;
use crate::environment::Environment;

/// No call is based on an older poll: the instance's owner may have stopped it since.
const POLL_MAX_AGE: Duration = Duration::from_secs(20);

/// Polls an instance, and takes the step that is due.
pub(crate) async fn run<E: Environment>(shared: Arc<Shared<E>>, work: RestartWork) {
    let Some(nova) = Cloud::of(&shared, &work.host) else { return E::Runtime::sleep(REFUSED_PAUSE).await };
    // Checked first: if it is due, a call that the poll does not show can no longer arrive.
    let is_due = shared.replica.cluster_time().is_some_and(|now| now >= work.restart.not_before);
    let (clock, polled_at, max_age) = (shared.clock.clone(), shared.clock.now(), POLL_MAX_AGE + nova.slack());
    let is_fresh = SendDeadline::new(move || Duration::from(clock.now() - polled_at) < max_age);
    let step = match nova.condition(&work).await {
        Outcome::Observed(Condition::Untouched { mark }) if work.restart.mark.is_none() => {
            let Some(step) = first_step(&shared, &nova, &work, mark).await else {
                return E::Runtime::sleep(POLL_INTERVAL).await;
            };
            step
        }
        Outcome::Observed(Condition::Untouched { .. }) if is_due => return call(&shared, &nova, &work, is_fresh).await,
        Outcome::Observed(Condition::Runs { mark }) => RestartStep::Runs(mark),
        Outcome::Observed(Condition::Ended(ending)) => RestartStep::End(ending),
        Outcome::Observed(Condition::Untouched { .. } | Condition::Busy) | Outcome::Unknown(_) => {
            return E::Runtime::sleep(POLL_INTERVAL).await;
        }
        Outcome::Refused(_) => return E::Runtime::sleep(REFUSED_PAUSE).await,
    };
    log::report_result(&shared, change(&work, work.restart.last_step, step)).await;
}

/// Returns `None` if the instance may have its own number of attempts, and Nova has not told it.
async fn first_step<E: Environment>(
    shared: &Shared<E>,
    nova: &Cloud<'_, E>,
    work: &RestartWork,
    mark: String,
) -> Option<RestartStep> {
    if !shared.replica.read(|state| state.is_switched_on(&work.host, RecoverySwitch::OwnRestartAttempts)) {
        return Some(RestartStep::Mark(mark));
    }
    let Outcome::Observed(own) = nova.own_attempts(work).await else { return None };
    Some(RestartStep::MarkWithAttempts(mark, own.unwrap_or(work.rules.max_restart_attempts)))
}

/// Calls Nova once, under an intent. The next poll shows the outcome, unless the call certainly had no effect.
async fn call<E: Environment>(shared: &Shared<E>, nova: &Cloud<'_, E>, work: &RestartWork, is_fresh: SendDeadline) {
    let of_life = |life| change(work, work.restart.last_step, RestartStep::Intent(life));
    let Some(intent) = request_intent(shared, &work.host, of_life).await else { return };
    let (in_time, replica, host) = (intent.send_deadline(shared), shared.replica.clone(), work.host.clone());
    let after_host_failure = *work.restart.after_host_failure;
    let send_deadline = SendDeadline::new(move || {
        in_time.lasts() && is_fresh.lasts() && replica.read(|state| state.may_restart(&host, after_host_failure))
    });
    let called = nova.remedy(work, &send_deadline, intent.deadline.into()).await;
    let (instance, remedy) = (work.restart.instance, work.restart.remedy);
    tracing::info!(host = %work.host, %instance, %remedy, ?called, "asked Nova to restart a crashed instance");
    match called {
        CallOutcome::Taken | CallOutcome::Unknown => {}
        CallOutcome::Refused(_) | CallOutcome::NotSent => {
            log::report_result(shared, change(work, intent.at, RestartStep::NotTaken)).await;
        }
    }
}

fn change(work: &RestartWork, after: LogIndex, step: RestartStep) -> Change {
    Change::InstanceRestart { notification: work.notification, after, step }
}
