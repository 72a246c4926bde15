//! Guest requests: starts, stops, tags or migrates a guest. Results reach the log in the next report.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, join_all};
use quorumfence_drivers::order::{GuestControl, MigrationPlan, Operation, StartPlan};
use quorumfence_machine::{GuestAction, InstanceId, Location, Millis, Outcome, RequestResult, Token};
use quorumfence_raft::{Clock, Runtime};

use super::{Shared, monitors, orders};
use crate::environment::AgentEnvironment;

/// Timeout for one hypervisor call.
const DEADLINE: Duration = Duration::from_secs(30);

/// Retry delay for a request that no quorum confirmed or the hypervisor did not answer.
const RETRY_UNANSWERED: Millis = Millis(1000);

/// Retry delay for a refused automatic start: its storage may not be mounted yet.
const RETRY_REFUSED: Millis = Millis(30_000);

/// How often an eviction or a release looks whether the start guard has its table.
const RETRY_GUARD: Millis = Millis(100);

/// libvirt waits 10 s for a stalled QEMU before it kills it, so this many are stopped at once. One more call must be
/// left for the inventory.
const STALLED_AT_ONCE: usize = 3;

/// libvirt may list nothing during those stops. This pause lets their results reach the log before the next ones begin.
const PAUSE_AFTER_STALLED: Duration = Duration::from_secs(2);

/// The one outgoing migration, by its request. It yields the pause before its next try, and dropping it aborts it.
type Outgoing<'a> = Option<((InstanceId, Token), BoxFuture<'a, Option<Millis>>)>;

/// What earlier tries of a request have done.
#[derive(Debug)]
struct Progress {
    first_tried: Millis,
    /// The hung guest of a reset is destroyed.
    is_destroyed: bool,
}

/// Carries out requests one after another, as libvirt's own autostart does, and a migration beside them. Only stalled
/// guests are stopped together. Never ends by itself.
pub(crate) async fn run<E: AgentEnvironment>(shared: &Shared<E>) {
    let mut custody_updates = shared.guests.custody.subscribe();
    // When a request is tried next; `None` once it is finished.
    let mut next_try: BTreeMap<(InstanceId, Token), Option<Millis>> = BTreeMap::new();
    let mut progress: BTreeMap<(InstanceId, Token), Progress> = BTreeMap::new();
    let mut outgoing: Outgoing<'_> = None;
    loop {
        let open = custody_updates.borrow_and_update().1.requests.clone();
        next_try.retain(|request, _| open.contains(request));
        progress.retain(|request, _| open.contains(request));
        shared.results().retain(|request, _| open.contains(request));
        outgoing = outgoing.filter(|(request, _)| open.contains(request));
        let now = shared.clock.now();
        let due = open
            .iter()
            .filter_map(|request| Some((*next_try.get(request).unwrap_or(&Some(Millis::ZERO)).as_ref()?, *request)));
        let mut queue = Vec::from_iter(due);
        queue.sort_by_key(|(at, _)| *at);
        let custody = shared.guests.custody();
        let is_stalled = |(at, (id, _)): &&(Millis, _)| *at <= now && custody.reactions.stalled_guests.contains(id);
        let stalled =
            Vec::from_iter(queue.iter().take_while(is_stalled).take(STALLED_AT_ONCE).map(|(_, request)| *request));
        if !stalled.is_empty() {
            let pauses =
                join_all(stalled.iter().map(|(instance, token)| evict_stalled(shared, *instance, *token))).await;
            for (request, pause) in stalled.into_iter().zip(pauses) {
                next_try.insert(request, pause.map(|pause| shared.clock.now() + pause));
            }
            continue;
        }
        let due = queue.first().copied();
        if let Some((_, (instance, token))) = due.filter(|(at, _)| *at <= now) {
            let progress =
                progress.entry((instance, token)).or_insert(Progress { first_tried: now, is_destroyed: false });
            let pause = attempt(shared, instance, token, progress, &mut outgoing).await;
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

/// Tries to stop a stalled guest and to report that, in one go. Returns the pause before the next try, if any.
async fn evict_stalled<E: AgentEnvironment>(shared: &Shared<E>, instance: InstanceId, token: Token) -> Option<Millis> {
    let mut progress = Progress { first_tried: shared.clock.now(), is_destroyed: false };
    let pause = attempt(shared, instance, token, &mut progress, &mut None).await;
    if !progress.is_destroyed {
        return pause;
    }
    let pause = attempt(shared, instance, token, &mut progress, &mut None).await;
    E::Runtime::sleep(PAUSE_AFTER_STALLED).await;
    pause
}

/// Tries a request once. Returns the pause before the next try, or `None` if it is finished or goes on in `outgoing`.
async fn attempt<'a, E: AgentEnvironment>(
    shared: &'a Shared<E>,
    instance: InstanceId,
    token: Token,
    progress: &mut Progress,
    outgoing: &mut Outgoing<'a>,
) -> Option<Millis> {
    let Some((operation, action)) = confirmed(shared, instance, token).await else {
        return Some(RETRY_UNANSWERED);
    };
    let age = shared.clock.now() - progress.first_tried;
    if let Some(delay) = action.crash_delay().filter(|delay| age < *delay) {
        return Some(delay - age);
    }
    let is_release = operation == Operation::Release;
    if (is_release || action == GuestAction::Evict) && !is_start_refused(shared, instance) {
        return Some(RETRY_GUARD);
    }
    if matches!(action, GuestAction::Reset | GuestAction::Evict) && !progress.is_destroyed {
        let Some(is_alive) = monitors::guests::is_alive(shared, instance).await else { return Some(RETRY_UNANSWERED) };
        if is_alive {
            report(shared, instance, token, "a new check did not confirm its failure, so it was left running".into());
            return None;
        }
        if shared.hypervisor.operate(instance, Operation::Destroy, DEADLINE).await != Outcome::Observed(()) {
            return Some(RETRY_UNANSWERED);
        }
        monitors::guests::destroyed(shared, instance);
        progress.is_destroyed = true;
        // A stop can take long, so what follows is confirmed again.
        return Some(Millis::ZERO);
    }
    // Its next host must get the state that it ended with. If that cannot be copied, the log keeps the guest here.
    if action == GuestAction::Evict && monitors::state_copies::is_copied(shared, instance).await == Ok(false) {
        return Some(RETRY_UNANSWERED);
    }
    if is_release {
        return release(shared, instance, token).await;
    }
    let Operation::Migrate(plan) = &operation else {
        return execute(shared, instance, token, operation, DEADLINE, action.is_automatic()).await;
    };
    if outgoing.is_some() {
        return Some(RETRY_UNANSWERED);
    }
    let deadline = DEADLINE + Duration::from(plan.migration.timeout);
    let operation = with_snapshots(shared, operation);
    *outgoing = Some(((instance, token), execute(shared, instance, token, operation, deadline, false).boxed()));
    None
}

/// Has a guest's snapshot records follow a move, if its segment opts in.
fn with_snapshots<E: AgentEnvironment>(shared: &Shared<E>, operation: Operation) -> Operation {
    if shared.disks.moves_snapshots() { Operation::WithSnapshots(Box::new(operation)) } else { operation }
}

/// Lets go of a stopped guest that the start guard refuses, once the log has the state that it ended with.
async fn release<E: AgentEnvironment>(shared: &Shared<E>, instance: InstanceId, token: Token) -> Option<Millis> {
    // It must be seen stopped first: only then can its state no longer change.
    let failure = match shared.hypervisor.operate(instance, with_snapshots(shared, Operation::Release), DEADLINE).await
    {
        Outcome::Observed(()) => match monitors::state_copies::is_copied(shared, instance).await {
            Ok(true) => String::new(),
            Ok(false) => return Some(RETRY_UNANSWERED),
            Err(why) => why,
        },
        Outcome::Refused(refusal) => shared.hypervisor.failure(instance).unwrap_or_else(|| refusal.to_string()),
        Outcome::Unknown(_) => return Some(RETRY_UNANSWERED),
    };
    report(shared, instance, token, failure);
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
    let pause = (is_automatic && !failure.is_empty()).then_some(RETRY_REFUSED);
    report(shared, instance, token, failure);
    pause
}

fn report<E: AgentEnvironment>(shared: &Shared<E>, instance: InstanceId, token: Token, failure: String) {
    tracing::info!(host = %shared.host, %instance, %token, failure, "carried out a request");
    shared.results().insert((instance, token), RequestResult { instance, token, failure });
    shared.guests.report_again();
}

/// Returns whether the start guard refuses a guest even while this agent is away. Only then does a stop prove anything.
fn is_start_refused<E: AgentEnvironment>(shared: &Shared<E>, instance: InstanceId) -> bool {
    let table = shared.hypervisor.guard_table();
    table.enforced && table.ownership(&instance, shared.boot).is_none_or(|known| known.location == Location::Undecided)
}

/// Returns what to do for a request that a quorum confirms, and the request's action.
async fn confirmed<E: AgentEnvironment>(
    shared: &Shared<E>,
    instance: InstanceId,
    token: Token,
) -> Option<(Operation, GuestAction)> {
    let record = orders::guest_record(shared, instance).await.filter(|record| record.boot == shared.boot)?;
    let action = &record.requests.iter().find(|request| request.token == token)?.action;
    let operation = match (action, &record.ownership.location) {
        (GuestAction::Tag(change), _) => Operation::Tag(change.clone()),
        (GuestAction::ConfirmDisks | GuestAction::Correct(_), _) => return None,
        (GuestAction::Shutdown, _) => Operation::Shutdown,
        (GuestAction::Destroy | GuestAction::Evict, _) => Operation::Destroy,
        (GuestAction::Migrate(_), _) if action.is_offline_migration() && record.is_owner => Operation::Release,
        // While the log lacks the current definition, the record has none.
        (GuestAction::Migrate(_), _) if action.is_offline_migration() => Operation::Define {
            definition: Some(record.definition.clone()).filter(|definition| !definition.is_empty())?,
            plan: StartPlan::of_offline_migration(&record),
        },
        (GuestAction::Migrate(migration), _) => {
            let plan = Box::new(MigrationPlan::of(migration, &record));
            if record.is_owner { Operation::Migrate(plan) } else { Operation::PrepareMigration(plan) }
        }
        // Only an operator can know that a guest which was migrated away has ended.
        (_, Location::Here) | (GuestAction::Start, Location::Migrated) => {
            Operation::Start { definition: record.definition.clone(), plan: StartPlan::of(&record) }
        }
        (
            GuestAction::Start
            | GuestAction::Autostart
            | GuestAction::Restart
            | GuestAction::AfterCrash(_)
            | GuestAction::Reset,
            _,
        ) => {
            return None;
        }
    };
    Some((operation, action.clone()))
}
