//! Standard gRPC health service (`grpc.health.v1`), for clients and load balancers.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{FutureExt, Stream, stream};
use quorumfence_node_core::environment::Environment;
use quorumfence_raft::Runtime;
use tonic::{Request, Response, Status};
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_server::Health;
use tonic_health::pb::{HealthCheckRequest, HealthCheckResponse};

use super::super::health::Monitored;
use super::auth;
use crate::service::Node;

/// How often `Watch` checks for a change.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Reports this controller's readiness to cluster members.
#[derive(Debug)]
pub(super) struct HealthService<E: Environment> {
    pub(super) node: Arc<Node<E>>,
}

#[tonic::async_trait]
impl<E: Environment> Health for HealthService<E> {
    type WatchStream = Pin<Box<dyn Stream<Item = Result<HealthCheckResponse, Status>> + Send>>;

    async fn check(&self, request: Request<HealthCheckRequest>) -> Result<Response<HealthCheckResponse>, Status> {
        admit(&request)?;
        Ok(Response::new(response(status(&self.node).await)))
    }

    async fn watch(&self, request: Request<HealthCheckRequest>) -> Result<Response<Self::WatchStream>, Status> {
        admit(&request)?;
        let node = Arc::clone(&self.node);
        Ok(Response::new(Box::pin(stream::unfold((node, None), |(node, last_sent)| async move {
            let current = changed(&node, last_sent).boxed().await;
            Some((Ok(response(current)), (node, Some(current))))
        }))))
    }
}

fn admit(request: &Request<HealthCheckRequest>) -> Result<(), Status> {
    auth::caller(request)?;
    if request.get_ref().service.is_empty() {
        return Ok(());
    }
    Err(Status::not_found("health is reported only for the whole controller; leave the service name empty"))
}

/// Runs the same checks as `/readyz`.
async fn status<E: Environment>(node: &Node<E>) -> ServingStatus {
    let is_ready = node.ready().await.iter().all(|check| check.failure.is_none());
    if is_ready { ServingStatus::Serving } else { ServingStatus::NotServing }
}

/// Waits until the status differs from the last one sent.
async fn changed<E: Environment>(node: &Node<E>, last_sent: Option<ServingStatus>) -> ServingStatus {
    loop {
        let current = status(node).await;
        if last_sent != Some(current) {
            return current;
        }
        E::Runtime::sleep(POLL_INTERVAL).await;
    }
}

fn response(status: ServingStatus) -> HealthCheckResponse {
    HealthCheckResponse { status: status.into() }
}
