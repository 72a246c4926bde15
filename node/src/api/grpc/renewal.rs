//! The face to members whose certificate ends: each gets the next one for itself.

use std::sync::Arc;
use std::time::SystemTime;

use quorumfence_proto::pb;
use tonic::{Request, Response, Status};

use super::super::Node;
use super::{caller, refusal};
use crate::cluster::identity::{Peer, is_vouched_for};
use crate::cluster::presented::Presented;
use crate::environment::Environment;

/// Answers those who have a certificate that is still good.
#[derive(Debug)]
pub(super) struct Face<E: Environment> {
    node: Arc<Node<E>>,
}

impl<E: Environment> Face<E> {
    pub(super) fn new(node: Arc<Node<E>>) -> Self {
        Self { node }
    }
}

#[tonic::async_trait]
impl<E: Environment> pb::renewal_server::Renewal for Face<E> {
    async fn renew(&self, request: Request<pb::RenewRequest>) -> Result<Response<pb::RenewReply>, Status> {
        let peer = caller::member(&request)?;
        if let Peer::Controller(_) = peer {
            return Err(Status::permission_denied("a controller signs its own certificate"));
        }
        let replica = self.node.controller.replica();
        let as_of = replica.linearizable().await.map_err(refusal::of_read)?;
        // Whoever was refused by then is told so by the door; here the log may be a moment ahead of it.
        replica.read(|state| self.node.register.read(state));
        if self.node.register.admit(caller::bearer(&request)?).is_err() {
            return Err(Status::permission_denied("the certificate was revoked a moment ago"));
        }
        let authority = self.node.authority()?;
        // An agent's connection outlives the authority that it was opened under.
        let chain = request.extensions().get::<Presented>().and_then(Presented::chain);
        if !chain.is_some_and(|chain| is_vouched_for(&chain, authority.certificate_pem())) {
            return Err(Status::permission_denied("the certificate's authority was retired; join again with a token"));
        }
        let signed = authority.sign(&request.get_ref().csr_pem, &peer, SystemTime::now(), as_of);
        let certificate_pem = signed.map_err(|error| Status::invalid_argument(error.to_string()))?;
        tracing::info!(%peer, "signed the next certificate of a member");
        Ok(Response::new(pb::RenewReply { certificate_pem, ca_pem: authority.certificate_pem().into() }))
    }
}
