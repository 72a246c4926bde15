//! gRPC adapter for the `Renewal` service, the only one that accepts an expired certificate.

use std::sync::Arc;

use quorumfence_node_core::environment::Environment;
use quorumfence_node_pki::presented::PeerCredentials;
use quorumfence_proto::pb;
use tonic::Request;

use super::{Reply, auth, respond};
use crate::service::{Node, renewal};

#[derive(Debug)]
pub(super) struct RenewalService<E: Environment> {
    pub(super) node: Arc<Node<E>>,
}

#[tonic::async_trait]
impl<E: Environment> pb::renewal_server::Renewal for RenewalService<E> {
    async fn renew(&self, request: Request<pb::RenewRequest>) -> Reply<pb::RenewReply> {
        let presented = request.extensions().get::<PeerCredentials>();
        let expired = presented.and_then(PeerCredentials::expired);
        let current = renewal::CurrentCertificate {
            claims: expired.map_or_else(|| auth::claims(&request), Ok)?,
            is_expired: expired.is_some(),
            chain: presented.and_then(PeerCredentials::chain),
        };
        respond(renewal::renew(&self.node, current, request.get_ref()).await)
    }
}
