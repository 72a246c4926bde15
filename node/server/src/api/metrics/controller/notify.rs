//! Metrics of notification targets.

use quorumfence_machine::State;
use quorumfence_node_core::environment::Environment;

use super::{Metric, MetricType, Scrape};
use crate::service::Node;

pub(super) const FAILING: Metric<Scrape> = Metric {
    name: "quorumfence_notify_target_failing",
    kind: MetricType::Gauge,
    help: "1 while the leader cannot deliver to a notification target.",
    read: |scrape, samples| {
        for (target, is_failing) in &scrape.targets {
            samples.labelled([("target", target.as_str())], u8::from(*is_failing));
        }
    },
};

pub(super) fn targets<E: Environment>(node: &Node<E>) -> Vec<(String, bool)> {
    let failures = node.delivery_failures.borrow().clone();
    let read = |state: &State| {
        state.notify_targets().map(|target| (target.id.to_string(), failures.contains_key(&target.id))).collect()
    };
    node.controller.replica().read(read)
}
