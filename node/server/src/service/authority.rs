//! Certificate authority (CA): status and rotation.

use std::path::Path;
use std::sync::Arc;
use std::time::SystemTime;

use quorumfence_drivers::secret::Secret;
use quorumfence_machine::{Actor, AuthorityStep, Change};
use quorumfence_node_core::environment::Environment;
use quorumfence_node_pki::authority;
use quorumfence_node_pki::authority::Authority;
use quorumfence_node_pki::external_ca::checked_certificate;
use quorumfence_proto::pb;

use super::mutation::{propose, request_id};
use super::{Caller, Error, Node};

/// Members in one entry. Even with the longest names, this is far below the size limit of an entry.
const MEMBERS_PER_ENTRY: usize = 1024;

impl<E: Environment> Node<E> {
    /// Returns the authority that signs, as far as this controller has applied the log.
    pub(crate) fn authority(&self) -> Result<Arc<Authority>, Error> {
        let authority = self.controller.replica().read(|state| self.signer.authority(state, &self.cluster_key));
        authority.map_err(|error| Error::Unavailable(error.to_string()))
    }

    /// Records in the log which members have presented a certificate of the new CA to this controller.
    ///
    /// Having signed one proves nothing: the reply may have been lost, or the member's disk full.
    pub(crate) async fn record_renewals(&self) -> Result<(), Error> {
        let replica = self.controller.replica();
        let (begun, mut members) = replica.read(|state| (state.authority().map(|row| row.changed), state.unrenewed()));
        let Some(begun) = begun.filter(|_| !members.is_empty()) else { return Ok(()) };
        let (shown, own) = (self.revocations.shown(), self.identity.get());
        members.retain(|member| {
            let peer = member.clone().into();
            let claims =
                if *own.peer() == peer { Some(own.claims()) } else { shown.get(&peer).map(|last| &last.claims) };
            claims.is_some_and(|claims| claims.as_of >= begun)
        });
        for members in members.chunks(MEMBERS_PER_ENTRY) {
            let change = Change::Authority(AuthorityStep::Shown { begun, members: members.into() });
            replica.propose(Actor::Controller(replica.id()), None, change).await?;
        }
        Ok(())
    }
}

/// Returns the CA's fingerprints and the members that have yet to renew.
pub async fn show<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    request: pb::ReadRequest,
) -> Result<pb::AuthorityShowReply, Error> {
    caller.authorize_read()?;
    node.read_barrier(request.local).await?;
    let authority = node.authority()?;
    Ok(pb::AuthorityShowReply {
        fingerprint: authority.fingerprint().to_string(),
        old_fingerprint: authority.old().map(|old| old.to_string()),
        unrenewed: node.controller.replica().read(|state| state.unrenewed().into_iter().map(Into::into).collect()),
    })
}

/// Begins a rotation. A retry gets the first answer, although its CA is already the current one.
pub async fn rotate<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    request: pb::AuthorityRotateRequest,
) -> Result<pb::MutationReply, Error> {
    let by = caller.authorize_change()?;
    node.leader_read_barrier(false).await?;
    let name = request_id(request.mutation.as_ref())?;
    if let Some(first) = node.controller.replica().read(|state| state.answered(&name).cloned()) {
        let reply = first.reply?;
        return Ok(pb::MutationReply { at: first.at.0, reply: Some(reply.into()) });
    }
    step(node, by, request.mutation.as_ref(), begin_rotation(node, request.brought)?).await
}

/// Ends a rotation by retiring the old CA.
pub async fn retire<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    request: pb::Mutation,
) -> Result<pb::MutationReply, Error> {
    let by = caller.authorize_change()?;
    node.leader_read_barrier(false).await?;
    node.record_renewals().await?;
    step(node, by, Some(&request), Change::Authority(AuthorityStep::Retire)).await
}

/// Returns the change that lets the next authority sign.
pub(super) fn begin_rotation<E: Environment>(
    node: &Node<E>,
    brought: Option<pb::ClearAuthority>,
) -> Result<Change, Error> {
    let unusable = |error: authority::Error| Error::InvalidArgument(error.to_string());
    let now = SystemTime::now();
    let next = match brought {
        Some(brought) => {
            let pem = checked_certificate(Path::new("field 'ca_pem'"), &brought.ca_pem, now);
            let pem = pem.map_err(|error| Error::InvalidArgument(error.to_string()))?;
            Authority::from_pem(&pem, &Secret::new(brought.ca_key_pem))
        }
        None => Authority::create(&node.description.cluster, now),
    };
    let next = next.map_err(unusable)?;
    let after = node.controller.replica().read(|state| state.authority().map(|row| row.changed));
    let bridge = node.authority()?.cross_sign(&next, now).map_err(unusable)?;
    let seen = node.revocations.shown().into_keys().map(Actor::from);
    let people = seen.filter(|member| matches!(member, Actor::Operator(_) | Actor::Reader(_))).collect();
    let next = next.seal(&node.cluster_key).map_err(unusable)?;
    Ok(Change::Authority(AuthorityStep::Begin { next, bridge, after, people }))
}

/// Commits a rotation step and refreshes the revocation cache, so that this reply already asks the operator to renew.
async fn step<E: Environment>(
    node: &Node<E>,
    by: Actor,
    mutation: Option<&pb::Mutation>,
    change: Change,
) -> Result<pb::MutationReply, Error> {
    let reply = propose(node, by, mutation, change).await?;
    node.controller.replica().read(|state| node.revocations.read(state));
    Ok(reply)
}
