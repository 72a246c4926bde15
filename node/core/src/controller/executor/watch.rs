//! Watches a server of a fenced host that may run elsewhere, until Nova shows what has become of it.
//!
//! Its order may come out of a queue after all, an operator may evacuate it, or its migration may turn out to be cut
//! off. The watch only reads, so it needs no intent.

use std::sync::Arc;
use std::time::Duration;

use quorumfence_drivers::order::EvacuationStatus;
use quorumfence_machine::{Change, Ending, EvacuateWork, NovaState, Outcome};
use quorumfence_raft::Runtime;

use super::cloud::Cloud;
use super::log;
use crate::controller::Shared;
use crate::environment::Environment;

/// Time between two readings. A result counts once two in a row agree, because Nova ends a move in several steps.
const INTERVAL: Duration = Duration::from_secs(30);

/// Runs until it has committed a result, or the server needs no watch any more.
pub(crate) async fn run<E: Environment>(shared: Arc<Shared<E>>, work: EvacuateWork) {
    let Some(nova) = Cloud::of(&shared, &work.host) else { return E::Runtime::sleep(INTERVAL).await };
    let mut seen = read(&shared, &nova, &work).await;
    let ending = loop {
        E::Runtime::sleep(INTERVAL).await;
        let before = std::mem::replace(&mut seen, read(&shared, &nova, &work).await);
        if let Some(ending) = before
            && seen.as_ref() == Some(&ending)
        {
            break ending;
        }
    };
    let plan = shared.replica.read(|state| state.evacuations().find(|row| row.fence == work.token)?.planned_at);
    let Some(intent) = plan else { return };
    let EvacuateWork { token, instance, host, .. } = work;
    tracing::info!(%host, %instance, %token, ?ending, "Nova now shows what has become of a server");
    let outcome = Outcome::Observed(ending);
    log::report_result(&shared, Change::EvacuationResult { token, instance, intent, outcome, is_settled: false }).await;
}

/// Returns what Nova shows, if that is news to the log.
async fn read<E: Environment>(shared: &Shared<E>, nova: &Cloud<'_, E>, work: &EvacuateWork) -> Option<Ending> {
    let evacuee = shared.replica.read(|state| state.evacuee(&work.token, &work.instance).cloned())?;
    let ending = match nova.poll(work).await {
        Outcome::Observed(EvacuationStatus::Ended(ending)) => ending,
        Outcome::Observed(EvacuationStatus::Arriving(attempt))
            if shared.replica.read(|state| state.is_proven_dead_for(&attempt.target, work.instance)) =>
        {
            Ending::Stranded(attempt.into())
        }
        Outcome::Observed(EvacuationStatus::Untouched(_)) if evacuee.instance.state == NovaState::Moving => {
            let rules = shared.replica.read(|state| Some(state.segment_of(&work.host)?.rules.clone()))?;
            let Outcome::Observed(cut_off) = nova.cut_off(work, &rules).await else { return None };
            Ending::CutOff(cut_off?.into())
        }
        Outcome::Observed(_) | Outcome::Refused(_) | Outcome::Unknown(_) => return None,
    };
    if evacuee.is_cleared_up_by(&ending) { Some(ending) } else { None }
}
