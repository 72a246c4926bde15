//! Agent metrics.

use quorumfence_machine::InstanceState;
use quorumfence_node_core::agent::Status;
use quorumfence_node_core::environment::AgentEnvironment;
use quorumfence_node_pki::validity::Validity;

use super::{Metric, MetricType, expiry, seconds};
use crate::service::AgentNode;

/// Renders the agent's metrics.
pub(crate) fn text<E: AgentEnvironment>(node: &AgentNode<E>) -> String {
    let certificate = node.identity.get().validity();
    super::text(METRICS, &Scrape { status: node.agent.status(), certificate })
}

struct Scrape {
    status: Status,
    certificate: Validity,
}

const METRICS: &[Metric<Scrape>] = &[
    Metric {
        name: "quorumfence_build_info",
        kind: MetricType::Info,
        help: "Version of the running program.",
        read: |_, samples| samples.labelled([("version", env!("CARGO_PKG_VERSION"))], 1),
    },
    Metric {
        name: "quorumfence_certificate_expiry_timestamp_seconds",
        kind: MetricType::Gauge,
        help: "Expiry of this node's certificate, in Unix time. It is renewed after two thirds of its lifetime.",
        read: |scrape, samples| samples.value(expiry(scrape.certificate)),
    },
    Metric {
        name: "quorumfence_agent_admitted",
        kind: MetricType::Gauge,
        help: "1 if the cluster has admitted this boot of the host to run instances.",
        read: |scrape, samples| samples.value(u8::from(scrape.status.admitted)),
    },
    Metric {
        name: "quorumfence_agent_lease_left_seconds",
        kind: MetricType::Gauge,
        help: "Time left on the lease, which heartbeat acknowledgements from a majority of controllers renew.",
        read: |scrape, samples| samples.value(seconds(scrape.status.lease_left)),
    },
    Metric {
        name: "quorumfence_agent_controller_answers",
        kind: MetricType::Gauge,
        help: "1 for each known controller that answers heartbeats, 0 for the others.",
        read: |scrape, samples| {
            for peer in &scrape.status.controllers {
                let answers = u8::from(scrape.status.acknowledged.contains_key(&peer.id));
                samples.labelled([("controller", &peer.id.to_string())], answers);
            }
        },
    },
    Metric {
        name: "quorumfence_agent_last_answer_seconds",
        kind: MetricType::Gauge,
        help: "Time since each responding controller last acknowledged a heartbeat.",
        read: |scrape, samples| {
            for (id, age) in &scrape.status.acknowledged {
                samples.labelled([("controller", &id.to_string())], seconds(*age));
            }
        },
    },
    Metric {
        name: "quorumfence_agent_hypervisor_answers",
        kind: MetricType::Gauge,
        help: "1 if the last request to list the hypervisor's instances succeeded.",
        read: |scrape, samples| samples.value(u8::from(scrape.status.hypervisor_answers)),
    },
    Metric {
        name: "quorumfence_agent_instances",
        kind: MetricType::Gauge,
        help: "Instances that the hypervisor listed last, by state.",
        read: |scrape, samples| {
            let states = [
                ("running", InstanceState::Running),
                ("stopped", InstanceState::Stopped),
                ("crashed", InstanceState::Crashed),
                ("moving", InstanceState::Moving),
                ("migrated", InstanceState::Migrated),
            ];
            for (name, state) in states {
                samples.labelled([("state", name)], scrape.status.instances.get(&state).copied().unwrap_or(0));
            }
        },
    },
];
