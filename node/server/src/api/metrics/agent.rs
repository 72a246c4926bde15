//! Agent metrics.

use quorumfence_machine::InstanceState;
use quorumfence_node_core::agent::Status;
use quorumfence_node_core::environment::AgentEnvironment;
use quorumfence_node_pki::validity::Validity;

use super::{Kind, Metric, expiry, seconds};
use crate::api::AgentNode;

/// Renders the agent's metrics.
pub(crate) fn text<E: AgentEnvironment>(node: &AgentNode<E>) -> String {
    let certificate = node.identity.get().validity();
    super::text(METRICS, &Reading { status: node.agent.status(), certificate })
}

struct Reading {
    status: Status,
    certificate: Validity,
}

const METRICS: &[Metric<Reading>] = &[
    Metric {
        name: "quorumfence_build_info",
        kind: Kind::Info,
        help: "The version that runs.",
        read: |_, samples| samples.labelled([("version", env!("CARGO_PKG_VERSION"))], 1),
    },
    Metric {
        name: "quorumfence_certificate_expiry_timestamp_seconds",
        kind: Kind::Gauge,
        help: "When this node's own certificate ends, in seconds since 1970. Two thirds into its life it is renewed.",
        read: |reading, samples| samples.value(expiry(reading.certificate)),
    },
    Metric {
        name: "quorumfence_agent_admitted",
        kind: Kind::Gauge,
        help: "1 where the log lets this boot of the host run instances.",
        read: |reading, samples| samples.value(u8::from(reading.status.admitted)),
    },
    Metric {
        name: "quorumfence_agent_lease_left_seconds",
        kind: Kind::Gauge,
        help: "What is left of the lease that a majority of the controllers gives by its answers.",
        read: |reading, samples| samples.value(seconds(reading.status.lease_left)),
    },
    Metric {
        name: "quorumfence_agent_controller_answers",
        kind: Kind::Gauge,
        help: "1 for each known controller that answers heartbeats, 0 for the others.",
        read: |reading, samples| {
            for peer in &reading.status.controllers {
                let answers = u8::from(reading.status.acknowledged.contains_key(&peer.id));
                samples.labelled([("controller", &peer.id.to_string())], answers);
            }
        },
    },
    Metric {
        name: "quorumfence_agent_last_answer_seconds",
        kind: Kind::Gauge,
        help: "Time since each controller that answers heartbeats answered one.",
        read: |reading, samples| {
            for (id, age) in &reading.status.acknowledged {
                samples.labelled([("controller", &id.to_string())], seconds(*age));
            }
        },
    },
    Metric {
        name: "quorumfence_agent_hypervisor_answers",
        kind: Kind::Gauge,
        help: "1 where the hypervisor listed its instances when it was asked last.",
        read: |reading, samples| samples.value(u8::from(reading.status.hypervisor_answers)),
    },
    Metric {
        name: "quorumfence_agent_instances",
        kind: Kind::Gauge,
        help: "Instances that the hypervisor listed last, by what they do.",
        read: |reading, samples| {
            let states = [
                ("running", InstanceState::Running),
                ("stopped", InstanceState::Stopped),
                ("crashed", InstanceState::Crashed),
                ("moving", InstanceState::Moving),
                ("migrated", InstanceState::Migrated),
            ];
            for (name, state) in states {
                samples.labelled([("state", name)], reading.status.instances.get(&state).copied().unwrap_or(0));
            }
        },
    },
];
