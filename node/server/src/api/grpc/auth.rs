//! gRPC authentication: identifies the caller by its client certificate, never by the message.

use quorumfence_node_pki::claims::CertClaims;
use quorumfence_node_pki::presented::PeerCredentials;
use tonic::{Request, Status};

use crate::service::Caller;

/// Returns the caller; fails without a valid certificate.
pub(super) fn caller<T>(request: &Request<T>) -> Result<Caller, Status> {
    claims(request).map(|claims| Caller::Peer(claims.peer.clone()))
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
