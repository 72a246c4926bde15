//! The gRPC faces, all on one port.
//!
//! A peer without a certificate gets through the TLS handshake, because somebody who joins has none. So every method
//! here begins by asking [`caller`] who calls; what is not said there to be allowed is refused. Before all of them stands
//! [`certificates::admit`]: a certificate that was revoked is good for nothing.

mod agent;
mod audit;
mod authority;
mod backup;
mod caller;
mod certificates;
mod cluster;
mod enrolment;
mod events;
mod examination;
mod fences;
mod foresight;
mod health;
mod hosts;
mod instances;
mod join;
mod members;
pub(crate) mod message;
mod refusal;
mod renewal;
mod settings;
mod status;
pub(crate) mod timing;
mod tokens;
mod upgrade;

use std::sync::Arc;

use axum::middleware::from_fn_with_state;
use quorumfence_proto::pb::agent_server::AgentServer;
use quorumfence_proto::pb::cluster_server::ClusterServer;
use quorumfence_proto::pb::join_server::JoinServer;
use quorumfence_proto::pb::renewal_server::RenewalServer;
use quorumfence_proto::pb::timing_server::TimingServer;
use quorumfence_proto::{CLUSTER_REPLY_BYTES_MAX, CONTROL_MESSAGE_BYTES_MAX, JOIN_MESSAGE_BYTES_MAX};
use quorumfence_raft::raft_service;
use tonic::service::Routes;
use tonic::service::interceptor::InterceptedService;
use tonic::{Request, Status};
use tonic_health::pb::health_server::HealthServer;

use super::Node;
use crate::environment::Environment;

/// The header of an answer that names the entry which last changed the authority. People send no heartbeats: so they hear of it.
pub(crate) const RENEW_HEADER: &str = "quorumfence-renew";

/// Returns all services of a controller.
pub fn routes<E: Environment>(node: &Arc<Node<E>>) -> Routes {
    let cluster = ClusterServer::new(cluster::Face::new(Arc::clone(node)))
        .max_decoding_message_size(CONTROL_MESSAGE_BYTES_MAX)
        .max_encoding_message_size(CLUSTER_REPLY_BYTES_MAX);
    let agent = AgentServer::new(agent::Face::new(Arc::clone(node)))
        .max_decoding_message_size(CONTROL_MESSAGE_BYTES_MAX)
        .max_encoding_message_size(CONTROL_MESSAGE_BYTES_MAX);
    let join = JoinServer::new(join::Face::new(Arc::clone(node))).max_decoding_message_size(JOIN_MESSAGE_BYTES_MAX);
    let reflection = tonic_reflection::server::Builder::configure()
        .register_encoded_file_descriptor_set(quorumfence_proto::DESCRIPTORS)
        .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
        .build_v1()
        .expect("the build made these descriptions");
    let routes = Routes::new(raft_service(node.controller.replica().clone()))
        .add_service(cluster)
        .add_service(agent)
        .add_service(join)
        .add_service(RenewalServer::new(renewal::Face::new(Arc::clone(node))))
        .add_service(TimingServer::new(timing::Clockwork::new(Arc::clone(node))))
        .add_service(HealthServer::new(health::Face::new(Arc::clone(node))))
        .add_service(InterceptedService::new(reflection, members_only));
    let register = Arc::clone(&node.register);
    routes.into_axum_router().layer(from_fn_with_state(register, certificates::admit)).into()
}

/// Guards what is served by somebody else's code, which asks nobody who calls.
fn members_only(request: Request<()>) -> Result<Request<()>, Status> {
    caller::member(&request).map(|_| request)
}
