//! gRPC authentication: identifies the caller by its client certificate, never by the message.

use quorumfence_machine::{Actor, LogIndex};
use quorumfence_node_client::client::DELEGATION_HEADER;
use quorumfence_node_core::environment::Environment;
use quorumfence_node_pki::claims::CertClaims;
use quorumfence_node_pki::identity::Peer;
use quorumfence_node_pki::presented::PeerCredentials;
use quorumfence_proto::pb;
use tonic::{Request, Status};

use crate::service::{Caller, Node, User};

/// Returns the caller; fails without a valid certificate.
pub(super) fn caller<T>(request: &Request<T>) -> Result<Caller, Status> {
    claims(request).map(|claims| Caller::Peer(claims.peer.clone()))
}

/// Like [`caller`], but a controller may call for a user of its console or REST API.
///
/// That gives a controller no new right: it holds the CA's key, and could sign a certificate for any name.
pub(super) fn user<T, E: Environment>(node: &Node<E>, request: &Request<T>) -> Result<Caller, Status> {
    let caller = caller(request)?;
    let Some(header) = request.metadata().get_bin(DELEGATION_HEADER) else { return Ok(caller) };
    if !matches!(caller, Caller::Peer(Peer::Controller(_))) {
        return Err(Status::permission_denied("only a controller may call on behalf of a user"));
    }
    let user = header.to_bytes().ok().and_then(|bytes| {
        let pb::Delegation { user, as_of } = prost::Message::decode(bytes).ok()?;
        Some(User { peer: Actor::try_from(user?).ok()?.into(), as_of: as_of.map(LogIndex) })
    });
    let user = user.ok_or_else(|| Status::invalid_argument("the delegation header is malformed"))?;
    if node.controller.replica().read(|state| user.is_revoked(state)) {
        return Err(Status::permission_denied(format!("the certificate of {} was revoked", user.peer)));
    }
    Ok(Caller::Peer(user.peer))
}

/// Returns the claims of the caller's certificate.
pub(super) fn claims<T>(request: &Request<T>) -> Result<&CertClaims, Status> {
    let claims = request.extensions().get::<PeerCredentials>().map_or(Ok(None), PeerCredentials::claims);
    let claims = claims.map_err(|error| Status::unauthenticated(error.to_string()))?;
    claims.ok_or_else(|| Status::unauthenticated("this needs a certificate of the cluster, and none was shown"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_without_a_certificate_is_unauthenticated() {
        let request = Request::new(());
        for refused in [caller(&request).map(drop), claims(&request).map(drop)] {
            assert_eq!(refused.expect_err("it is refused").code(), tonic::Code::Unauthenticated);
        }
    }
}
