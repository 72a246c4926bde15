//! Versions of simulated guests' disks and TPM state, so that a checker can see a guest go back to older ones.
//!
//! A version is a number that grows with each write anywhere in the laboratory.

use quorumfence_machine::{HostId, InstanceId, LogIndex, StateKind, StateRestore};

use super::{Machine, World};
use crate::hypervisor::state_files::{pack, unpack};
use crate::lab::{FactKind, GuestChange, Versions};
use crate::order::{Domain, StateReading};

/// What the name of a versioned disk begins with.
const OVERLAY: &str = "name='overlay-";

/// A guest's TPM state on one host.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Tpm {
    version: u32,
    /// What a power cut leaves. A live migration writes state without flushing it.
    durable: u32,
    /// The copy that it was restored from.
    origin: Option<LogIndex>,
}

impl Versions {
    /// Returns the XML of a shared disk that has versions.
    pub fn disk(instance: InstanceId) -> String {
        format!("<disk type='network'><source protocol='nbd' {OVERLAY}0-{instance}'/><target dev='vda'/></disk>")
    }

    /// Returns the versions in a definition and in a copy of a TPM; `None` if the guest has none.
    pub fn of(definition: &str, tpm: Option<&quorumfence_machine::StateCopy>) -> Option<Self> {
        let disks = definition.split_once(OVERLAY)?.1.split_once('-')?.0.parse().ok()?;
        let content = tpm.and_then(|copy| unpack(copy).ok());
        let state = content.and_then(|content| content.expose().first_chunk().copied()).map_or(0, u32::from_be_bytes);
        Some(Self { disks, state })
    }
}

fn has_tpm(domain: &Domain) -> bool {
    domain.definition.contains("<tpm>")
}

impl Machine {
    /// Loses what was not flushed.
    pub(super) fn lose_unflushed_state(&mut self) {
        self.disk.tpms.values_mut().for_each(|tpm| tpm.version = tpm.durable);
    }

    /// Does what the state service does.
    pub(super) fn restore_state(&mut self, restores: &[StateRestore]) {
        for restore in restores {
            let present = self.disk.tpms.get(&restore.copy.instance).filter(|tpm| tpm.version > 0);
            if present.is_some_and(|tpm| restore.only_if_missing || tpm.origin == Some(restore.at)) {
                continue;
            }
            let version =
                Versions::of(&Versions::disk(restore.copy.instance), Some(&restore.copy)).unwrap_or_default().state;
            self.disk.tpms.insert(restore.copy.instance, Tpm { version, durable: version, origin: Some(restore.at) });
        }
    }
}

impl World {
    fn versions_on(&self, host: &HostId, domain: &Domain) -> Option<Versions> {
        let state = self.hosts.get(host)?.disk.tpms.get(&domain.instance).map_or(0, |tpm| tpm.version);
        Some(Versions { state, ..Versions::of(&domain.definition, None)? })
    }

    fn note_versions(&mut self, host: &HostId, instance: InstanceId, change: fn(Versions) -> GuestChange) {
        let domain = self.hosts.get(host).and_then(|machine| machine.running.get(&instance));
        if let Some(versions) = domain.and_then(|domain| self.versions_on(host, domain)) {
            self.note(FactKind::Changed { instance, host: host.clone(), change: change(versions) });
        }
    }

    /// Records what a guest has booted with. Like a real TPM, its own changes at each boot.
    pub(super) fn booted_with_versions(&mut self, host: &HostId, instance: InstanceId) {
        self.note_versions(host, instance, GuestChange::Booted);
        self.write_state_on(host, instance);
    }

    /// Returns the hosts on which a guest can change. Changes between its arrival and the agent's next inventory are not
    /// protected (deploy/docs/guests/guest-state.md), so there are none.
    fn writes_on(&self, instance: InstanceId) -> Vec<HostId> {
        let mut hosts = self.runs_on(instance);
        hosts.retain(|host| self.hosts.get(host).is_some_and(|machine| !machine.has_unseen_arrival(instance)));
        hosts
    }

    /// Lets a guest write to its TPM wherever it runs.
    pub(in crate::lab) fn write_state(&mut self, instance: InstanceId) {
        self.writes_on(instance).iter().for_each(|host| self.write_state_on(host, instance));
    }

    fn write_state_on(&mut self, host: &HostId, instance: InstanceId) {
        let machine = self.hosts.get_mut(host).filter(|machine| machine.running.get(&instance).is_some_and(has_tpm));
        let Some(machine) = machine else { return };
        self.last_version += 1;
        let tpm = machine.disk.tpms.entry(instance).or_default();
        tpm.version = self.last_version;
        tpm.durable = self.last_version;
        self.note_versions(host, instance, GuestChange::Wrote);
    }

    /// Takes an external snapshot: the guest goes on in a new overlay. libvirt refuses that during a migration.
    pub(in crate::lab) fn snapshot(&mut self, instance: InstanceId) {
        for host in self.writes_on(instance).iter().filter(|_| self.moves_to(instance).is_none()).collect::<Vec<_>>() {
            self.last_version += 1;
            let new = self.last_version;
            self.redefine(host, instance, |definition| {
                let old = Versions::of(definition, None).unwrap_or_default().disks;
                definition.replace(&format!("{OVERLAY}{old}-"), &format!("{OVERLAY}{new}-"))
            });
            // A transient guest leaves no definition, so only the log can remember its snapshot.
            if self
                .hosts
                .get(host)
                .and_then(|machine| machine.running.get(&instance))
                .is_some_and(|domain| !domain.details.transient)
            {
                self.note_versions(host, instance, GuestChange::Wrote);
            }
        }
    }

    /// Carries a guest's TPM state along with its live migration.
    pub(super) fn migrate_state(&mut self, instance: InstanceId, from: &HostId, to: &HostId) {
        let source = self.hosts.get(from).and_then(|machine| machine.disk.tpms.get(&instance)).copied();
        if let Some((source, target)) = source.zip(self.hosts.get_mut(to)) {
            target.disk.tpms.entry(instance).or_default().version = source.version;
        }
    }

    pub(in crate::lab) fn state_stamp(&self, host: &HostId, instance: InstanceId) -> Option<u64> {
        let tpm = self.hosts.get(host)?.disk.tpms.get(&instance)?;
        (tpm.version > 0).then_some(tpm.version.into())
    }

    pub(in crate::lab) fn read_state(&mut self, host: &HostId, instance: InstanceId) -> Option<StateReading> {
        let stamp = Some(self.state_stamp(host, instance)?);
        let tpm = self.hosts.get_mut(host)?.disk.tpms.get_mut(&instance)?;
        tpm.durable = tpm.version;
        Some(StateReading { stamp, copy: pack((instance, StateKind::Tpm), &tpm.version.to_be_bytes()).ok()? })
    }
}
