//! Liveness and readiness checks of an agent.

use quorumfence_machine::Millis;
use quorumfence_node_core::agent::Status;
use quorumfence_node_core::environment::AgentEnvironment;

use super::{Check, Monitored};
use crate::api::metrics;
use crate::service::AgentNode;

/// Each loop does something within sixteen seconds: the hypervisor gets five to answer and is asked every ten.
const IDLE_MAX: Millis = Millis(60_000);

impl<E: AgentEnvironment> Monitored for AgentNode<E> {
    async fn live(&self) -> Vec<Check> {
        let Status { idle, .. } = self.agent.status();
        let failure = (idle > IDLE_MAX).then(|| format!("a loop has made no progress for {idle}"));
        vec![Check { name: "loops run", failure }]
    }

    async fn ready(&self) -> Vec<Check> {
        let Status { acknowledged, controllers, hypervisor_answers, .. } = self.agent.status();
        let (attended, known) = (acknowledged.len(), controllers.len());
        let too_few = (attended * 2 <= known).then(|| format!("{attended} of {known} answer"));
        let silent = (!hypervisor_answers).then(|| "the last request to list its instances failed".into());
        vec![
            Check { name: "most controllers answer", failure: too_few },
            Check { name: "hypervisor answers", failure: silent },
            super::certificate(&self.identity),
        ]
    }

    fn metrics(&self) -> String {
        metrics::agent::text(self)
    }
}
