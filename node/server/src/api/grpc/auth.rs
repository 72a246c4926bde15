//! gRPC authentication: identifies the caller by its client certificate, never by the message.

use quorumfence_node_pki::claims::Bearer;
use quorumfence_node_pki::presented::Presented;
use tonic::{Request, Status};

use crate::service::Caller;

/// Returns the caller; fails without a valid certificate.
pub(super) fn caller<T>(request: &Request<T>) -> Result<Caller, Status> {
    claims(request).map(|claims| Caller::Peer(claims.peer.clone()))
}

/// Returns the claims of the caller's certificate.
pub(super) fn claims<T>(request: &Request<T>) -> Result<&Bearer, Status> {
    let bearer = request.extensions().get::<Presented>().map_or(Ok(None), Presented::bearer);
    let bearer = bearer.map_err(|error| Status::unauthenticated(error.to_string()))?;
    bearer.ok_or_else(|| Status::unauthenticated("this needs a certificate of the cluster, and none was shown"))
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
