//! gRPC adapter for the `Guests` service.

use std::sync::Arc;

use quorumfence_node_core::environment::Environment;
use quorumfence_proto::pb;
use tonic::Request;

use super::{Reply, ReplyStream, auth, respond_stream};
use crate::service::{Node, desired, segments};

#[derive(Debug)]
pub(super) struct GuestsService<E: Environment> {
    pub(super) node: Arc<Node<E>>,
}

#[tonic::async_trait]
impl<E: Environment> pb::guests_server::Guests for GuestsService<E> {
    type DesiredStatesStream = ReplyStream<pb::DesiredStateReport>;

    async fn desired_states(&self, request: Request<pb::DesiredStatesRequest>) -> Reply<Self::DesiredStatesStream> {
        let caller = auth::user(&self.node, &request)?;
        respond_stream(desired::list(&self.node, &caller, request.into_inner()).await)
    }

    type DefinitionOptionsStream = ReplyStream<pb::SegmentDefinitions>;

    async fn definition_options(
        &self,
        request: Request<pb::DefinitionOptionsRequest>,
    ) -> Reply<Self::DefinitionOptionsStream> {
        let caller = auth::user(&self.node, &request)?;
        respond_stream(segments::definition_options(&self.node, &caller, request.into_inner()).await)
    }

    type RecoverySwitchesStream = ReplyStream<pb::SegmentSwitches>;

    async fn recovery_switches(
        &self,
        request: Request<pb::RecoverySwitchesRequest>,
    ) -> Reply<Self::RecoverySwitchesStream> {
        let caller = auth::user(&self.node, &request)?;
        respond_stream(segments::recovery_switches(&self.node, &caller, request.into_inner()).await)
    }
}
