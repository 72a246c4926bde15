//! gRPC API: adapters from the services on the cluster port to [`crate::service`].
//!
//! A peer without a certificate passes the TLS handshake, because a joiner has none. So every method except those of
//! `Join` first authenticates its caller. The connection limiter has already refused revoked certificates.

mod auth;
mod cluster;
mod error;
mod guests;
mod health;
mod join;
mod renewal;
mod timing;

use std::convert::Infallible;
use std::fmt;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use futures_util::{FutureExt, StreamExt};
use quorumfence_node_client::renewal::RENEW_HEADER;
use quorumfence_node_core::environment::Environment;
use quorumfence_node_pki::presented::PeerCredentials;
use quorumfence_node_pki::revocation::RevocationCache;
use quorumfence_proto::pb::cluster_server::ClusterServer;
use quorumfence_proto::pb::guests_server::GuestsServer;
use quorumfence_proto::pb::join_server::JoinServer;
use quorumfence_proto::pb::renewal_server::RenewalServer;
use quorumfence_proto::pb::timing_server::TimingServer;
use quorumfence_proto::{CLUSTER_REPLY_BYTES_MAX, CONTROL_MESSAGE_BYTES_MAX, JOIN_MESSAGE_BYTES_MAX};
use quorumfence_raft::{digest_service, raft_service};
use tokio::sync::watch;
use tonic::body::Body;
use tonic::codegen::http;
use tonic::server::NamedService;
use tonic::service::interceptor::InterceptedService;
use tonic::{Request, Response, Status};
use tonic_health::pb::health_server::HealthServer;
use tower::{Service, ServiceExt};

use crate::service::join::JoinLimiter;
use crate::service::{Error, Node};

type Reply<T> = Result<Response<T>, Status>;
type ReplyStream<T> = BoxStream<'static, Result<T, Status>>;
type Handler = Box<dyn Fn(http::Request<Body>) -> BoxFuture<'static, http::Response<Body>> + Send + Sync>;

/// All services of a controller, by name.
///
/// Not tonic's `Routes`: that is a router for the web, and copies itself and each layer for every request.
pub struct GrpcServices {
    handlers: Vec<(&'static str, Handler)>,
    revocations: Arc<RevocationCache>,
}

impl GrpcServices {
    /// Returns the services of this controller. `closed` says when it stops.
    pub fn of<E: Environment>(node: &Arc<Node<E>>, closed: watch::Receiver<bool>) -> Self {
        let raft = raft_service(node.controller.replica().clone(), closed);
        let cluster = ClusterServer::new(cluster::ClusterService { node: Arc::clone(node) })
            .max_decoding_message_size(CONTROL_MESSAGE_BYTES_MAX)
            .max_encoding_message_size(CLUSTER_REPLY_BYTES_MAX);
        let join = JoinServer::new(join::JoinService { node: Arc::clone(node), limiter: JoinLimiter::default() })
            .max_decoding_message_size(JOIN_MESSAGE_BYTES_MAX);
        let reflection = tonic_reflection::server::Builder::configure()
            .register_encoded_file_descriptor_set(quorumfence_proto::DESCRIPTORS)
            .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
            .build_v1()
            .expect("the build made these descriptions");
        let handlers = vec![
            handler(InterceptedService::new(raft, with_certificates)),
            handler(InterceptedService::new(digest_service(node.controller.replica().clone()), with_certificates)),
            handler(cluster),
            handler(GuestsServer::new(guests::GuestsService { node: Arc::clone(node) })),
            handler(join),
            handler(RenewalServer::new(renewal::RenewalService { node: Arc::clone(node) })),
            handler(TimingServer::new(timing::TimingService { node: Arc::clone(node) })),
            handler(HealthServer::new(health::HealthService { node: Arc::clone(node) })),
            handler(InterceptedService::new(reflection, members_only)),
        ];
        Self { handlers, revocations: Arc::clone(&node.revocations) }
    }

    /// Hands a request to the service that its path names.
    pub async fn answer(&self, request: http::Request<Body>) -> http::Response<Body> {
        let service = request.uri().path().split('/').nth(1);
        let Some((_, handler)) = self.handlers.iter().find(|(name, _)| Some(*name) == service) else {
            return Status::unimplemented("this controller has no such service").into_http();
        };
        let mut answer = handler(request).await;
        if let Some(changed) = self.revocations.authority_changed() {
            answer.headers_mut().insert(RENEW_HEADER, changed.0.into());
        }
        answer
    }
}

impl fmt::Debug for GrpcServices {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.handlers.iter().map(|(name, _)| name)).finish()
    }
}

fn handler<S, B>(service: S) -> (&'static str, Handler)
where
    S: Service<http::Request<Body>, Response = http::Response<B>, Error = Infallible, Future: Send>,
    S: NamedService + Clone + Send + Sync + 'static,
    B: tonic::codegen::Body<Data = prost::bytes::Bytes, Error = Status> + Send + 'static,
{
    let answer = move |request| service.clone().oneshot(request).map(|Ok(answer)| answer.map(Body::new)).boxed();
    (S::NAME, Box::new(answer))
}

fn respond<T>(result: Result<T, Error>) -> Reply<T> {
    Ok(Response::new(result?))
}

fn respond_stream<T: 'static>(result: Result<BoxStream<'static, T>, Error>) -> Reply<ReplyStream<T>> {
    Ok(Response::new(result?.map(Ok).boxed()))
}

/// The services of Raft read the certificate themselves, from where tonic's own TLS would have put it.
fn with_certificates(mut request: Request<()>) -> Result<Request<()>, Status> {
    let tls = request.extensions().get::<PeerCredentials>().map(|presented| presented.tls().clone());
    request.extensions_mut().insert(tls.ok_or_else(|| Status::unauthenticated("this port speaks TLS only"))?);
    Ok(request)
}

/// Authenticates callers of third-party services, which do not do so themselves.
fn members_only(request: Request<()>) -> Result<Request<()>, Status> {
    auth::caller(&request).map(|_| request)
}
