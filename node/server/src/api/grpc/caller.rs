//! Who calls, from the certificate and never from the message.

use quorumfence_machine::Actor;
use quorumfence_node_pki::claims::Bearer;
use quorumfence_node_pki::identity::Peer;
use quorumfence_node_pki::presented::Presented;
use tonic::{Request, Status};

/// Returns the operator who calls; refuses everybody else.
pub(super) fn operator<T>(request: &Request<T>) -> Result<Actor, Status> {
    match member(request)? {
        Peer::Operator(name) => Ok(Actor::Operator(name)),
        reader @ Peer::Reader(_) => Err(Status::permission_denied(format!(
            "the certificate of {reader} is for looking only, so nothing was done; ask an operator, or join as one with a token \
             of 'quorumfence token create --role operator'"
        ))),
        other @ (Peer::Controller(_) | Peer::Agent(_)) => Err(not_a_person(&other)),
    }
}

/// Refuses everybody but those who may look: operators and readers.
pub(super) fn person<T>(request: &Request<T>) -> Result<(), Status> {
    match member(request)? {
        Peer::Operator(_) | Peer::Reader(_) => Ok(()),
        other @ (Peer::Controller(_) | Peer::Agent(_)) => Err(not_a_person(&other)),
    }
}

/// Returns the member who calls; refuses whoever shows no certificate.
pub(super) fn member<T>(request: &Request<T>) -> Result<Peer, Status> {
    bearer(request).map(|bearer| bearer.peer.clone())
}

/// The same, with all that the certificate says.
pub(super) fn bearer<T>(request: &Request<T>) -> Result<&Bearer, Status> {
    let bearer = request.extensions().get::<Presented>().map_or(Ok(None), Presented::bearer);
    let bearer = bearer.map_err(|error| Status::unauthenticated(error.to_string()))?;
    bearer.ok_or_else(|| Status::unauthenticated("this needs a certificate of the cluster, and none was shown"))
}

fn not_a_person(other: &Peer) -> Status {
    Status::permission_denied(format!("this is for operators, and the certificate is {other}'s"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn somebody_without_a_certificate_is_nobody() {
        let request = Request::new(());
        let refused =
            [operator(&request).map(drop), person(&request), bearer(&request).map(drop), member(&request).map(drop)];
        for refused in refused {
            assert_eq!(refused.expect_err("nobody may").code(), tonic::Code::Unauthenticated);
        }
    }
}
