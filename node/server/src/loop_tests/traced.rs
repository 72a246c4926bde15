//! Test of trace export to a collector.

use std::sync::{Arc, Mutex};

use axum::Router;
use axum::body::Bytes;
use axum::http::{HeaderMap, StatusCode};
use axum::routing::post;
use prost::Message;
use quorumfence_node_core::sample::{ME, host};
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use super::VM;
use super::fixture::World;
use crate::net::http::{Binding, ClientKind, Site};
use crate::telemetry::exporter::Collector;
use crate::telemetry::trace::otlp::{ExportRequest, Span};

/// A fake collector that fails the first request.
#[derive(Debug, Clone, Default)]
struct Receiver(Arc<Mutex<(u32, Vec<Span>)>>);

impl Receiver {
    fn take(&self, headers: &HeaderMap, body: Bytes) -> StatusCode {
        assert_eq!(headers["content-type"], "application/x-protobuf");
        let mut heard = self.0.lock().unwrap();
        heard.0 += 1;
        if heard.0 == 1 {
            return StatusCode::SERVICE_UNAVAILABLE;
        }
        let request = ExportRequest::decode(body).unwrap();
        let resources = request.resource_spans.into_iter();
        heard.1.extend(resources.flat_map(|resource| resource.scope_spans).flat_map(|scope| scope.spans));
        StatusCode::OK
    }

    fn names(&self) -> Vec<String> {
        let mut names: Vec<String> = self.0.lock().unwrap().1.iter().map(|span| span.name.clone()).collect();
        names.sort();
        names
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fence_is_exported_as_one_trace_despite_a_busy_collector() {
    let receiver = Receiver::default();
    let taker = receiver.clone();
    let routes = Router::new()
        .route("/v1/traces", post(move |headers: HeaderMap, body: Bytes| async move { taker.take(&headers, body) }));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = format!("http://{}/", listener.local_addr().unwrap());
    let _serving =
        Binding::New { address: endpoint.clone(), listener }.serve(None, Site::plain(routes, ClientKind::Probes));

    let mut world = World::with(&["a", "b", "c"], &[VM]).await;
    let cluster = world.controller.replica().read(|state| state.cluster().unwrap().id);
    let mut exporter = JoinSet::new();
    exporter.spawn(Collector::new(&endpoint, "test", ME).follow(world.controller.clone(), cluster, 1));
    world.silence(&host("a")).await;
    let expected = ["attempt", "fence", "recovery", "start", "switch off"];
    world.wait("all of it is told", |_| receiver.names() == expected).await;
    let spans = receiver.0.lock().unwrap().1.clone();
    assert!(spans.iter().all(|span| span.trace_id == spans[0].trace_id));
    drop(exporter);
    world.end().await;
}
