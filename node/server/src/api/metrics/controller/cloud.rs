//! Metrics of requests to Nova and Keystone.

use quorumfence_drivers::hypervisor::nova::traffic::BOUNDS_SECONDS;

use super::{Metric, MetricType, Scrape};

pub(super) const REQUESTS: Metric<Scrape> = Metric {
    name: "quorumfence_cloud_api_requests_total",
    kind: MetricType::Counter,
    help: "Requests of this controller to Nova and Keystone, by the status of the answer; 'none' where none came.",
    read: |scrape, samples| {
        for ((asked, status), requests) in &scrape.traffic {
            samples.labelled([("op", asked), ("code", &code(*status))], requests.count);
        }
    },
};

pub(super) const DURATION_BUCKETS: Metric<Scrape> = Metric {
    name: "quorumfence_cloud_api_request_duration_seconds",
    kind: MetricType::Histogram,
    help: "How long requests to Nova and Keystone took, until they were answered or given up.",
    read: |scrape, samples| {
        for ((asked, status), requests) in &scrape.traffic {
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
