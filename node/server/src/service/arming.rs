//! Arming and disarming the cluster.

use quorumfence_machine::health::survival::{self, Survival};
use quorumfence_machine::protection::{assess, plan_losses};
use quorumfence_machine::{Actor, Change, Cluster, Command, LogIndex, Millis, State};
use quorumfence_node_core::environment::Environment;
use quorumfence_proto::pb;

use super::mutation::{propose, reason};
use super::protection::Protection;
use super::{Caller, Error, Node};

/// Arms the cluster.
pub async fn arm<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    request: pb::Mutation,
) -> Result<pb::MutationReply, Error> {
    let by = caller.authorize_change()?;
    propose(node, by, Some(&request), Change::Arm { reason: reason(Some(&request))? }).await
}

/// Returns what the site would survive once it is armed. A cluster that was armed before gets no answer: its operator
/// may be ending an outage, and should not wait for the planner.
pub(super) async fn survival<E: Environment>(node: &Node<E>) -> Result<Vec<pb::Survival>, Error> {
    if node.controller.replica().read(|state| state.cluster().is_none_or(Cluster::was_armed)) {
        return Ok(Vec::new());
    }
    let protection = Protection::now(node).await?;
    let by = Actor::Controller(node.controller.replica().id());
    let answers = tokio::task::spawn_blocking(move || {
        let Protection { state, observations, unusable_targets, .. } = &*protection;
        let mut armed = State::clone(state);
        let at = LogIndex(armed.cluster().map_or(0, |cluster| cluster.applied.0) + 1);
        let change = Change::Arm { reason: "forecast".into() };
        armed.apply(at, &Command { by, wall: observations.wall, clock: observations.clock, request: None, change });
        survival::survival(&armed, &assess(&armed, observations, &plan_losses(&armed, unusable_targets)))
    });
    let answers = answers.await.map_err(|error| Error::Internal(format!("the forecast failed: {error}")))?;
    Ok(answers.into_iter().map(message).collect())
}

fn message(Survival { event, is_covered, outcome, offers }: Survival) -> pb::Survival {
    pb::Survival { event: event.into(), is_covered, outcome, offers: offers.iter().map(ToString::to_string).collect() }
}

/// Disarms the cluster until an operator arms it.
pub async fn disarm<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    request: pb::Mutation,
) -> Result<pb::MutationReply, Error> {
    let by = caller.authorize_change()?;
    propose(node, by, Some(&request), Change::Disarm { reason: reason(Some(&request))? }).await
}

/// Disarms the cluster for a limited time.
pub async fn disarm_for<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    request: pb::DisarmForRequest,
) -> Result<pb::MutationReply, Error> {
    let by = caller.authorize_change()?;
    let pb::DisarmForRequest { mutation, lasts_ms } = request;
    let change = Change::DisarmFor { reason: reason(mutation.as_ref())?, lasts: Millis(lasts_ms) };
    propose(node, by, mutation.as_ref(), change).await
}
