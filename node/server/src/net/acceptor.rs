//! Acceptor of the cluster port: runs the TLS handshake, then dispatches to gRPC or the agent protocol.
//!
//! Work that grows with the number of hosts has its own thread: accepting, handshakes and agent connections. Only gRPC
//! connections, which carry Raft, move to the controller's runtime after their handshake.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use quorumfence_node_core::environment::Environment;
use tokio::net::TcpListener;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::sleep;
use tonic::transport::Server;
use tonic::transport::server::Connected;
use tower::service_fn;

use super::connection_limiter::{ConnectionLimiter, LimitedStream};
use super::isolated_runtime::IsolatedRuntime;
use super::tls::stream::RevocableStream;
use super::tls::{Handshakes, WAITING_MAX};
use crate::agent_protocol::server;
use crate::api::grpc::GrpcServices;
use crate::daemon::controller::Error;
use crate::service::Node;

/// An idle connection is pinged after this long.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(5);

/// A connection is closed if a ping is not answered in this time.
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(5);

/// Concurrent requests per connection; the client queues the rest.
const STREAMS_MAX: u32 = 256;

/// How often the agent thread reports that it is running.
const TICK_INTERVAL: Duration = Duration::from_millis(100);

/// Serves until `closed` is set. Agent connections and append streams then end; requests in flight may complete.
pub(crate) async fn serve<E: Environment>(
    node: &Arc<Node<E>>,
    listener: TcpListener,
    mut closed: watch::Receiver<bool>,
) -> Result<JoinSet<Result<(), tonic::transport::Error>>, Error> {
    let limiter = ConnectionLimiter::new(Arc::clone(&node.revocations));
    let isolated = IsolatedRuntime::start("lines").await.map_err(Error::Thread)?;
    let incoming = {
        let _inside = isolated.runtime().enter();
        let listener = listener.into_std().and_then(TcpListener::from_std).map_err(Error::Thread)?;
        let controller = node.controller.clone();
        let on_refusal = Box::new(move |connection: &LimitedStream, words: &str| {
            controller.note_failed_handshake(connection.peer_address().ip(), words);
        });
        Handshakes::with(limiter.incoming(listener), &node.identity, Arc::clone(&node.revocations), on_refusal)?
    };
    let (for_grpc, calls) = mpsc::channel(WAITING_MAX);
    let mut tasks = JoinSet::new();
    tasks.spawn_on(dispatch(Arc::clone(node), limiter.clone(), incoming, for_grpc), isolated.runtime());
    let controller = node.controller.clone();
    controller.note_acceptor_ran();
    let tick = async move {
        loop {
            sleep(TICK_INTERVAL).await;
            controller.note_acceptor_ran();
        }
    };
    tasks.spawn_on(tick, isolated.runtime());
    // The thread ends when the server drops this stream.
    let calls = stream::unfold((calls, tasks, isolated), |(mut calls, tasks, isolated)| async move {
        let connection = calls.recv().await?;
        if let Err(error) = connection.inner().socket().move_to_current_runtime() {
            tracing::warn!(%error, "a gRPC connection stays on the agent thread and may be slow; raise LimitNOFILE of this controller");
        }
        Some((Ok::<_, Infallible>(connection), (calls, tasks, isolated)))
    });
    let shared = Arc::new((limiter, GrpcServices::of(node, closed.clone())));
    let answer = service_fn(move |request| {
        let shared = Arc::clone(&shared);
        async move {
            let (limiter, services) = &*shared;
            Ok::<_, Infallible>(limiter.admit(services, request).await)
        }
    });
    let grpc = Server::builder()
        .http2_keepalive_interval(Some(KEEP_ALIVE_INTERVAL))
        .http2_keepalive_timeout(Some(KEEP_ALIVE_TIMEOUT))
        .max_concurrent_streams(STREAMS_MAX);
    let mut server = JoinSet::new();
    server.spawn(grpc.serve_with_incoming_shutdown(answer, calls, async move {
        if closed.wait_for(|closed| *closed).await.is_err() {
            tracing::debug!("the controller was dropped");
        }
    }));
    Ok(server)
}

/// Serves agent connections and passes the others to the gRPC server.
///
/// Runs on the agent thread: tokio prefers locally spawned tasks, so new handshakes would starve a connection that
/// was spawned from another thread.
async fn dispatch<E: Environment>(
    node: Arc<Node<E>>,
    limiter: ConnectionLimiter,
    mut incoming: Handshakes<LimitedStream>,
    for_grpc: mpsc::Sender<RevocableStream<LimitedStream>>,
) {
    let mut agents = JoinSet::new();
    while let Some(Ok(connection)) = incoming.next().await {
        while let Some(ended) = agents.try_join_next() {
            if let Err(error) = ended {
                tracing::error!(%error, "an agent connection's task panicked; this is a bug");
            }
        }
        if connection.is_agent_protocol() {
            let presented = connection.connect_info();
            limiter.register_agent_connection(&presented);
            let backlog = connection.inner().socket().backlog();
            agents.spawn(server::serve(Arc::clone(&node), presented, Box::new(connection), backlog));
        } else if for_grpc.send(connection).await.is_err() {
            return;
        }
    }
}
