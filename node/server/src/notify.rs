//! Notifier: the leader announces incidents and findings as events, and sends events to each notification target.
//!
//! Each recipient has a cursor, which advances once a message is accepted or refused for good. So a new leader may repeat
//! a message but skips none, and no recipient waits for another. No decision waits for any of this.

mod announcer;
pub(crate) mod channel;
mod chat;
mod delivery;
mod incidents;
mod mail;
pub(crate) mod message;
mod quorum;
mod steps;
mod web;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join4;
use quorumfence_drivers::secret;
use quorumfence_machine::{Actor, Change, IntegrationId, State};
use quorumfence_node_core::environment::Environment;
use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::sleep;

use self::message::Message;
use crate::service::Node;

/// Events of this long go out together, so that a host with many guests makes few mails.
const INTERVAL: Duration = Duration::from_millis(500);

/// The announcements of this leader that the log cannot hold before cluster version 5, numbered from 1.
type Unlogged = watch::Sender<Vec<(u64, Message)>>;

/// Never returns.
pub(crate) async fn run<E: Environment>(node: Arc<Node<E>>) {
    let unlogged = Unlogged::default();
    join4(
        keep_deliveries(&node, &unlogged),
        announcer::run(&node, &unlogged),
        incidents::run(&node),
        quorum::run(&node),
    )
    .await;
}

fn leads<E: Environment>(node: &Node<E>) -> bool {
    node.controller.replica().leadership().borrow().lead_term.is_some()
}

/// Returns whether two sealed targets come from one `notify set`, whichever cluster key has sealed them.
fn is_same(one: &[u8], other: &[u8]) -> bool {
    secret::identity(one) == secret::identity(other)
}

/// Returns whether the change was committed.
async fn commit<E: Environment>(node: &Node<E>, change: Change) -> bool {
    let replica = node.controller.replica();
    let proposed = replica.propose(Actor::Controller(replica.id()), None, change).await;
    proposed.inspect_err(|error| tracing::debug!(%error, "a change of the notifier was not committed")).is_ok()
}

/// Keeps one task for each target while this controller leads, and starts it anew when its target is set again.
async fn keep_deliveries<E: Environment>(node: &Arc<Node<E>>, unlogged: &Unlogged) {
    let (mut tasks, mut running) = (JoinSet::new(), BTreeMap::<IntegrationId, (Vec<u8>, AbortHandle)>::new());
    loop {
        sleep(INTERVAL).await;
        let all = |state: &State| Vec::from_iter(state.notify_targets().cloned());
        let wanted = if leads(node) { node.controller.replica().read(all) } else { Vec::new() };
        running.retain(|id, (sealed, task)| {
            let is_wanted =
                !task.is_finished() && wanted.iter().any(|target| target.id == *id && is_same(&target.sealed, sealed));
            if !is_wanted {
                task.abort();
            }
            is_wanted
        });
        node.delivery_failures.send_modify(|failures| failures.retain(|id, _| running.contains_key(id)));
        node.assessor.deliveries_failing_since.send_modify(|began| began.retain(|id, _| running.contains_key(id)));
        while tasks.try_join_next().is_some() {}
        for target in wanted {
            running.entry(target.id.clone()).or_insert_with(|| {
                (target.sealed.clone(), tasks.spawn(delivery::run(Arc::clone(node), target, unlogged.subscribe())))
            });
        }
    }
}
