//! The cluster's policy, changed by one operator after the other.

use quorumfence_machine::{Actor, Change, Settings};
use quorumfence_node_core::environment::Environment;
use quorumfence_proto::{convert, pb, status};
use tonic::Status;

use super::super::Node;
use super::cluster::{propose, request_id};
use super::refusal;

/// Replaces the settings, unless others are in force than those that the operator changed.
///
/// The leader compares, and lets one change in after the other. The log itself does not compare: when the leader changes in
/// that very moment two operators may still pass, and the history shows both.
pub(super) async fn set<E: Environment>(
    node: &Node<E>,
    by: Actor,
    request: pb::SettingsSetRequest,
) -> Result<pb::MutationReply, Status> {
    let settings: Settings = convert::required(request.settings, "settings")?;
    let change = Change::SettingsSet { settings };
    let Some(from) = request.from else { return propose(node, by, request.mutation.as_ref(), change).await };
    let from: Settings = from.try_into()?;
    let replica = node.controller.replica();
    let leadership = replica.leadership().borrow().clone();
    if leadership.lead_term.is_none() {
        return Err(status::not_leader(leadership.leader.as_ref().map(refusal::peer)));
    }
    let _turn = node.settings_turn.lock().await;
    replica.linearizable().await.map_err(refusal::of_read)?;
    let name = request_id(request.mutation.as_ref())?;
    let (in_force, is_repeated) = replica.read(|state| (state.settings(), state.answered(&name).is_some()));
    if in_force != from && !is_repeated {
        let words = "the settings were changed by somebody else meanwhile, so nothing was changed; look at 'quorumfence \
                     settings show' and give the command again";
        return Err(Status::aborted(words));
    }
    propose(node, by, request.mutation.as_ref(), change).await
}
