//! gRPC adapter for the `Timing` service.

use std::sync::Arc;

use quorumfence_node_core::environment::Environment;
use quorumfence_proto::pb;
use tonic::Request;

use super::{Reply, ReplyStream, auth, respond_stream};
use crate::service::{Node, timing};

#[derive(Debug)]
pub(super) struct TimingService<E: Environment> {
    pub(super) node: Arc<Node<E>>,
}

#[tonic::async_trait]
impl<E: Environment> pb::timing_server::Timing for TimingService<E> {
    type MomentListStream = ReplyStream<pb::Moment>;

    async fn moment_list(&self, request: Request<pb::MomentListRequest>) -> Reply<Self::MomentListStream> {
        respond_stream(timing::list(&self.node, &auth::caller(&request)?, request.into_inner()))
    }
}
