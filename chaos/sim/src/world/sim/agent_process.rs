//! The process of a simulated agent, from its start to a stop signal.

use std::sync::{Arc, Weak};

use futures_util::future::BoxFuture;
use quorumfence_machine::{InstanceId, StopKind};
use quorumfence_node_core::agent::{Agent, Setup};
use quorumfence_node_core::environment::AgentEnvironment;
use tokio::sync::{mpsc, oneshot};

use super::environment::SimEnvironment;
use super::record::Record;
use crate::observation::{HostFact, Seen};

/// What the service manager tells an agent that is to stop.
#[derive(Debug)]
pub(super) struct StopSignal {
    pub(super) kind: StopKind,
    /// Present if the host reboots. The service manager waits for as long as the agent holds a strong reference.
    pub(super) reboot_hold: Option<Weak<()>>,
}

/// Notices that may wait for the agent.
pub(super) const NOTICES_MAX: usize = 16;

/// What the start guard tells the agent of a live migration that it holds.
#[derive(Debug)]
pub(super) struct ArrivalNotice {
    pub(super) instance: InstanceId,
    pub(super) name: String,
    /// Takes whether the log has recorded the arrival.
    pub(super) answer: oneshot::Sender<bool>,
}

/// Runs an agent as `agent run` does: on a stop signal it may drain its host, announces the stop, and ends.
pub(super) async fn run_agent(
    setup: Setup<SimEnvironment>,
    stopped: oneshot::Receiver<StopSignal>,
    notices: mpsc::Receiver<ArrivalNotice>,
    record: Record,
) {
    let (host, process) = (setup.host.clone(), Arc::clone(&setup.clock.node));
    let agent = Agent::start(setup);
    record.see(Seen::Host { host: host.clone(), fact: HostFact::AgentStarted });
    let signal = tokio::select! {
        biased;
        signal = stopped => signal,
        () = answer_guard(&agent, notices) => return,
    };
    let Ok(StopSignal { kind, reboot_hold }) = signal else { return };
    if let Some(_hold) = reboot_hold.and_then(|hold| hold.upgrade()) {
        agent.drain_for_reboot().await;
    }
    let acknowledged = announce(&agent, kind).await;
    record.see(Seen::Host { host, fact: HostFact::StopAnnounced { kind, acknowledged } });
    agent.shutdown().await;
    process.kill();
}

/// Generic, because the compiler cannot show for a concrete runtime that its timeout is Send.
fn announce<E: AgentEnvironment>(agent: &Agent<E>, kind: StopKind) -> BoxFuture<'_, usize> {
    Box::pin(agent.announce_stop(kind))
}

/// Announces arrivals for as long as the host has this agent. It is generic like [`announce`].
fn answer_guard<E: AgentEnvironment>(
    agent: &Agent<E>,
    mut notices: mpsc::Receiver<ArrivalNotice>,
) -> BoxFuture<'_, ()> {
    Box::pin(async move {
        while let Some(ArrivalNotice { instance, name, answer }) = notices.recv().await {
            // Nobody waits for the answer if the migration has ended meanwhile.
            answer.send(agent.announce_arrival(instance, &name).await).unwrap_or_default();
        }
    })
}
