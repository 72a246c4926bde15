//! The port that members call: one handshake for all, and then gRPC or an agent's line.
//!
//! What grows with the number of hosts has a thread of its own: the door, the handshakes and the lines. Only gRPC, and with it
//! consensus, comes over to the controller's runtime.

use std::convert::Infallible;
use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use futures_util::TryStreamExt;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::sleep;
use tonic::transport::Server;
use tonic::transport::server::Connected;
use tower::service_fn;

use super::apart::Apart;
use super::controller::Error;
use super::door::Door;
use super::handshakes::Handshakes;
use crate::api::grpc::Faces;
use crate::api::{Node, line};
use crate::environment::Environment;

/// A connection that is silent for this long is asked whether it lives.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(5);

/// A connection that does not answer in this time is cut.
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(5);

/// Requests over one connection at once; the caller keeps what is more until one is answered.
const STREAMS_MAX: u32 = 256;

/// How often the thread of the lines shows that it has its turn.
const PULSE: Duration = Duration::from_millis(100);

/// Serves until `closed` says so. Lines and streams of appends end then, and requests that are under way may still be answered.
pub(super) async fn serve<E: Environment>(
    node: &Arc<Node<E>>,
    listener: TcpListener,
    mut closed: watch::Receiver<bool>,
) -> Result<JoinSet<Result<(), tonic::transport::Error>>, Error> {
    let door = Door::new(Arc::clone(&node.register));
    let apart = Apart::start("lines").await.map_err(Error::Thread)?;
    let incoming = {
        let _inside = apart.runtime().enter();
        let listener = listener.into_std().and_then(TcpListener::from_std).map_err(Error::Thread)?;
        Handshakes::with(door.incoming(listener), &node.identity, Arc::clone(&node.register))?
    };
    let behind = Arc::new((door.clone(), Faces::of(node, closed.clone())));
    let (node, mut lines) = (Arc::clone(node), JoinSet::new());
    let controller = node.controller.clone();
    let pulse = async move {
        loop {
            controller.note_listening();
            sleep(PULSE).await;
        }
    };
    lines.spawn_on(pulse, apart.runtime());
    let calls = incoming.try_filter_map(move |connection| {
        while let Some(ended) = lines.try_join_next() {
            if let Err(error) = ended {
                tracing::error!(%error, "an agent's line failed by a mistake of this program");
            }
        }
        if !connection.is_line() {
            if let Err(error) = connection.below().socket().move_here() {
                tracing::warn!(%error, "a connection waits in turn with the agents' lines; raise LimitNOFILE of this controller");
            }
            return ready(Ok(Some(connection)));
        }
        let presented = connection.connect_info();
        door.note_line(&presented);
        let backlog = connection.below().socket().backlog();
        lines.spawn_on(line::serve(Arc::clone(&node), presented, Box::new(connection), backlog), apart.runtime());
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
