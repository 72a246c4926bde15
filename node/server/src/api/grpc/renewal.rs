//! The face to members whose certificate ends: each gets the next one for itself.

use std::sync::Arc;
use std::time::SystemTime;

use quorumfence_node_core::environment::Environment;
use quorumfence_node_pki::claims::Bearer;
use quorumfence_node_pki::identity::{Peer, is_vouched_for};
use quorumfence_node_pki::presented::Presented;
use quorumfence_proto::pb;
use tonic::{Request, Response, Status};

use super::super::Node;
use super::{caller, refusal};

/// Answers those who have a certificate that is still good, and agents within their renewal grace.
#[derive(Debug)]
pub(super) struct Face<E: Environment> {
    node: Arc<Node<E>>,
}

impl<E: Environment> Face<E> {
    pub(super) fn new(node: Arc<Node<E>>) -> Self {
        Self { node }
    }

    /// Refuses a revoked certificate, and an expired one that its agent cannot need any more.
    fn admit(&self, bearer: &Bearer, is_expired: bool) -> Result<(), Status> {
        self.node.register.admit(bearer).map_err(|revoked| Status::permission_denied(revoked.to_string()))?;
        if is_expired && self.node.register.is_superseded(bearer) {
            return Err(Status::permission_denied(format!(
                "this expired certificate is not renewed, because {0} has used a later one; if that one is lost, run 'quorumfence \
                 cert revoke {0}', and then 'quorumfence agent join --again' with a token",
                bearer.peer
            )));
        }
        Ok(())
    }
}

#[tonic::async_trait]
impl<E: Environment> pb::renewal_server::Renewal for Face<E> {
    async fn renew(&self, request: Request<pb::RenewRequest>) -> Result<Response<pb::RenewReply>, Status> {
        let expired = request.extensions().get::<Presented>().and_then(Presented::expired);
        let bearer = expired.map_or_else(|| caller::bearer(&request), Ok)?;
        let peer = &bearer.peer;
        if let Peer::Controller(_) = peer {
            return Err(Status::permission_denied("a controller signs its own certificate"));
        }
        self.admit(bearer, expired.is_some())?;
        let replica = self.node.controller.replica();
        let as_of = replica.linearizable().await.map_err(refusal::of_read)?;
        // The log may be ahead of the register, by a long time on a controller that was off.
        replica.read(|state| self.node.register.read(state));
        self.admit(bearer, expired.is_some())?;
        if let Peer::Agent(host) = peer
            && expired.is_some()
            && replica.read(|state| state.host(host).is_none())
        {
            return Err(Status::permission_denied(format!("host {host} is not in the log; join it again")));
        }
        let authority = self.node.authority()?;
        // An agent's connection outlives the authority that it was opened under.
        let chain = request.extensions().get::<Presented>().and_then(Presented::chain);
        if !chain.is_some_and(|chain| is_vouched_for(&chain, authority.certificate_pem())) {
            return Err(Status::permission_denied("the certificate's authority was retired; join again with a token"));
        }
        let signed = authority.sign(&request.get_ref().csr_pem, peer, SystemTime::now(), as_of);
        let certificate_pem = signed.map_err(|error| Status::invalid_argument(error.to_string()))?;
        match expired {
            Some(_) => tracing::warn!(%peer, ended = bearer.validity.until(), "renewed an expired certificate"),
            None => tracing::info!(%peer, "signed the next certificate of a member"),
        }
        Ok(Response::new(pb::RenewReply { certificate_pem, ca_pem: authority.certificate_pem().into() }))
    }
}
