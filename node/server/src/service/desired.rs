//! Desired states for clients: what each protected guest should do, and its next step.

use futures_util::stream::{self, BoxStream};
use quorumfence_machine::InstanceId;
use quorumfence_node_core::controller::listed_servers;
use quorumfence_node_core::environment::Environment;
use quorumfence_proto::{convert, pb};

use super::protection::{self, Protection};
use super::{Caller, Error, Node};

/// Lists the desired state of one guest, or those of all.
pub(crate) async fn list<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    request: pb::DesiredStatesRequest,
) -> Result<BoxStream<'static, pb::DesiredStateReport>, Error> {
    let only = request.instance.map(|id| convert::uuid(id, "instance").map(InstanceId)).transpose()?;
    // Only the leader knows the cluster's time between two entries, and an assessment has asked it.
    let protection = protection::read(node, caller, request.local).await?;
    let guests = match only {
        Some(id) => vec![id],
        None => protection.state.desired_states().map(|desired| desired.instance).collect(),
    };
    Ok(Box::pin(stream::iter(guests.into_iter().filter_map(move |id| report(&protection, id)))))
}

/// Returns nothing for a guest that is not protected. The log also has records of such servers.
pub(crate) fn report(protection: &Protection, id: InstanceId) -> Option<pb::DesiredStateReport> {
    if protection.listing.servers.get(&id).is_some_and(|listed| !listed_servers::takes_part(listed)) {
        return None;
    }
    let report = protection.state.describe_desired_state(id, protection.observations.clock)?;
    let now = protection.observations.wall.0;
    let leftovers =
        protection.state.instance(&id).into_iter().flat_map(|guest| protection.state.hosts_with_leftover(guest));
    Some(pb::DesiredStateReport {
        instance: id.0.into(),
        should_run: report.should_run,
        since_ms: report.since.0,
        why: report.why.into(),
        down_since_ms: report.down_since.map(|since| since.0),
        down_because: report.down_because,
        next_step: report.next_step,
        next_step_ms: report.next_step_in.map(|wait| now.saturating_add(wait.0)),
        now_ms: now,
        leftovers_on: leftovers.map(ToString::to_string).collect(),
    })
}
