//! Operations with Masakari's semantics: objects are addressed by UUID, and errors have Masakari's texts.
//!
//! Every read is linearizable. Clients send no request id, so each change gets a new one.

pub(crate) mod hosts;
pub(crate) mod ids;
pub(crate) mod notifications;
pub(crate) mod segments;

use std::fmt;

use futures_util::FutureExt;
use quorumfence_machine::{Actor, Change, Host, Rejected, RequestId, State};
use quorumfence_node_core::environment::{self, Environment};

use super::{Error, Node};

/// Runs `query` on a state that holds every acknowledged change. It must be short, because it blocks the apply loop.
async fn read<E: Environment, T>(node: &Node<E>, query: impl FnOnce(&State) -> T) -> Result<T, Error> {
    node.linearizable().await?;
    Ok(node.controller.replica().read(query))
}

/// Commits a change and returns the request id under which its result is stored.
async fn commit<E: Environment>(node: &Node<E>, by: &Actor, change: Change) -> Result<RequestId, Error> {
    let request = environment::request::<E>();
    node.controller.replica().propose(by.clone(), Some(request), change).boxed().await?;
    Ok(request)
}

/// Returns Masakari's error for a value that a field cannot have.
pub(crate) fn invalid_field(field: &str, why: impl fmt::Display) -> Error {
    Error::InvalidArgument(format!("Invalid input for field/attribute {field}. {why}"))
}

/// Words a conflict with a failure that is being handled as Masakari does. `object` is, for example, `Host <uuid>`.
fn in_use(object: &str, error: Error) -> Error {
    let Error::Rejected(Rejected::Conflict(why)) = error else { return error };
    Error::FailedPrecondition(format!("{object} can't be deleted as it is in-use to process notifications. {why}"))
}

/// Returns the host that a client means, by its agent's name or its compute service's.
fn host_named<'a>(state: &'a State, name: &str) -> Option<&'a Host> {
    let by_id = name.to_ascii_lowercase().parse().ok().and_then(|id| state.host(&id));
    by_id.or_else(|| state.hosts().find(|host| host.compute_name().eq_ignore_ascii_case(name)))
}
