//! Join tokens: creation, listing and revocation.

use quorumfence_machine::{Change, ClusterTime, JoinToken, JoinTokenId, JoinTokenState, Millis, RequestId, Role};
use quorumfence_node_core::environment::Environment;
use quorumfence_node_pki::token::SecretHash;
use quorumfence_proto::{convert, pb};
use sha2::{Digest, Sha256};

use super::mutation::{propose_with_reason, request_id};
use super::{Caller, Error, Node};

/// Longest life of a join token; a longer one would be a permanent credential.
const LIFE_MAX: Millis = Millis(366 * 24 * 60 * 60 * 1000);

/// Creates a join token. A retry returns the same token.
pub async fn create<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    request: pb::TokenCreateRequest,
) -> Result<pb::TokenCreateReply, Error> {
    let by = caller.authorize_change()?;
    let name = request_id(request.mutation.as_ref())?;
    let role: Role = convert::number::<pb::Role, _>(request.role, "role")?;
    let life = Millis(request.life_ms);
    if life == Millis::ZERO || life > LIFE_MAX || request.uses == 0 {
        return Err(Error::InvalidArgument(
            "a join token needs a lifetime of 1 ms to 366 days and at least one use".into(),
        ));
    }
    let (id, secret) = derive_token(node, name);
    let secret_hash = SecretHash::of(&secret).0;
    let change = Change::JoinTokenCreate { id: id.clone(), secret_hash, role, life, uses: request.uses };
    let chosen = request.remembered_as.map(|name| convert::uuid(name, "remembered_as")).transpose()?.map(RequestId);
    let proposed = node.controller.replica().propose(by, chosen.or(Some(name)), change).await;
    let (at, _) = proposed?;
    // A retry after a rotation of the cluster key derives another secret.
    if chosen.is_some() || !node.cluster_key.earlier().is_empty() {
        require_stored(node, secret_hash).await?;
    }
    let ca_fingerprint = node.authority()?.fingerprint().0.to_vec();
    Ok(pb::TokenCreateReply { at: at.0, id: id.into(), secret, ca_fingerprint })
}

/// Revokes a join token.
pub async fn revoke<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    request: pb::TokenRevokeRequest,
) -> Result<pb::MutationReply, Error> {
    let by = caller.authorize_change()?;
    let id = convert::name(request.id, "id")?;
    propose_with_reason(node, by, request.mutation.as_ref(), Change::JoinTokenRevoke { id }).await
}

/// Refuses to return a secret that was not stored: the result may be that of an earlier request with the same id.
async fn require_stored<E: Environment>(node: &Node<E>, secret_hash: [u8; 32]) -> Result<(), Error> {
    node.linearizable().await.map_err(|error| Error::OutcomeUnknown(error.to_string()))?;
    if node.controller.replica().read(|state| state.join_tokens().any(|token| token.secret_hash == secret_hash)) {
        return Ok(());
    }
    Err(Error::AlreadyExists(
        "this request was carried out before, and its token is not shown again; another --request-id makes another one"
            .into(),
    ))
}

/// Lists the retained join tokens.
pub async fn list<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    request: pb::ReadRequest,
) -> Result<pb::TokenListReply, Error> {
    caller.authorize_read()?;
    node.leader_read_barrier(request.local).await?;
    let replica = node.controller.replica();
    // Only the leader's cluster clock advances between entries; a follower uses the last entry's time.
    let now = replica.cluster_time();
    replica.read(|state| {
        let clock = now.or_else(|| state.cluster().map(|cluster| cluster.clock)).unwrap_or_default();
        Ok(pb::TokenListReply { tokens: state.join_tokens().map(|token| report(token, clock)).collect() })
    })
}

fn report(token: &JoinToken, clock: ClusterTime) -> pb::JoinTokenReport {
    let state = match token.state(clock) {
        JoinTokenState::Valid => pb::JoinTokenState::Valid,
        JoinTokenState::Revoked => pb::JoinTokenState::Revoked,
        JoinTokenState::UsedUp => pb::JoinTokenState::UsedUp,
        JoinTokenState::Expired => pb::JoinTokenState::Expired,
    };
    pb::JoinTokenReport {
        id: token.id.clone().into(),
        role: pb::Role::from(token.role).into(),
        state: state.into(),
        uses_left: token.uses_left,
        left_ms: token.ends.since(clock).0,
    }
}

/// Derives id and secret from the unguessable request id and the cluster key, which all controllers have.
///
/// A retry at any controller therefore returns the token whose hash is in the log.
fn derive_token<E: Environment>(node: &Node<E>, request: RequestId) -> (JoinTokenId, String) {
    let part = |label: &[u8]| -> String {
        let mut hash = Sha256::new();
        hash.update(node.cluster_key.expose());
        hash.update(label);
        hash.update(request.0);
        hex::encode(hash.finalize())
    };
    let id = part(b"quorumfence join token id:    ")[..8].parse().expect("hexadecimal digits are a name");
    (id, part(b"quorumfence join token secret:")[..40].to_string())
}
