//! gRPC adapter for the `Join` service, the only one that needs no client certificate.

use std::sync::Arc;

use quorumfence_node_core::environment::Environment;
use quorumfence_proto::pb;
use tonic::Request;

use super::{Reply, respond};
use crate::service::{Node, join};

#[derive(Debug)]
pub(super) struct JoinService<E: Environment> {
    pub(super) node: Arc<Node<E>>,
    pub(super) limiter: join::JoinLimiter,
}

#[tonic::async_trait]
impl<E: Environment> pb::join_server::Join for JoinService<E> {
    async fn authority(&self, _: Request<pb::AuthorityRequest>) -> Reply<pb::AuthorityReply> {
        respond(join::authority(&self.node))
    }

    async fn join(&self, request: Request<pb::JoinRequest>) -> Reply<pb::JoinReply> {
        respond(join::join(&self.node, &self.limiter, request.into_inner()).await)
    }
}
