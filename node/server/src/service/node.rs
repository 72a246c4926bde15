//! Handles to a running controller and a running agent.

use std::fmt;
use std::sync::Arc;

use futures_util::FutureExt;
use quorumfence_drivers::hypervisor::nova::Nova;
use quorumfence_drivers::secret::ClusterKey;
use quorumfence_machine::LogIndex;
use quorumfence_node_core::agent::Agent;
use quorumfence_node_core::controller::Controller;
use quorumfence_node_core::environment::{AgentEnvironment, Environment};
use quorumfence_node_pki::current::CurrentIdentity;
use quorumfence_node_pki::directory::ControllerDescription;
use quorumfence_node_pki::revocation::Register;
use quorumfence_node_pki::signer::Signer;
use quorumfence_raft::ReadError;

use super::Error;
use super::read_batcher::Rounds;

/// A controller as its faces see it.
pub struct Node<E: Environment> {
    /// The loops and the replica.
    pub controller: Controller<E>,
    /// Makes drivers of enrolled devices.
    pub devices: E::Devices,
    /// The cloud that it asks, where there is one.
    pub nova: Option<Arc<Nova>>,
    /// The clock of the loops.
    pub clock: E::Clock,
    /// Signs certificates of those who join, and the next ones of those who did.
    pub signer: Signer,
    /// What this controller proves itself with.
    pub identity: CurrentIdentity,
    /// Whose certificates are good, and who showed one.
    pub register: Arc<Register>,
    /// Seals the passwords that operators give.
    pub cluster_key: ClusterKey,
    /// Who this controller is.
    pub description: ControllerDescription,
    /// Whether agents of a laboratory are let in.
    pub laboratory: bool,
    /// Held from the comparison with the settings in force until other ones are: one operator's change comes after another's.
    pub settings_turn: tokio::sync::Mutex<()>,
    /// Its clients' questions to the quorum.
    pub rounds: Rounds,
}

impl<E: Environment> Node<E> {
    /// Waits until the state holds every change that was acknowledged before this call, together with others who do.
    pub(super) async fn linearizable(&self) -> Result<LogIndex, ReadError> {
        let question = || {
            let replica = self.controller.replica().clone();
            async move { replica.linearizable().await }.boxed()
        };
        self.rounds.join(question).await
    }

    /// Makes the next read linearizable, unless the caller accepts this controller's `local` state.
    pub(super) async fn read_barrier(&self, local: bool) -> Result<(), Error> {
        if !local {
            self.linearizable().await?;
        }
        Ok(())
    }

    /// Like [`Self::read_barrier`], for data that only the leader has.
    pub(super) async fn leader_read_barrier(&self, local: bool) -> Result<(), Error> {
        let raft = self.controller.replica().status();
        if !local && !raft.leads {
            return Err(Error::NotLeader(raft.leader));
        }
        self.read_barrier(local).await
    }
}

/// An agent as those see it who watch it.
#[derive(Debug)]
pub struct AgentNode<E: AgentEnvironment> {
    /// The loops.
    pub agent: Agent<E>,
    /// What this agent proves itself with.
    pub identity: CurrentIdentity,
}

impl<E: Environment> fmt::Debug for Node<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Node").field("description", &self.description).finish_non_exhaustive()
    }
}
