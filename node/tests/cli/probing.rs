//! gRPC health and reflection services, which are authenticated like the rest of the port.

use std::time::Duration;

use quorumfence_machine::ControllerId;
use quorumfence_node_client::dial::connect;
use quorumfence_node_pki::identity::Peer;
use quorumfence_node_pki::operator::Context;
use quorumfence_node_pki::pin::fetch_authority;
use quorumfence_node_pki::token::JoinToken;
use tonic::transport::Channel;
use tonic::{Code, Status};
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;
use tonic_reflection::pb::v1::ServerReflectionRequest;
use tonic_reflection::pb::v1::server_reflection_client::ServerReflectionClient;
use tonic_reflection::pb::v1::server_reflection_request::MessageRequest;
use tonic_reflection::pb::v1::server_reflection_response::MessageResponse;

use super::lab::Lab;

const LIMIT: Duration = Duration::from_secs(20);

async fn health(channel: &Channel) -> Result<ServingStatus, Status> {
    let request = HealthCheckRequest { service: String::new() };
    HealthClient::new(channel.clone()).check(request).await.map(|answer| answer.get_ref().status())
}

async fn services(channel: &Channel) -> Result<Vec<String>, Status> {
    let message_request = Some(MessageRequest::ListServices(String::new()));
    let request = ServerReflectionRequest { host: String::new(), message_request };
    let mut client = ServerReflectionClient::new(channel.clone());
    let mut answers = client.server_reflection_info(tokio_stream::once(request)).await?.into_inner();
    let answer = answers.message().await?.and_then(|answer| answer.message_response);
    let Some(MessageResponse::ListServicesResponse(list)) = answer else { panic!("no list, but {answer:?}") };
    Ok(list.service.into_iter().map(|service| service.name).collect())
}

#[tokio::test]
async fn members_are_told_health_and_services_and_others_nothing() {
    let (lab, known) = Lab::with_one_controller();
    let context = Context::load(&lab.path("operator.toml")).expect("it was written");
    let tls = context.identity.client_tls(&Peer::Controller(ControllerId(1)));
    let member = connect(&known, tls, LIMIT).await.expect("it runs");
    assert_eq!(health(&member).await.expect("an answer"), ServingStatus::Serving);
    let mut told = services(&member).await.expect("an answer");
    told.sort();
    let expected = [
        "fencing.v1.Cluster",
        "fencing.v1.Digests",
        "fencing.v1.Guests",
        "fencing.v1.Join",
        "fencing.v1.Raft",
        "fencing.v1.Renewal",
        "fencing.v1.Timing",
        "grpc.health.v1.Health",
        "grpc.reflection.v1.ServerReflection",
    ];
    assert_eq!(told, expected);

    let token: JoinToken = lab.must(&["token", "create", "--role", "agent"]).trim().parse().expect("a token");
    let pinned = fetch_authority(&known, token.authority, LIMIT).await.expect("a controller");
    let stranger = connect(&known, pinned.client_tls(), LIMIT).await.expect("whoever joins gets this far");
    assert_eq!(health(&stranger).await.map_err(|status| status.code()), Err(Code::Unauthenticated));
    assert_eq!(services(&stranger).await.map_err(|status| status.code()), Err(Code::Unauthenticated));
}
