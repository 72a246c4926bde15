//! The port that members call: one handshake for all, and then gRPC or an agent's line.

use std::convert::Infallible;
use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use futures_util::TryStreamExt;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tonic::transport::Server;
use tonic::transport::server::Connected;
use tower::service_fn;

use super::door::Door;
use super::handshakes::Handshakes;
use crate::api::grpc::Faces;
use crate::api::{Node, line};
use crate::cluster::identity;
use crate::environment::Environment;

/// A connection that is silent for this long is asked whether it lives.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(5);

/// A connection that does not answer in this time is cut.
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(5);

/// Requests over one connection at once; the caller keeps what is more until one is answered.
const STREAMS_MAX: u32 = 256;

/// Serves until `closed` says so. Lines end then, and requests that are under way may still be answered.
pub(super) fn serve<E: Environment>(
    node: &Arc<Node<E>>,
    listener: TcpListener,
    mut closed: watch::Receiver<bool>,
) -> Result<JoinSet<Result<(), tonic::transport::Error>>, identity::Error> {
    let door = Door::new(Arc::clone(&node.register));
    let incoming = Handshakes::with(door.incoming(listener), &node.identity, Arc::clone(&node.register))?;
    let behind = Arc::new((door.clone(), Faces::of(node, closed.clone())));
    let (node, mut lines) = (Arc::clone(node), JoinSet::new());
    let calls = incoming.try_filter_map(move |connection| {
        while let Some(ended) = lines.try_join_next() {
            if let Err(error) = ended {
                tracing::error!(%error, "an agent's line failed by a mistake of this program");
            }
        }
        if !connection.is_line() {
            return ready(Ok(Some(connection)));
        }
        let presented = connection.connect_info();
        door.note_line(&presented);
        let backlog = connection.below().backlog();
        lines.spawn(line::serve(Arc::clone(&node), presented, Box::new(connection), backlog));
        ready(Ok(None))
    });
    let answer = service_fn(move |request| {
        let behind = Arc::clone(&behind);
        async move {
            let (door, faces) = &*behind;
            Ok::<_, Infallible>(door.admit(faces, request).await)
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
