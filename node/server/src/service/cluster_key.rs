//! The cluster key: its status, the start of a rotation, and the handover of a new key to another controller.

use quorumfence_machine::{Change, KeyRotation, KeyStep, State};
use quorumfence_node_core::environment::Environment;
use quorumfence_node_pki::identity::Peer;
use quorumfence_proto::{convert, pb};

use super::mutation::propose_with_reason;
use super::{Caller, Error, Node};

/// Earlier keys are kept for older backups, in a file whose size is limited.
const ROTATIONS_MAX: usize = 1000;

/// Returns the key's fingerprint, and what a rotation waits for.
pub async fn show<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    request: pb::ReadRequest,
) -> Result<pb::ClusterKeyShowReply, Error> {
    caller.authorize_read()?;
    node.read_barrier(request.local).await?;
    Ok(node.controller.replica().read(|state| {
        let rotation = state.key_rotation();
        pb::ClusterKeyShowReply {
            key: rotation.and_then(|rotation| rotation.key).unwrap_or_else(|| node.cluster_key.id()).0.into(),
            stage: rotation.map(|rotation| pb::KeyStage::from(rotation.stage).into()),
            unready: state.unready_for_key().into_iter().map(|controller| controller.0).collect(),
        }
    }))
}

/// Begins a rotation.
pub async fn rotate<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    request: pb::Mutation,
) -> Result<pb::MutationReply, Error> {
    let by = caller.authorize_change()?;
    if node.cluster_key.earlier().len() >= ROTATIONS_MAX {
        let why =
            format!("the cluster key was replaced {ROTATIONS_MAX} times, which is the limit; nothing was changed");
        return Err(Error::FailedPrecondition(why));
    }
    propose_with_reason(node, by, Some(&request), Change::Key(KeyStep::Begin)).await
}

/// Hands the key of a rotation to a controller of this cluster.
pub async fn fetch<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    request: pb::ClusterKeyFetchRequest,
) -> Result<pb::ClearKey, Error> {
    let Caller::Peer(Peer::Controller(asker)) = caller else {
        return Err(Error::PermissionDenied("this is for controllers; the key is in their data directories".into()));
    };
    let wanted = convert::key_id(request.key, "key")?;
    // The certificate of a controller outlives its removal, which may be the reason for this rotation.
    node.linearizable().await?;
    let is_member = |state: &State| state.controllers().any(|controller| controller.id == *asker);
    if !node.controller.replica().read(is_member) {
        return Err(Error::PermissionDenied(format!("{asker} is no controller of this cluster any more")));
    }
    let is_named = |rotation: &KeyRotation| [rotation.key, rotation.next].contains(&Some(wanted));
    let is_current = node.controller.replica().read(|state| state.key_rotation().is_some_and(is_named));
    let key = node.cluster_key.only(wanted).filter(|_| is_current);
    let key = key.ok_or_else(|| Error::NotFound(format!("it does not have cluster key {wanted}")))?;
    tracing::info!(controller = %asker, key = %wanted, "handed a cluster key to another controller");
    Ok(pb::ClearKey { key: key.expose().into() })
}
