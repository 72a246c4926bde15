//! Carries out the log's requests to start, stop or tag a guest of this host. Results return to the log in the next report.

use std::collections::BTreeMap;
use std::time::Duration;

use quorumfence_drivers::order::{GuestControl, Operation, StartPlan};
use quorumfence_machine::{GuestAction, InstanceId, Location, Millis, Outcome, RequestResult, Token};
use quorumfence_raft::{Clock, Runtime};

use super::{Shared, orders};
use crate::environment::AgentEnvironment;

/// The hypervisor's time for one request.
const DEADLINE: Duration = Duration::from_secs(30);

/// Pause before a request is tried again that no quorum confirmed, or that the hypervisor did not answer.
const RETRY_UNANSWERED: Millis = Millis(1000);

/// Pause before an automatic start is tried again that the hypervisor refused: its storage may not be mounted yet.
const RETRY_REFUSED: Millis = Millis(30_000);

/// Carries out requests one after another, as libvirt's own autostart does. Never ends by itself.
pub(super) async fn run<E: AgentEnvironment>(shared: &Shared<E>) {
    let mut told = shared.guests.custody.subscribe();
    // When a request is tried next; `None` once it is finished.
    let mut next_try: BTreeMap<(InstanceId, Token), Option<Millis>> = BTreeMap::new();
    loop {
        let open = told.borrow_and_update().1.requests.clone();
        next_try.retain(|request, _| open.contains(request));
        shared.results().retain(|request, _| open.contains(request));
        let now = shared.clock.now();
        let due = open
            .iter()
            .filter_map(|request| Some((*next_try.get(request).unwrap_or(&Some(Millis::ZERO)).as_ref()?, *request)));
        let due = due.min_by_key(|(at, _)| *at);
        if let Some((_, (instance, token))) = due.filter(|(at, _)| *at <= now) {
            let pause = attempt(shared, instance, token).await;
            next_try.insert((instance, token), pause.map(|pause| shared.clock.now() + pause));
            continue;
        }
        let retry = async {
            match due {
                Some((at, _)) => E::Runtime::sleep((at - now).into()).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            changed = told.changed() => assert!(changed.is_ok(), "the agent holds the sender"),
            () = retry => {}
        }
    }
}

/// Tries a request once. Returns the pause before the next try, or `None` if it is finished.
async fn attempt<E: AgentEnvironment>(shared: &Shared<E>, instance: InstanceId, token: Token) -> Option<Millis> {
    let Some((operation, is_automatic)) = confirmed(shared, instance, token).await else {
        return Some(RETRY_UNANSWERED);
    };
    let failure =
        match (shared.hypervisor.operate(instance, operation, DEADLINE).await, shared.hypervisor.failure(instance)) {
            (Outcome::Observed(()), _) => String::new(),
            (Outcome::Refused(refusal), reason) => reason.unwrap_or_else(|| refusal.to_string()),
            (Outcome::Unknown(quorumfence_machine::Doubt::Internal), Some(reason)) => reason,
            (Outcome::Unknown(_), _) => return Some(RETRY_UNANSWERED),
        };
    tracing::info!(host = %shared.host, %instance, %token, failure, "carried out a request");
    let pause = (is_automatic && !failure.is_empty()).then_some(RETRY_REFUSED);
    shared.results().insert((instance, token), RequestResult { instance, token, failure });
    shared.guests.report_again();
    pause
}

/// Returns what to do for a request that a quorum confirms, and whether the request is automatic.
async fn confirmed<E: AgentEnvironment>(
    shared: &Shared<E>,
    instance: InstanceId,
    token: Token,
) -> Option<(Operation, bool)> {
    let record = orders::guest_record(shared, instance).await.filter(|record| record.boot == shared.boot)?;
    let action = &record.requests.iter().find(|request| request.token == token)?.action;
    let operation = match (action, &record.ownership.location) {
        (GuestAction::Tag(change), _) => Operation::Tag(change.clone()),
        (GuestAction::Shutdown, _) => Operation::Shutdown,
        (GuestAction::Destroy, _) => Operation::Destroy,
        // Only an operator can know that a guest which was migrated away has ended.
        (_, Location::Here) | (GuestAction::Start, Location::Migrated) => {
            Operation::Start { definition: record.definition.clone(), plan: StartPlan::of(&record) }
        }
        (GuestAction::Start | GuestAction::Autostart | GuestAction::Restart, _) => return None,
    };
    Some((operation, action.is_automatic()))
}
