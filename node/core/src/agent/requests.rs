//! Guest requests: starts, stops, tags or migrates a guest. Results reach the log in the next report.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use quorumfence_drivers::order::{GuestControl, MigrationPlan, Operation, StartPlan};
use quorumfence_machine::{GuestAction, InstanceId, Location, Millis, Outcome, RequestResult, Token};
use quorumfence_raft::{Clock, Runtime};

use super::{Shared, orders};
use crate::environment::AgentEnvironment;

/// Timeout for one hypervisor call.
const DEADLINE: Duration = Duration::from_secs(30);

/// Retry delay for a request that no quorum confirmed or the hypervisor did not answer.
const RETRY_UNANSWERED: Millis = Millis(1000);

/// Retry delay for a refused automatic start: its storage may not be mounted yet.
const RETRY_REFUSED: Millis = Millis(30_000);

/// The one outgoing migration, by its request. It yields the pause before its next try, and dropping it aborts it.
type Outgoing<'a> = Option<((InstanceId, Token), BoxFuture<'a, Option<Millis>>)>;

/// Carries out requests one after another, as libvirt's own autostart does, and a migration beside them. Never ends by
/// itself.
pub(crate) async fn run<E: AgentEnvironment>(shared: &Shared<E>) {
    let mut custody_updates = shared.guests.custody.subscribe();
    // When a request is tried next; `None` once it is finished.
    let mut next_try: BTreeMap<(InstanceId, Token), Option<Millis>> = BTreeMap::new();
    let mut outgoing: Outgoing<'_> = None;
    loop {
        let open = custody_updates.borrow_and_update().1.requests.clone();
        next_try.retain(|request, _| open.contains(request));
        shared.results().retain(|request, _| open.contains(request));
        outgoing = outgoing.filter(|(request, _)| open.contains(request));
        let now = shared.clock.now();
        let due = open
            .iter()
            .filter_map(|request| Some((*next_try.get(request).unwrap_or(&Some(Millis::ZERO)).as_ref()?, *request)));
        let due = due.min_by_key(|(at, _)| *at);
        if let Some((_, (instance, token))) = due.filter(|(at, _)| *at <= now) {
            let pause = attempt(shared, instance, token, &mut outgoing).await;
            next_try.insert((instance, token), pause.map(|pause| shared.clock.now() + pause));
            continue;
        }
        let retry = async {
            match due {
                Some((at, _)) => E::Runtime::sleep((at - now).into()).await,
                None => std::future::pending().await,
            }
        };
        let migrated = async {
            match &mut outgoing {
                Some((request, migration)) => (*request, migration.await),
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            changed = custody_updates.changed() => assert!(changed.is_ok(), "the agent holds the sender"),
            (request, pause) = migrated => {
                next_try.insert(request, pause.map(|pause| shared.clock.now() + pause));
                outgoing = None;
            }
            () = retry => {}
        }
    }
}

/// Tries a request once. Returns the pause before the next try, or `None` if it is finished or goes on in `outgoing`.
async fn attempt<'a, E: AgentEnvironment>(
    shared: &'a Shared<E>,
    instance: InstanceId,
    token: Token,
    outgoing: &mut Outgoing<'a>,
) -> Option<Millis> {
    let Some((operation, is_automatic)) = confirmed(shared, instance, token).await else {
        return Some(RETRY_UNANSWERED);
    };
    let Operation::Migrate(plan) = &operation else {
        return execute(shared, instance, token, operation, DEADLINE, is_automatic).await;
    };
    if outgoing.is_some() {
        return Some(RETRY_UNANSWERED);
    }
    let deadline = DEADLINE + Duration::from(plan.migration.timeout);
    *outgoing = Some(((instance, token), execute(shared, instance, token, operation, deadline, false).boxed()));
    None
}

/// Gives an operation to the hypervisor and reports its result. Returns the pause before the next try, if there is to
/// be one.
async fn execute<E: AgentEnvironment>(
    shared: &Shared<E>,
    instance: InstanceId,
    token: Token,
    operation: Operation,
    deadline: Duration,
    is_automatic: bool,
) -> Option<Millis> {
    let failure =
        match (shared.hypervisor.operate(instance, operation, deadline).await, shared.hypervisor.failure(instance)) {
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
        (GuestAction::Migrate(migration), _) => {
            let plan = Box::new(MigrationPlan::of(migration, &record));
            if record.is_owner { Operation::Migrate(plan) } else { Operation::PrepareMigration(plan) }
        }
        // Only an operator can know that a guest which was migrated away has ended.
        (_, Location::Here) | (GuestAction::Start, Location::Migrated) => {
            Operation::Start { definition: record.definition.clone(), plan: StartPlan::of(&record) }
        }
        (GuestAction::Start | GuestAction::Autostart | GuestAction::Restart, _) => return None,
    };
    Some((operation, action.is_automatic()))
}
