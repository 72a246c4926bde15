//! The health of a simulated host as its monitors see it: crashed and hung guests, a service, and a shared directory.

use std::collections::BTreeMap;

use quorumfence_machine::{FaultKind, GuestFault, HostId, InstanceId, InstanceState, Pulse, Stamp, UnitFault};

use super::{Machine, World};
use crate::lab::{GuestChange, GuestMode, HypervisorMode, ServiceMode};
use crate::order::{Domain, UnitStatus};

/// It ends with the boot.
#[derive(Debug, Default)]
pub(super) struct Health {
    /// The guests that crashed, and were neither started nor stopped since.
    pub(super) crashed: BTreeMap<InstanceId, Domain>,
    pub(super) guests: BTreeMap<InstanceId, GuestMode>,
    service: ServiceMode,
    service_failures: u64,
    pub(super) mount_hangs: bool,
}

impl Machine {
    /// Adds the crashed guests that a list lacks.
    pub(super) fn add_crashed(&self, listed: &mut Vec<Domain>) {
        for crashed in self.health.crashed.values() {
            if listed.iter().all(|row| row.instance != crashed.instance) {
                let mut row = Domain { state: InstanceState::Crashed, ..crashed.clone() };
                row.details.start_deferred = self.deferred.contains(&row.instance);
                listed.push(row);
            }
        }
    }
}

impl World {
    fn health(&mut self, host: &HostId) -> Option<&mut Health> {
        self.hosts.get_mut(host).map(|machine| &mut machine.health)
    }

    pub(in crate::lab) fn crash(&mut self, instance: InstanceId) {
        for host in self.runs_on(instance) {
            let domain = self.hosts.get(&host).and_then(|machine| machine.running.get(&instance)).cloned();
            self.changed(&host, instance, GuestChange::Crashed);
            self.stop(&host, instance);
            self.health(&host)
                .into_iter()
                .for_each(|health| health.crashed.extend(domain.clone().map(|domain| (instance, domain))));
        }
    }

    /// libvirt lists a defined guest whose QEMU has failed to start like one that has crashed.
    pub(in crate::lab) fn fail_start(&mut self, host: &HostId, instance: InstanceId) {
        let Some(machine) = self.hosts.get_mut(host) else { return };
        if let Some(defined) = machine.definition(instance) {
            machine.health.crashed.insert(instance, defined);
            machine.changes.send_modify(|changes| *changes += 1);
        }
    }

    pub(in crate::lab) fn restart_libvirt(&mut self, host: &HostId) {
        let Some(machine) = self.hosts.get_mut(host) else { return };
        machine.health.crashed.clear();
        machine.fallbacks.libvirt_restarts += 1;
        machine.changes.send_modify(|changes| *changes += 1);
    }

    pub(in crate::lab) fn running_on(&self, host: &HostId) -> Vec<InstanceId> {
        self.hosts.get(host).into_iter().flat_map(|machine| machine.running.keys().copied()).collect()
    }

    pub(in crate::lab) fn set_guest(&mut self, instance: InstanceId, mode: GuestMode) {
        for host in self.runs_on(instance) {
            let before = self.health(&host).and_then(|health| health.guests.insert(instance, mode));
            let change = match mode {
                _ if before.unwrap_or(GuestMode::Works) == mode => continue,
                GuestMode::Hangs => GuestChange::Hung,
                GuestMode::IoError => GuestChange::Paused,
                GuestMode::Works | GuestMode::AgentFrozen => GuestChange::Working,
            };
            self.changed(&host, instance, change);
        }
    }

    pub(in crate::lab) fn destroy(&mut self, host: &HostId, instance: InstanceId) {
        if self
            .hosts
            .get(host)
            .is_some_and(|machine| machine.running.get(&instance).is_some_and(|domain| !domain.details.transient))
        {
            self.changed(host, instance, GuestChange::Destroyed);
        }
        self.stop(host, instance);
    }

    pub(in crate::lab) fn paused(&self, host: &HostId) -> BTreeMap<InstanceId, GuestFault> {
        let modes = self.hosts.get(host).into_iter().flat_map(|machine| &machine.health.guests);
        let paused = modes.filter(|(_, mode)| **mode == GuestMode::IoError);
        paused.map(|(id, _)| (*id, GuestFault { kind: FaultKind::IoError, since: None })).collect()
    }

    pub(in crate::lab) fn pulse(&self, host: &HostId, instance: InstanceId) -> Pulse {
        let Some(machine) = self.hosts.get(host).filter(|machine| machine.running.contains_key(&instance)) else {
            return Pulse::Disconnected;
        };
        match machine.health.guests.get(&instance).unwrap_or(&GuestMode::Works) {
            _ if machine.hypervisor == HypervisorMode::Hangs || self.moves_to(instance).is_some() => Pulse::Skipped,
            GuestMode::Works => Pulse::Answers,
            GuestMode::Hangs => Pulse::Silent { activity: 0 },
            GuestMode::AgentFrozen => Pulse::Silent { activity: self.now.0 },
            GuestMode::IoError => Pulse::Skipped,
        }
    }

    pub(in crate::lab) fn set_service(&mut self, host: &HostId, mode: ServiceMode) {
        if let Some(health) = self.health(host) {
            health.service_failures += u64::from(health.service == ServiceMode::Works);
            health.service = mode;
        }
    }

    pub(in crate::lab) fn service(&mut self, host: &HostId) -> UnitStatus {
        let failed = self.health(host).filter(|health| health.service != ServiceMode::Works);
        failed.map_or(UnitStatus::Active, |health| {
            UnitStatus::Failed(UnitFault { failure: health.service_failures, reason: "result 'signal'".into() })
        })
    }

    pub(in crate::lab) fn restart_service(&mut self, host: &HostId) {
        match self.health(host) {
            Some(health) if health.service == ServiceMode::Broken => health.service_failures += 1,
            Some(health) => health.service = ServiceMode::Works,
            None => {}
        }
    }

    pub(in crate::lab) fn set_mount(&mut self, host: &HostId, hangs: bool) {
        self.health(host).into_iter().for_each(|health| health.mount_hangs = hangs);
    }

    /// Writes a host's storage heartbeat and reads its peers'; `None` while its mount hangs.
    pub(in crate::lab) fn exchange(
        &mut self,
        host: &HostId,
        own: Stamp,
        peers: &[HostId],
    ) -> Option<BTreeMap<HostId, Stamp>> {
        self.hosts.get(host).filter(|machine| machine.boot == Some(own.boot) && !machine.health.mount_hangs)?;
        self.stamps.insert(host.clone(), own);
        Some(peers.iter().filter_map(|peer| Some((peer.clone(), *self.stamps.get(peer)?))).collect())
    }
}
