//! Cluster settings, changed by compare-and-swap.

use quorumfence_machine::{Change, Settings};
use quorumfence_node_core::environment::Environment;
use quorumfence_proto::{convert, pb};

use super::mutation::{propose, request_id};
use super::{Caller, Error, Node};

/// Replaces the settings, unless they differ from those that the operator started from.
///
/// The leader compares and serializes changes; the state machine does not compare. During a leader change two
/// conflicting changes may both succeed, and the history shows both.
pub async fn set<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    request: pb::SettingsSetRequest,
) -> Result<pb::MutationReply, Error> {
    let by = caller.authorize_change()?;
    let settings: Settings = convert::required(request.settings, "settings")?;
    let change = Change::SettingsSet { settings };
    let Some(from) = request.from else { return propose(node, by, request.mutation.as_ref(), change).await };
    let from: Settings = from.try_into()?;
    let replica = node.controller.replica();
    let leadership = replica.leadership().borrow().clone();
    if leadership.lead_term.is_none() {
        return Err(Error::NotLeader(leadership.leader));
    }
    let _guard = node.settings_lock.lock().await;
    replica.linearizable().await?;
    let name = request_id(request.mutation.as_ref())?;
    let (in_force, is_repeated) = replica.read(|state| (state.settings(), state.answered(&name).is_some()));
    if in_force != from && !is_repeated {
        let message = "the settings were changed by somebody else meanwhile, so nothing was changed; look at 'quorumfence \
                     settings show' and give the command again";
        return Err(Error::Aborted(message.into()));
    }
    propose(node, by, request.mutation.as_ref(), change).await
}
