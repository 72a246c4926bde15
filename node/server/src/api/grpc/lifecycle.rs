//! Checks on operators' orders about a host: fence, cancel, power on, end of quarantine, removal.

use quorumfence_machine::{HostId, HostStep, Millis};
use quorumfence_node_core::environment::Environment;
use quorumfence_proto::pb;
use tonic::Status;

use super::super::Node;
use super::cluster::checked_reason;

/// Refuses the steps of controllers, since a made-up result would count as proof, and unusable reasons.
pub(super) fn check_step(step: &HostStep) -> Result<(), Status> {
    if !step.is_for_operators() {
        return Err(Status::invalid_argument("field 'step': only controllers take this step"));
    }
    own_reason(step).map(checked_reason).transpose().map(drop)
}

/// Drops the request's reason if the step records one itself.
pub(super) fn with_one_reason(mut mutation: pb::Mutation, step: &HostStep) -> pb::Mutation {
    if own_reason(step).is_some() {
        mutation.reason.clear();
    }
    mutation
}

fn own_reason(step: &HostStep) -> Option<&str> {
    if let HostStep::Fence { reason, .. } | HostStep::Cancel { reason } = step { Some(reason) } else { None }
}

/// Returns the time from the last entry until the host's power job may start.
pub(super) fn power_delay<E: Environment>(node: &Node<E>, host: &HostId) -> Millis {
    let delay = node.controller.replica().read(|state| {
        let work = state.power_work(state.host(host)?)?;
        Some(work.not_before.since(state.cluster()?.clock))
    });
    delay.unwrap_or_default()
}
