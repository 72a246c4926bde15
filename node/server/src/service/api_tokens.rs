//! API tokens: creation, listing, revocation, and authentication with one.

use quorumfence_machine::{ApiToken, Change, IntegrationChange, Millis, State, WallMillis};
pub use quorumfence_node_client::operation::access::hash;
use quorumfence_node_core::environment::Environment;
use quorumfence_node_pki::identity::Peer;
use quorumfence_proto::{convert, pb};
use quorumfence_raft::Clock;
use subtle::ConstantTimeEq;

use super::mutation::propose_with_reason;
use super::{Caller, Error, Node, User};

/// Longest life of a token.
const LIFE_MAX: Millis = Millis(366 * 24 * 60 * 60 * 1000);

/// Stores the hash of a token that the caller has drawn.
pub async fn create<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    request: pb::ApiTokenCreateRequest,
) -> Result<pb::MutationReply, Error> {
    let by = caller.authorize_change()?;
    let pb::ApiTokenCreateRequest { mutation, id, secret_hash, read_only, life_ms } = request;
    if !(1..=LIFE_MAX.0).contains(&life_ms) {
        return Err(Error::InvalidArgument("an API token needs a lifetime of 1 ms to 366 days".into()));
    }
    let ends_ms = node.clock.wall().0 + life_ms;
    let token = pb::ApiToken { id, secret_hash, read_only, by: Some(by.clone().into()), ends_ms };
    let change = Change::Integration(IntegrationChange::TokenCreate(token.try_into()?));
    propose_with_reason(node, by, mutation.as_ref(), change).await
}

/// Lists the tokens, with zeros for their hashes.
pub async fn list<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    request: pb::ReadRequest,
) -> Result<pb::ApiTokenListReply, Error> {
    caller.authorize_read()?;
    node.read_barrier(request.local).await?;
    let redacted = |token: &ApiToken| ApiToken { secret_hash: [0; 32], ..token.clone() }.into();
    Ok(pb::ApiTokenListReply {
        tokens: node.controller.replica().read(|state| state.api_tokens().map(redacted).collect()),
    })
}

/// Revokes a token.
pub async fn revoke<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    request: pb::IntegrationRequest,
) -> Result<pb::MutationReply, Error> {
    let by = caller.authorize_change()?;
    let change = Change::Integration(IntegrationChange::TokenRevoke(convert::name(request.id, "id")?));
    propose_with_reason(node, by, request.mutation.as_ref(), change).await
}

/// Returns the user of a valid token. No person's name has a colon, so the audit trail tells the two apart.
pub(crate) fn authenticate(state: &State, token: &str, now: WallMillis) -> Option<User> {
    let hash = hash(token);
    let found = state.api_tokens().find(|row| bool::from(row.secret_hash.ct_eq(&hash)) && now < row.ends)?;
    let name = format!("api:{}", found.id);
    Some(User { peer: if found.read_only { Peer::Reader(name) } else { Peer::Operator(name) }, as_of: None })
}
