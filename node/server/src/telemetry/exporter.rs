//! Trace exporter: sends OTLP over plain HTTP. Spans contain host names but no secrets, so the collector should be
//! local or on a trusted network.

use std::time::Duration;

use prost::Message;
use quorumfence_machine::{ClusterId, ControllerId};
use quorumfence_node_core::controller::Controller;
use quorumfence_node_core::environment::Environment;
use reqwest::{Client, StatusCode, header, redirect};
use tokio::time::sleep;

use super::trace::Tracer;
use super::trace::otlp::{ExportRequest, KeyValue, Resource, ResourceSpans, ScopeSpans, Span};

/// Spans buffered while the collector is down; the oldest are dropped. A fence with its recovery has about ten.
const SPANS_MAX: usize = 4096;

/// Delay that batches spans which end close together.
const BATCH_DELAY: Duration = Duration::from_secs(1);

/// Timeout of one export request.
const EXPORT_TIMEOUT: Duration = Duration::from_secs(5);

/// Pause after a collector did not answer.
const RETRY_DELAY: Duration = Duration::from_secs(10);

/// Client of an OTLP collector.
#[derive(Debug)]
pub(crate) struct Collector {
    client: Client,
    endpoint: String,
    resource: Resource,
}

/// Why a collector did not take spans.
#[derive(Debug, thiserror::Error)]
enum Error {
    #[error("it does not answer")]
    Unreachable(#[from] reqwest::Error),
    #[error("it cannot take them now: {0}")]
    Busy(StatusCode),
    #[error("it refuses them: {0}")]
    Refused(StatusCode),
}

impl Collector {
    /// `endpoint` MUST have passed the check of the configuration.
    pub(crate) fn new(endpoint: &str, cluster_name: &str, controller: ControllerId) -> Self {
        let endpoint = format!("{}/v1/traces", endpoint.trim_end_matches('/'));
        let attributes = vec![
            KeyValue::text("service.name", "quorumfence"),
            KeyValue::text("service.namespace", cluster_name),
            KeyValue::text("service.instance.id", controller),
            KeyValue::text("service.version", env!("CARGO_PKG_VERSION")),
        ];
        quorumfence_node_pki::install_crypto();
        let client = Client::builder().no_proxy().redirect(redirect::Policy::none()).timeout(EXPORT_TIMEOUT);
        Self {
            client: client.tls_certs_only([]).build().expect("it reads no certificates"),
            endpoint,
            resource: Resource { attributes },
        }
    }

    /// Exports this controller's spans, starting at timeline event `first`, until dropped.
    ///
    /// The leader exports the root span. A leader change at that moment may leave a trace with no root, or two.
    pub(crate) async fn follow<E: Environment>(self, controller: Controller<E>, cluster: ClusterId, first: u64) {
        let mut tracer = Tracer::new(cluster, controller.replica().id());
        let leadership = controller.replica().leadership();
        let mut newest = controller.watch_timeline();
        let (mut next, mut spans, mut is_down) = (first, Vec::new(), false);
        loop {
            for moment in controller.timeline_from(next) {
                next = moment.sequence + 1;
                let leads = leadership.borrow().lead_term.is_some();
                spans.extend(tracer.take(&moment, leads));
            }
            spans.drain(..spans.len().saturating_sub(SPANS_MAX));
            match self.send(&spans).await {
                Ok(()) => (spans, is_down) = (Vec::new(), false),
                Err(error @ Error::Refused(_)) => {
                    tracing::warn!(collector = %self.endpoint, %error, spans = spans.len(), "traces are lost");
                    spans.clear();
                }
                Err(error) => {
                    if !is_down {
                        tracing::warn!(collector = %self.endpoint, %error, "the collector is unavailable; buffering traces");
                    }
                    is_down = true;
                    sleep(RETRY_DELAY).await;
                    continue;
                }
            }
            if newest.wait_for(|newest| *newest >= next).await.is_err() {
                return;
            }
            sleep(BATCH_DELAY).await;
        }
    }

    async fn send(&self, spans: &[Span]) -> Result<(), Error> {
        if spans.is_empty() {
            return Ok(());
        }
        let scope_spans = vec![ScopeSpans { spans: spans.to_vec() }];
        let resource_spans = vec![ResourceSpans { resource: Some(self.resource.clone()), scope_spans }];
        let request = self.client.post(&self.endpoint).header(header::CONTENT_TYPE, "application/x-protobuf");
        let status = request.body(ExportRequest { resource_spans }.encode_to_vec()).send().await?.status();
        match status {
            _ if status.is_success() => Ok(()),
            // The statuses that OTLP defines as retryable.
            StatusCode::TOO_MANY_REQUESTS
            | StatusCode::BAD_GATEWAY
            | StatusCode::SERVICE_UNAVAILABLE
            | StatusCode::GATEWAY_TIMEOUT => Err(Error::Busy(status)),
            _ => Err(Error::Refused(status)),
        }
    }
}
