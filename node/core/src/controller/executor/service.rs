//! Nova compute service update: commits an intent, calls the driver, and commits the result.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use quorumfence_drivers::order::SendDeadline;
use quorumfence_machine::{Change, Host, Outcome, Refusal, ServiceStep, ServiceWork};

use super::cloud::Cloud;
use super::evacuate::request_intent;
use super::log;
use crate::controller::Shared;
use crate::environment::Environment;

/// Calls Nova if the update is due. It does not wait: the task restarts, and the work may have changed by then.
pub(crate) async fn run<E: Environment>(shared: Arc<Shared<E>>, work: ServiceWork) {
    if shared.replica.cluster_time().is_none_or(|now| now < work.not_before) {
        return;
    }
    let change = |step| Change::HostService { host: work.host.clone(), step };
    let of_life = |life| change(ServiceStep::Intent { errand: work.errand, life });
    let Some(intent) = request_intent(&shared, &work.host, of_life).await else { return };
    let (in_time, replica, host) = (intent.send_deadline(&shared), shared.replica.clone(), work.host.clone());
    let was_sent = Arc::new(AtomicBool::new(false));
    let sends = Arc::clone(&was_sent);
    let send_deadline = SendDeadline::new(move || {
        let lasts = in_time.lasts() && replica.read(|state| state.host(&host).and_then(Host::up_boot).is_some());
        sends.fetch_or(lasts, Ordering::SeqCst);
        lasts
    });
    let outcome = match Cloud::of(&shared, &work.host) {
        Some(nova) => match nova.reconcile(&work, &send_deadline, intent.deadline.into()).await {
            // Nothing was sent, so nothing can arrive late: a slow login must not delay the next update for minutes.
            Outcome::Unknown(_) if !was_sent.load(Ordering::SeqCst) => Outcome::Refused(Refusal::PermitEnded),
            outcome @ (Outcome::Observed(_) | Outcome::Refused(_) | Outcome::Unknown(_)) => outcome,
        },
        None => Outcome::Refused(Refusal::Unsupported),
    };
    log::report_result(&shared, change(ServiceStep::Result { intent: intent.at, outcome })).await;
}
