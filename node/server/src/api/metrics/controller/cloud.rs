//! Metrics of Nova's servers, and of requests to Nova and Keystone.

use quorumfence_drivers::hypervisor::nova::traffic::{BOUNDS_SECONDS, Traffic};
use quorumfence_node_client::view::server::{STATES, state_name};
use quorumfence_node_core::environment::Environment;
use quorumfence_proto::pb;

use super::{Metric, MetricType, Scrape};
use crate::service::servers::Listing;
use crate::service::{Node, servers};

/// What a scrape takes about the cloud.
pub(super) struct CloudFacts {
    pub(super) traffic: Traffic,
    pub(super) is_refused: bool,
    /// With the number in each of the [`STATES`]; `None` without a segment of Nova.
    pub(super) servers: Option<(pb::ServerSummary, [usize; STATES.len()])>,
}

impl CloudFacts {
    pub(super) fn of<E: Environment>(node: &Node<E>) -> Self {
        let listing = Listing::of(node);
        let servers = node.controller.replica().read(|state| {
            let all = servers::has_nova(state).then(|| servers::all(state, &listing.servers))?;
            let counts = STATES.map(|state| all.iter().filter(|server| server.state == state).count());
            Some((servers::summary(&all, &listing, &node.assessor.latest()), counts))
        });
        Self {
            is_refused: node.cloud_access.refusal().is_some(),
            traffic: node.nova.as_ref().map(|nova| nova.traffic()).unwrap_or_default(),
            servers,
        }
    }
}

pub(super) const SERVERS: Metric<Scrape> = Metric {
    name: "quorumfence_cloud_servers",
    kind: MetricType::Gauge,
    help: "Nova's servers in each state.",
    read: |scrape, samples| {
        for (state, count) in scrape.cloud.servers.iter().flat_map(|(_, counts)| STATES.into_iter().zip(*counts)) {
            samples.labelled([("state", state_name(state))], count);
        }
    },
};

pub(super) const UNPROTECTED: Metric<Scrape> = Metric {
    name: "quorumfence_cloud_servers_unprotected",
    kind: MetricType::Gauge,
    help: "Nova's servers that run, and would stay down if their host died.",
    read: |scrape, samples| scrape.cloud.servers.iter().for_each(|(all, _)| samples.value(all.unprotected)),
};

pub(super) const STALE: Metric<Scrape> = Metric {
    name: "quorumfence_cloud_servers_stale",
    kind: MetricType::Gauge,
    help: "1 if this controller has not read Nova's list of servers within the last minute.",
    read: |scrape, samples| {
        scrape.cloud.servers.iter().for_each(|(all, _)| samples.value(u8::from(all.stale.is_some())));
    },
};

pub(super) const REFUSED: Metric<Scrape> = Metric {
    name: "quorumfence_cloud_credential_refused",
    kind: MetricType::Gauge,
    help: "1 if Cinder or Neutron was down, or refused this controller's credential, at the last test.",
    read: |scrape, samples| scrape.cloud.servers.iter().for_each(|_| samples.value(u8::from(scrape.cloud.is_refused))),
};

pub(super) const REQUESTS: Metric<Scrape> = Metric {
    name: "quorumfence_cloud_api_requests_total",
    kind: MetricType::Counter,
    help: "Requests of this controller to Nova and Keystone, by the status of the answer; 'none' where none came.",
    read: |scrape, samples| {
        for ((asked, status), requests) in &scrape.cloud.traffic {
            samples.labelled([("op", asked), ("code", &code(*status))], requests.count);
        }
    },
};

pub(super) const DURATION_BUCKETS: Metric<Scrape> = Metric {
    name: "quorumfence_cloud_api_request_duration_seconds",
    kind: MetricType::Histogram,
    help: "How long requests to Nova and Keystone took, until they were answered or given up.",
    read: |scrape, samples| {
        for ((asked, status), requests) in &scrape.cloud.traffic {
            let code = code(*status);
            let [op, code] = [("op", asked.as_str()), ("code", code.as_str())];
            for (bound, count) in BOUNDS_SECONDS.into_iter().zip(requests.within) {
                samples.part("_bucket", [op, code, ("le", &format!("{bound:?}"))], count);
            }
            samples.part("_bucket", [op, code, ("le", "+Inf")], requests.count);
            samples.part("_count", [op, code], requests.count);
            samples.part("_sum", [op, code], requests.sum.as_secs_f64());
        }
    },
};

fn code(status: Option<u16>) -> String {
    status.map_or_else(|| "none".into(), |status| status.to_string())
}
