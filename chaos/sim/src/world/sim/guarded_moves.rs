//! Live migrations by hand to a host with the start guard. The guard holds each one until the host's agent has announced
//! the arrival, and refuses it if that fails.

use std::collections::BTreeMap;

use quorumfence_drivers::order::Domain;
use quorumfence_machine::{HostId, InstanceId};
use tokio::sync::oneshot::{self, error::TryRecvError};

use super::Sim;
use super::agent_process::ArrivalNotice;
use crate::swarm::Guests;

/// The migrations that a guard holds, each with the answer that it waits for.
pub(super) type GuardedMoves = BTreeMap<InstanceId, oneshot::Receiver<bool>>;

impl Sim {
    /// Returns whether the start guard holds a migration of this guest. It leaves Nova's servers alone.
    pub(super) fn guard_holds_moves_of(&self, domain: &Domain) -> bool {
        self.guests == Guests::Guarded && self.nova.is_none() && domain.ha_enabled
    }

    pub(super) fn begin_guarded_move(&mut self, domain: &Domain, to: &HostId) {
        let instance = domain.instance;
        if self.laboratory().moves_to(instance).is_some() {
            return;
        }
        self.laboratory().begin_move(instance, to);
        if self.laboratory().moves_to(instance).is_none() {
            return;
        }
        let (answer, answered) = oneshot::channel();
        if let Some(agent) = self.hosts.get(to).and_then(|host| host.arrivals.as_ref()) {
            // A notice that no agent takes is dropped, and with it the answer.
            drop(agent.try_send(ArrivalNotice { instance, name: domain.name.clone(), answer }));
        }
        self.guarded_moves.insert(instance, answered);
    }

    /// Finishes or abandons each migration whose guard has its answer.
    pub(super) fn tend_guarded_moves(&mut self) {
        for (instance, mut answered) in std::mem::take(&mut self.guarded_moves) {
            match answered.try_recv() {
                Err(TryRecvError::Empty) => {
                    self.guarded_moves.insert(instance, answered);
                    continue;
                }
                Ok(true) => self.laboratory().finish_move(instance),
                Ok(false) | Err(TryRecvError::Closed) => {}
            }
            // It also fails if a hypervisor has hung meanwhile.
            if self.laboratory().moves_to(instance).is_some() {
                self.laboratory().abandon_move(instance);
            }
        }
    }
}
