//! Monitors in the simulation: what agents watch, and the faults that go past the laboratory.

use std::sync::Arc;

use quorumfence_drivers::lab::{GuestMode, SERVICE, ServiceMode};
use quorumfence_drivers::order::UnitGroup;
use quorumfence_machine::switches::RecoverySwitch;
use quorumfence_machine::{Host, HostId, InstanceId, Millis, State};
use quorumfence_node_core::agent::{GuestChecks, Monitors};

use super::Sim;

impl Sim {
    fn checks_storage(&self) -> bool {
        self.means.has_ceph_disks() || self.has_lasting_faults
    }

    /// Returns whether each host that is up has reported the clients whose locks its segment releases. An agent repeats a
    /// check that has failed only after half a minute.
    pub(super) fn are_file_clients_known(&self, state: &State) -> bool {
        let is_known = |host: &Host| {
            let clients = state.definitions_on(&host.id).map(|row| &row.report.file_clients);
            clients.is_some_and(|clients| clients.values().any(Result::is_ok))
        };
        let is_asked =
            |host: &&Host| host.up_boot().is_some() && state.is_switched_on(&host.id, RecoverySwitch::ReleaseFileLocks);
        !self.checks_storage() || state.hosts().filter(is_asked).all(is_known)
    }

    /// Guests are checked often, so that a hang is found within one run.
    pub(super) fn monitors_of(&self, host: &HostId) -> Monitors {
        let drivers = Arc::new(self.check_faults.around(host, self.laboratory().monitors(host)));
        let state = self.versions.then(|| drivers.clone() as _);
        let storage =
            self.checks_storage().then(|| Arc::new(self.check_faults.around(host, self.laboratory().ceph(host))) as _);
        let asks_targets = (self.means.recover_after.is_some() && self.nova.is_none()) || self.has_lasting_faults;
        let starts = asks_targets.then(|| Arc::new(self.laboratory().start_checker(host)) as _);
        let always = Monitors { state, storage, starts, feeder: self.feeder_link(host), ..Monitors::default() };
        if !self.monitors {
            return always;
        }
        Monitors {
            guests: Some(GuestChecks {
                probe: drivers.clone(),
                interval: Millis(2000),
                threshold: 2,
                checks_all: true,
            }),
            services: Some((drivers.clone(), vec![UnitGroup { name: SERVICE.into(), units: vec![SERVICE.into()] }])),
            directories: vec![drivers],
            ..always
        }
    }

    /// Nobody but the host's agent reports this crash.
    pub(super) fn kill_guest(&self, instance: InstanceId) {
        if !self.laboratory().runs_on(instance).is_empty() {
            self.laboratory().crash_instance(instance);
            self.nova.iter().for_each(|nova| nova.crash(instance));
        }
    }

    pub(super) fn send_kdump(&self, host: &HostId) {
        let Some(number) = self.hosts.get(host).map(|host_node| host_node.number) else { return };
        let address = super::network::host_address(number);
        for controller in self.ids().into_iter().filter_map(|id| self.network.station(id)?.controller) {
            controller.note_dump(address);
        }
    }

    pub(super) fn heal_monitored(&self) {
        self.check_faults.heal();
        for host in self.hosts.keys() {
            self.laboratory().set_service(host, ServiceMode::Works);
            self.laboratory().set_mount(host, false);
        }
        self.domains.values().for_each(|domain| self.laboratory().set_guest(domain.instance, GuestMode::Works));
    }
}
