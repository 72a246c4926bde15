//! Copies of a host: a second machine with its name, certificate and system UUID, in another boot and at another address.

use std::sync::Arc;

use quorumfence_machine::{BootId, HostId, SystemUuid};

use super::Sim;
use super::hosts::HostNode;
use super::network::{SimLink, host_address};

/// A copy's address and boot id are those of a host whose number is this much higher.
const NUMBER_OFFSET: u8 = 100;

impl Sim {
    /// Boots a copy of a host, unless one has run before. It has no guests.
    pub(super) fn start_copy(&mut self, host: &HostId) {
        if self.copies.contains_key(host) {
            return;
        }
        let Some(original) = self.hosts.get(host) else { return };
        let number = original.number + NUMBER_OFFSET;
        let machine: HostId = format!("{host}-copy").parse().expect("a host's name stays one with a suffix");
        let boot = BootId([number; 16]);
        self.laboratory().add_host(machine.clone(), SystemUuid([original.number; 16]), boot);

        let copy = HostNode::copy_of(original, self.seed ^ u64::from(number));
        let link = SimLink {
            network: Arc::clone(&self.network),
            host: machine,
            name: host.clone(),
            address: host_address(number),
        };
        let setup = self.agent_setup(&copy, link, boot);
        copy.node.spawn(async move {
            let _agent = quorumfence_node_core::agent::Agent::start(setup);
            std::future::pending::<()>().await;
        });
        self.copies.insert(host.clone(), copy);
    }

    pub(super) fn stop_copy(&self, host: &HostId) {
        if let Some(copy) = self.copies.get(host) {
            copy.node.kill();
        }
    }

    /// Does what `controller run` does with a file: it keeps what each controller knows about machines for its next start.
    pub(super) fn save_known_machines(&mut self) {
        if self.copies.is_empty() {
            return;
        }
        for (id, node) in &mut self.nodes {
            if let Some(controller) = self.network.station(*id).and_then(|station| station.controller) {
                node.machines = controller.known_machines();
            }
        }
    }
}
