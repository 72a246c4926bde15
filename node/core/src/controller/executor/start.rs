//! Start order: resent until the target's agent answers; the answer is then committed.

use std::sync::Arc;
use std::time::Duration;

use quorumfence_drivers::hypervisor::describe::one_line;
use quorumfence_machine::{Action, Added, Answer, Change, Event, HostId, Order, Outcome, StartWork, State};
use quorumfence_raft::{Clock, Failpoint, Runtime};
use tokio::sync::mpsc;

use super::log;
use crate::controller::{OrderKey, Shared, TimelineKind};
use crate::environment::Environment;

/// An order without an answer is sent again after this long.
const RESEND: Duration = Duration::from_millis(1000);

/// Poll interval while the agent is not connected.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Carries out one assignment.
pub(crate) async fn run<E: Environment>(shared: Arc<Shared<E>>, work: StartWork) {
    let StartWork { token, instance, host, boot, definition } = work;
    let order = Order { token, instance, boot, action: Action::Start { definition } };
    E::pass(Failpoint::StartBeforeOrder).await;
    let Answer { outcome, reason, .. } = send_until_answered(&shared, &host, &order).await;
    E::pass(Failpoint::StartBeforeResult).await;
    shared.note(
        &host,
        Some(token),
        TimelineKind::StartAnswered { instance, to: host.clone(), outcome: outcome.clone() },
    );
    let reason = if shared.replica.read(State::guards_guests) { one_line(&reason) } else { String::new() };
    log::report_result(&shared, Change::RecoveryResult { instance, token, outcome, reason: Added(reason) }).await;
}

/// Resends an order until the agent's answer has a known outcome.
pub(super) async fn send_until_answered<E: Environment>(
    shared: &Arc<Shared<E>>,
    host: &HostId,
    order: &Order,
) -> Answer {
    let mut answers = AnswerWaiter::begin(shared, host, order);
    let mut is_noted = false;
    loop {
        if !shared.order(host, order.clone()) {
            E::Runtime::sleep(POLL_INTERVAL).await;
            continue;
        }
        if !is_noted {
            note_order(shared, host, order);
            is_noted = true;
        }
        let answer = E::Runtime::timeout(RESEND, answers.next()).await;
        match answer {
            Ok(answer @ Answer { outcome: Outcome::Observed(_) | Outcome::Refused(_), .. }) => return answer,
            Ok(Answer { outcome: Outcome::Unknown(doubt), .. }) => {
                tracing::info!(%host, instance = %order.instance, token = %order.token, %doubt, "the agent does not know the outcome; the order is sent again");
                E::Runtime::sleep(RESEND).await;
            }
            Err(_) => {}
        }
    }
}

fn note_order<E: Environment>(shared: &Shared<E>, host: &HostId, order: &Order) {
    let Order { token, instance, action, .. } = order;
    match action {
        Action::Start { .. } => {}
        Action::Stop => return,
    }
    tracing::info!(%host, %instance, %token, "start ordered");
    let owner = shared.replica.read(|state| state.instance(instance).map(|row| row.owner.clone()));
    let owner = owner.unwrap_or_else(|| host.clone());
    let proof = shared.timeline.committed_at(&owner, |event| matches!(event, Event::HostFenced { .. }));
    let since_proof = proof.map(|proof| shared.clock.now() - proof);
    shared.note(
        &owner,
        Some(*token),
        TimelineKind::StartOrdered { instance: *instance, to: host.clone(), since_proof },
    );
}

/// A registration for an agent's answer. Dropping it unregisters.
struct AnswerWaiter<E: Environment> {
    shared: Arc<Shared<E>>,
    key: OrderKey,
    sender: mpsc::Sender<Answer>,
    answers: mpsc::Receiver<Answer>,
}

impl<E: Environment> AnswerWaiter<E> {
    fn begin(shared: &Arc<Shared<E>>, host: &HostId, order: &Order) -> Self {
        let key = OrderKey { host: host.clone(), instance: order.instance, token: order.token };
        let (sender, answers) = mpsc::channel(1);
        shared.local().waiting.insert(key.clone(), sender.clone());
        Self { shared: Arc::clone(shared), key, sender, answers }
    }

    async fn next(&mut self) -> Answer {
        self.answers.recv().await.expect("the waiter holds a sender")
    }
}

impl<E: Environment> Drop for AnswerWaiter<E> {
    fn drop(&mut self) {
        let mut local = self.shared.local_for_cleanup();
        let is_mine = local.waiting.get(&self.key).is_some_and(|sender| sender.same_channel(&self.sender));
        if is_mine {
            local.waiting.remove(&self.key);
        }
    }
}
