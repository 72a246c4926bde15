//! Order execution: reads an instance's holder through a quorum, and calls the hypervisor.

use std::sync::Arc;
use std::time::Duration;

use futures_util::{FutureExt, StreamExt, stream};
use quorumfence_drivers::order::{GuestControl, Hypervisor, Operation, StartOrder, StartPlan};
use quorumfence_machine::{
    Action, Doubt, GuestRecord, Holding, Input, InstanceId, InstanceState, Millis, Order, Outcome, Refusal, Token,
};
use quorumfence_raft::{Clock, Failpoint, Peer, Runtime};
use tokio::sync::mpsc;

use super::Shared;
use crate::environment::{AgentEnvironment, Link};

/// Concurrent jobs. The hypervisor has a lower limit of its own; reads from controllers are cheap.
const CONCURRENCY_MAX: usize = 16;

/// Timeout for a linearizable read through one controller.
const HOLDER_DEADLINE: Duration = Duration::from_millis(2000);

/// The same where the controller may have to ask Nova too.
const SERVER_DEADLINE: Duration = Duration::from_secs(9);

/// Timeout for one start or stop.
const EXECUTE_DEADLINE: Duration = Duration::from_secs(30);

/// Time past its deadline after which a driver call is abandoned.
const GRACE: Duration = Duration::from_millis(500);

/// Timeout for the hypervisor ping that precedes a start.
const PING_DEADLINE: Duration = Duration::from_secs(2);

/// What the agent remembers about the ordered starts of one instance.
#[derive(Debug, Default)]
pub(crate) struct StartRecord {
    plan: StartPlan,
    /// The last order that was given to the hypervisor.
    given: Option<Token>,
    /// The hypervisor's reason for the last refusal.
    pub(crate) reason: String,
}

/// An external call that an order needs.
#[derive(Debug)]
pub(crate) enum Job {
    /// Read the instance's holder.
    ReadHolder { instance: InstanceId },
    /// Execute the order on the hypervisor.
    Execute { order: Order },
}

/// Runs jobs until the agent stops.
pub(crate) async fn run<E: AgentEnvironment>(shared: Arc<Shared<E>>, jobs: mpsc::Receiver<Job>) {
    let stop = shared.stop.clone();
    let jobs = stream::unfold(jobs, |mut jobs| async move { jobs.recv().await.map(|job| (job, jobs)) });
    let all = jobs.for_each_concurrent(CONCURRENCY_MAX, |job| {
        let shared = Arc::clone(&shared);
        async move {
            let input = match job {
                Job::ReadHolder { instance } => {
                    E::pass(Failpoint::AgentBeforeHolder).await;
                    let (asked, holding) = read_holder(&shared, instance).await;
                    if let Outcome::Observed(holding) = &holding {
                        shared.starts().entry(instance).or_default().plan =
                            holding.guest.as_deref().map(StartPlan::of).unwrap_or_default();
                    }
                    E::pass(Failpoint::AgentAfterHolder).await;
                    Input::Holder { instance, asked, holding }
                }
                Job::Execute { order } => {
                    let (instance, token) = (order.instance, order.token);
                    Input::Hypervisor { instance, token, outcome: execute(&shared, order).await }
                }
            };
            shared.handle(input);
        }
    });
    tokio::select! {
        biased;
        () = stop.stopped() => {}
        () = all.boxed() => {}
    }
}

/// Tries each controller until a linearizable read succeeds. Also returns the time at which that read began.
async fn read_holder<E: AgentEnvironment>(shared: &Shared<E>, instance: InstanceId) -> (Millis, Outcome<Holding>) {
    let known = Arc::clone(&shared.controllers.borrow());
    let acknowledged =
        |peer: &Peer| shared.outbound().get(&peer.id).is_some_and(|handle| handle.acknowledged.is_some());
    let (connected, unconnected): (Vec<&Peer>, Vec<&Peer>) = known.peers.iter().partition(|peer| acknowledged(peer));
    let deadline = if is_server_in_doubt(shared, instance) { SERVER_DEADLINE } else { HOLDER_DEADLINE };
    for peer in connected.into_iter().chain(unconnected) {
        let asked = shared.clock.now();
        match shared.link.holder(peer, instance, deadline).await {
            Outcome::Observed(mut holding) => {
                if let Some(record) = holding.guest.as_deref_mut() {
                    shared.hypervisor.guard_table().complete(instance, record);
                }
                return (asked, Outcome::Observed(holding));
            }
            Outcome::Refused(refusal) => {
                tracing::warn!(host = %shared.host, controller = %peer, %refusal, "a controller refused to say who holds an instance");
            }
            Outcome::Unknown(doubt) => tracing::debug!(controller = %peer, %doubt, "no quorum answered"),
        }
    }
    (shared.clock.now(), Outcome::Unknown(Doubt::Unreachable))
}

/// Returns whether this process has ever sent the hypervisor a recovery's start of a guest.
pub(super) fn has_sent_start<E: AgentEnvironment>(shared: &Shared<E>, instance: InstanceId) -> bool {
    shared.starts().get(&instance).is_some_and(|record| record.given.is_some())
}

pub(super) fn is_server_in_doubt<E: AgentEnvironment>(shared: &Shared<E>, instance: InstanceId) -> bool {
    shared.hypervisor.guard_table().ownership(&instance, shared.boot).is_some_and(|known| known.is_server_in_doubt())
}

/// Reads through a quorum what the log says about a guest.
pub(crate) async fn guest_record<E: AgentEnvironment>(shared: &Shared<E>, instance: InstanceId) -> Option<GuestRecord> {
    match read_holder(shared, instance).await.1 {
        Outcome::Observed(holding) => holding.guest.0.map(|record| *record),
        Outcome::Refused(_) | Outcome::Unknown(_) => None,
    }
}

/// Returns whether a start can be refused because the hypervisor is down. Once it is sent, only the hypervisor knows
/// its outcome, and the guest would wait for as long as the hypervisor hangs.
async fn is_refused_unsent<E: AgentEnvironment>(shared: &Shared<E>, instance: InstanceId, token: Token) -> bool {
    let is_unsent = || shared.starts().get(&instance).is_none_or(|note| note.given != Some(token));
    if !shared.guests.custody().takes_details || !is_unsent() {
        return false;
    }
    let is_down = match shared.hypervisor.operate(instance, Operation::Ping, PING_DEADLINE).await {
        Outcome::Observed(()) => false,
        Outcome::Unknown(Doubt::Busy) => shared.activity().hypervisor_down,
        Outcome::Refused(_) | Outcome::Unknown(_) => true,
    };
    is_down && is_unsent()
}

async fn execute<E: AgentEnvironment>(shared: &Shared<E>, order: Order) -> Outcome<InstanceState> {
    let Order { token, instance, boot: _, action } = order;
    let hypervisor = &shared.hypervisor;
    let (before, after) = match &action {
        Action::Start { .. } => (Failpoint::AgentBeforeStart, Failpoint::AgentAfterStart),
        Action::Stop => (Failpoint::AgentBeforeStop, Failpoint::AgentAfterStop),
    };
    if matches!(action, Action::Start { .. }) && is_refused_unsent(shared, instance, token).await {
        shared.starts().entry(instance).or_default().reason = "its hypervisor does not answer".into();
        return Outcome::Refused(Refusal::Hypervisor);
    }
    E::pass(before).await;
    let Some(left) = shared.machine().dispatch(&instance, token, shared.clock.now()) else {
        tracing::warn!(host = %shared.host, %instance, %token, "the agent was delayed and skips this order; it is either done or must be confirmed again");
        return Outcome::Unknown(Doubt::Timeout);
    };
    let execution = async {
        match action {
            Action::Start { definition } => {
                let plan = {
                    let mut starts = shared.starts();
                    let note = starts.entry(instance).or_default();
                    note.given = Some(token);
                    note.plan.clone()
                };
                let order = StartOrder { instance, definition, token, send_within: left.into(), plan };
                let outcome = hypervisor.start(order, EXECUTE_DEADLINE).await;
                shared.starts().entry(instance).or_default().reason = hypervisor.failure(instance).unwrap_or_default();
                outcome
            }
            Action::Stop => hypervisor.stop(instance, EXECUTE_DEADLINE).await,
        }
    };
    let execution = E::Runtime::timeout(EXECUTE_DEADLINE + GRACE, execution).await;
    E::pass(after).await;
    execution.unwrap_or(Outcome::Unknown(Doubt::Timeout))
}
