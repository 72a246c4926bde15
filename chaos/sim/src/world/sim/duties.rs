//! Operator actions after all faults are healed.

use quorumfence_drivers::lab::FactKind;
use quorumfence_machine::{
    Change, Enrolment, GuestAction, Host, HostId, HostState, HostStep, Level, RecoveryStage, State, Trust,
};

use super::Sim;
use crate::fault::{Gear, Levels};

/// A password that no device had before, sealed.
const NEW_PASSWORD: [u8; 1] = [1];

impl Sim {
    /// Operators see what holds fences back, and open it; and turn the settings back that they had turned. A host that was
    /// left without a fencing level on its way to another segment is enrolled again, and devices that refused get a new
    /// password: under the old one nobody asks them any more (rule 11 in deploy/docs/safety.md).
    pub(super) async fn attend(&mut self) {
        let Some(leader) = self.leader() else { return };
        let wanted = self.read(leader, |state| {
            let held = state.hosts().filter(|row| row.maintenance.is_some()).map(|row| row.id.clone());
            let may_fence = state.cluster().is_none_or(|cluster| cluster.armed && cluster.storm.is_none());
            let usual = self.usual.clone().filter(|usual| *usual != state.settings());
            let is_bare = |row: &&Host| row.enrolment.as_ref().is_none_or(|at| at.levels.is_empty());
            let bare = state.hosts().filter(|row| self.regrouped.contains(&row.id)).filter(is_bare);
            (held.collect::<Vec<_>>(), may_fence, usual, bare.map(|row| row.id.clone()).collect::<Vec<_>>())
        });
        let Some((maintained, may_fence, usual, bare)) = wanted else { return };
        for host in bare {
            let Some(enrolment) = self.enrolled_with(&host, &Levels(vec![vec![Gear::Bmc]])) else { continue };
            drop(self.propose(Change::HostEnrol { host, enrolment }).await);
        }
        for host in self.locked_out.clone() {
            // A scenario says what people do.
            if self.usual.is_some() && self.change_passwords(&host).await {
                self.locked_out.remove(&host);
            }
        }
        if self.usual.is_some() {
            self.trust_devices_again().await;
            self.order_cancelled_power_offs().await;
            self.stop_guests_with_two_sets_of_disks().await;
        }
        if let Some(settings) = usual {
            drop(self.propose(Change::SettingsSet { settings }).await);
        }
        for host in maintained {
            let end = Change::HostMaintenance { host, reason: None };
            drop(self.propose(end).await);
        }
        self.restore_policy().await;
        if !may_fence {
            drop(self.propose(Change::Arm { reason: "healed".into() }).await);
        }
    }

    /// A guest that last ran on a host which never became its owner, on other disks than its record has, waits for a
    /// person, who is advised to stop it (rule 77). The world must confirm where it ran, so a false alarm stays a failure.
    async fn stop_guests_with_two_sets_of_disks(&self) {
        let Some(leader) = self.leader() else { return };
        let suspects = self.read(leader, |state| {
            let mut suspects = Vec::new();
            for former in state.hosts().filter_map(|host| state.definitions_on(&host.id)) {
                let stale = former.departures.iter().filter(|(_, departure)| departure.other_disks().is_some());
                for guest in stale.filter_map(|(id, _)| state.instance(id)).filter(|guest| guest.owner != former.host) {
                    let is_stuck = match &guest.recovery {
                        Some(recovery) => matches!(recovery.stage, RecoveryStage::Parked(_)),
                        None => state.desired_state(&guest.id).is_some_and(|desired| desired.outage.is_some()),
                    };
                    suspects.extend(is_stuck.then(|| (guest.id, former.host.clone())));
                }
            }
            suspects
        });
        for (instance, host) in suspects.unwrap_or_default() {
            let facts = self.laboratory().facts_from(0);
            let is_its_end =
                |what: &FactKind| matches!(what, FactKind::Ended { instance: ended, .. } if *ended == instance);
            let last_end = facts.into_iter().map(|fact| fact.what).rfind(is_its_end);
            if last_end == Some(FactKind::Ended { instance, host }) && self.laboratory().runs_on(instance).is_empty() {
                drop(self.propose(Change::InstanceRequest { instance, action: GuestAction::Shutdown }).await);
            }
        }
    }

    /// A fenced host that still runs waits for a new order once its power-off is cancelled.
    async fn order_cancelled_power_offs(&self) {
        let Some(leader) = self.leader() else { return };
        let waits = |row: &&Host| row.life.cancelled && matches!(row.state, HostState::Fenced { .. });
        let hosts = self.read(leader, |state| Vec::from_iter(state.hosts().filter(waits).map(|row| row.id.clone())));
        for host in hosts.into_iter().flatten() {
            let step = HostStep::Fence { reason: "it still runs".into(), boot: None, force: true };
            drop(self.propose(Change::Host { host, step }).await);
        }
    }

    /// Removes the levels with another host's outlet, and trusts the other devices again, now that they are repaired.
    async fn trust_devices_again(&self) {
        let Some(leader) = self.leader() else { return };
        let repaired = |row: &Host| {
            let mut enrolment = row.enrolment.clone()?;
            let miswired = enrolment.levels.extract_if(.., |level| feeds_another_host(level)).count();
            let devices = enrolment.levels.iter_mut().flat_map(|level| &mut level.devices);
            let distrusted = devices.filter(|device| device.trust() == Trust::Distrusted);
            let count = distrusted.map(|device| device.details.status.trust = Trust::Trusted).count();
            let lacks_word = enrolment.levels.iter().any(|level| !level.is_usable() && looks_right(level));
            (miswired > 0 || count > 0 || lacks_word).then(|| (row.id.clone(), enrolment))
        };
        let changes = self.read(leader, |state| state.hosts().filter_map(repaired).collect::<Vec<_>>());
        for change in changes.into_iter().flatten().flat_map(|(host, enrolment)| self.enrolling(&host, enrolment)) {
            drop(self.propose(change).await);
        }
    }

    /// Returns an enrolment, and the word of an operator who has traced the power cables.
    pub(super) fn enrolling(&self, host: &HostId, enrolment: Enrolment) -> Vec<Change> {
        let can_vouch = self.ids().into_iter().any(|id| self.read(id, State::confirms_levels) == Some(true));
        let traced =
            enrolment.levels.iter().filter(|level| can_vouch && !level.names_its_machine() && looks_right(level));
        let steps = traced.map(|level| HostStep::Vouch { devices: level.names(), reason: "cables traced".into() });
        let words = steps.map(|step| Change::Host { host: host.clone(), step }).collect();
        [vec![Change::HostEnrol { host: host.clone(), enrolment }], words].concat()
    }

    /// Enrols a host once more with another password for its fencing devices. Returns whether it is.
    async fn change_passwords(&self, host: &HostId) -> bool {
        let Some(leader) = self.leader() else { return false };
        let enrolment = |state: &State| state.host(host).and_then(|row| row.enrolment.clone());
        let Some(mut enrolment) = self.read(leader, enrolment).flatten() else { return false };
        for device in enrolment.levels.iter_mut().flat_map(|level| &mut level.devices) {
            device.sealed_password = NEW_PASSWORD.into();
        }
        self.propose(Change::HostEnrol { host: host.clone(), enrolment }).await.is_ok()
    }
}

/// Returns whether a level has both of a host's feeds or neither, and no outlet of another host.
fn looks_right(level: &Level) -> bool {
    let outlets = level.devices.iter().filter_map(|device| device.address.strip_prefix("pdu"));
    outlets.filter(|rest| rest.starts_with('-')).count() != 1 && !feeds_another_host(level)
}

fn feeds_another_host(level: &Level) -> bool {
    level.devices.iter().any(|device| device.address.starts_with("pdu") && device.address.contains("-to-"))
}
