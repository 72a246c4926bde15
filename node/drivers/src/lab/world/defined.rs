//! Simulated persistent guests: definitions, autostart, saved images, libvirt-guests and the start guard.
//!
//! The guard here decides by the agent's table alone, as the real one does while the agent or the quorum is away.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorumfence_machine::{
    BootId, DiskList, DiskQuestion, GuardTable, GuestDetails, HostId, InstanceId, InstanceState, Location, RecordFacts,
    StartVerdict, StateKind, TagChange, Token,
};

use super::versions::Tpm;
use super::{Machine, World};
use crate::hypervisor::definition::TAG_NAMESPACE;
use crate::hypervisor::describe::describe;
use crate::hypervisor::metadata::{self, AUTOSTART_NAMESPACE, Protection, autostart_note};
use crate::hypervisor::needs::HostView;
use crate::lab::{FactKind, GuestChange, SHARED_MOUNT};
use crate::order::{Domain, StartPlan};

/// What a host keeps on its own disk.
#[derive(Debug, Default)]
pub(super) struct Disk {
    definitions: BTreeMap<InstanceId, Domain>,
    /// The guests that have a saved image.
    images: BTreeSet<InstanceId>,
    /// The guests that libvirt-guests starts at the next boot.
    to_resume: BTreeSet<InstanceId>,
    pub(super) tpms: BTreeMap<InstanceId, Tpm>,
    has_guard: bool,
    table: GuardTable,
    /// The last boot of which the agent has heard that it is admitted.
    admitted: Option<BootId>,
    disk_list: Arc<DiskList>,
    /// The last order that has defined each guest here.
    orders: BTreeMap<InstanceId, Token>,
}

impl Machine {
    /// Returns whether a live migration has just brought a guest, and the agent has not yet seen that it has arrived.
    pub(super) fn has_unseen_arrival(&self, instance: InstanceId) -> bool {
        let has_migrated = self.running.get(&instance).is_some_and(|domain| !domain.details.booted);
        has_migrated && !self.disk.table.arrivals.contains_key(&instance)
    }

    /// Returns whether the start guard refuses a live migration of a guest to this host.
    pub(super) fn refuses_migration(&self, domain: &Domain) -> bool {
        let Some(boot) = self.boot else { return false };
        if !self.disk.has_guard || !self.disk.table.enforced {
            return false;
        }
        let known = self.disk.table.ownership(&domain.instance, boot).unwrap_or_default();
        let is_protected = domain.ha_enabled || known.protected;
        is_protected && !*known.belongs_to_nova && self.disk.admitted.is_some_and(|admitted| admitted != boot)
    }

    pub(super) fn definition(&self, instance: InstanceId) -> Option<Domain> {
        self.disk.definitions.get(&instance).cloned()
    }

    /// Adds the defined guests that a list lacks.
    pub(super) fn add_stopped(&self, listed: &mut Vec<Domain>) {
        for defined in self.disk.definitions.values() {
            if listed.iter().all(|row| row.instance != defined.instance) {
                let mut row = Domain { state: InstanceState::Stopped, ..defined.clone() };
                row.details.start_deferred = self.deferred.contains(&row.instance);
                row.details.notes.is_paused = self.disk.images.contains(&row.instance);
                listed.push(row);
            }
        }
    }

    /// Returns the row of a guest that a migration brings. An old definition on this host shows as its pending edits.
    pub(super) fn listed_as_incoming(&self, domain: &Domain) -> Domain {
        let mut row = Domain { state: InstanceState::Moving, ..domain.clone() };
        let mut facts = RecordFacts { fingerprint: row.details.digest, ..RecordFacts::default() };
        if let Some(old) = self.disk.definitions.get(&row.instance)
            && old.details.exclusive_disks != row.details.exclusive_disks
        {
            facts.pending_edits = "disks".into();
            facts.dormant_disks.clone_from(&old.details.exclusive_disks);
        }
        *row.details.notes.record = Some(Box::new(facts));
        row
    }
}

impl World {
    pub(in crate::lab) fn define(&mut self, host: &HostId, mut domain: Domain) {
        let Some(machine) = self.hosts.get_mut(host) else { return };
        let instance = domain.instance;
        let change = if domain.ha_enabled { GuestChange::OptedIn } else { GuestChange::OptedOut };
        domain.details.transient = false;
        machine.disk.definitions.insert(instance, domain);
        self.changed(host, instance, change);
    }

    pub(in crate::lab) fn install_guard(&mut self, host: &HostId) {
        self.hosts.get_mut(host).into_iter().for_each(|machine| machine.disk.has_guard = true);
    }

    pub(in crate::lab) fn lacks_guard(&self, host: &HostId) -> bool {
        self.hosts.get(host).is_some_and(|machine| !machine.disk.has_guard && !machine.disk.definitions.is_empty())
    }

    pub(in crate::lab) fn guard_table(&self, host: &HostId) -> GuardTable {
        self.hosts.get(host).map(|machine| machine.disk.table.clone()).unwrap_or_default()
    }

    pub(in crate::lab) fn store_guard_table(&mut self, host: &HostId, table: GuardTable) {
        if let Some(machine) = self.hosts.get_mut(host) {
            machine.disk.table = table;
        }
    }

    pub(in crate::lab) fn store_admission(&mut self, host: &HostId, boot: BootId) {
        if let Some(machine) = self.hosts.get_mut(host) {
            machine.disk.admitted = Some(boot);
        }
    }

    /// Returns `None` on a host without the start guard.
    pub(in crate::lab) fn disk_list_digest(&self, host: &HostId) -> Option<u64> {
        self.hosts.get(host).filter(|machine| machine.disk.has_guard).map(|machine| machine.disk.disk_list.digest)
    }

    pub(in crate::lab) fn store_disk_list(&mut self, host: &HostId, list: Arc<DiskList>) {
        if let Some(machine) = self.hosts.get_mut(host) {
            machine.disk.disk_list = list;
        }
    }

    /// Has a tool define a guest anew on a host, untagged and under another UUID, and start it for a moment.
    ///
    /// The guard can know only the disks that were in its agent's last list, so the tool takes a text that names those.
    pub(in crate::lab) fn start_twin(&mut self, host: &HostId, original: InstanceId) {
        let Some(machine) = self.hosts.get(host).filter(|machine| machine.is_up()) else { return };
        let Some(boot) = machine.boot.filter(|_| machine.disk.has_guard && machine.disk.table.enforced) else { return };
        let mut copies = self.hosts.values().filter_map(|machine| machine.running.get(&original));
        let Some(running) = copies.next() else { return };
        let twin = InstanceId(original.0.map(|byte| !byte));
        let question = DiskQuestion { instance: twin, disks: running.details.exclusive_disks.to_vec() };
        let users = machine.disk.disk_list.users(&question);
        if users.is_empty() {
            return;
        }
        let is_stopped_here = |id: &InstanceId| {
            let is_owned = machine.disk.table.ownership(id, boot).is_some_and(|known| known.location == Location::Here);
            is_owned && !machine.departed.contains_key(id) && !machine.running.contains_key(id)
        };
        let is_refused = users.iter().any(|user| !is_stopped_here(&user.instance));
        let change = if is_refused { GuestChange::TwinRefused } else { GuestChange::TwinStarted };
        self.note(FactKind::Changed { instance: original, host: host.clone(), change });
    }

    /// Starts what autostart and libvirt-guests start at boot.
    pub(super) fn start_at_boot(&mut self, host: &HostId) {
        let Some(disk) = self.hosts.get_mut(host).map(|machine| &mut machine.disk) else { return };
        let listed = std::mem::take(&mut disk.to_resume);
        let due = disk.definitions.values().filter(|domain| domain.autostart || listed.contains(&domain.instance));
        due.cloned().collect::<Vec<_>>().into_iter().for_each(|domain| self.start_by_hand(host, domain));
    }

    pub(in crate::lab) fn start_by_hand(&mut self, host: &HostId, domain: Domain) {
        let Some(machine) = self.hosts.get_mut(host) else { return };
        let instance = domain.instance;
        let Some(boot) = machine.boot.filter(|_| machine.is_up() && !machine.running.contains_key(&instance)) else {
            return;
        };
        let domain = machine.disk.definitions.get(&instance).cloned().unwrap_or(Domain {
            autostart: false,
            details: GuestDetails { transient: true, ..domain.details },
            ..domain
        });
        let ownership = machine.disk.table.ownership(&instance, boot);
        let is_protected = domain.ha_enabled || ownership.as_ref().is_some_and(|known| known.protected);
        if machine.disk.has_guard && machine.disk.table.enforced && is_protected {
            let verdict = StartVerdict::of(domain.ha_enabled, ownership.as_ref());
            let had_stale_image = ownership.is_some_and(|known| known.stale) && machine.disk.images.remove(&instance);
            machine.deferred.extend((verdict == StartVerdict::Defer).then_some(instance));
            if verdict != StartVerdict::Allow || had_stale_image || machine.departed.contains_key(&instance) {
                return self.changed(host, instance, GuestChange::StartRefused);
            }
        }
        self.connect_to_ceph(host, domain.instance, "");
        // QEMU does not start without its disks.
        if !self.is_refused_disks(host, &domain) && self.hardware(host).defect.is_none() {
            self.boot_guest(host, domain, None);
        }
    }

    pub(in crate::lab) fn keep_server(&mut self, host: &HostId, domain: Domain) -> bool {
        let Some(disk) = self.hosts.get_mut(host).map(|machine| &mut machine.disk) else { return false };
        let is_guarded = disk.has_guard && disk.table.enforced && disk.table.guests.contains_key(&domain.instance);
        if is_guarded {
            disk.definitions.insert(domain.instance, domain);
        }
        is_guarded
    }

    pub(in crate::lab) fn start_kept_server(&mut self, host: &HostId, instance: InstanceId) {
        if let Some(domain) = self.hosts.get_mut(host).and_then(|machine| machine.disk.definitions.remove(&instance)) {
            self.start_by_hand(host, domain);
        }
    }

    /// Starts a guest for the agent.
    pub(in crate::lab) fn start_planned(
        &mut self,
        host: &HostId,
        domain: Domain,
        plan: &StartPlan,
        token: Option<Token>,
    ) {
        // The guest may have run since this order first defined it. What this host has of it is then the newest.
        let orders = self.hosts.get_mut(host).map(|machine| &mut machine.disk.orders);
        let is_repeated =
            orders.zip(token).is_some_and(|(orders, token)| orders.insert(domain.instance, token) == Some(token));
        let repeated = StartPlan { keeps_definition: true, restores: Vec::new(), ..plan.clone() };
        let Some(domain) = self.define_planned(host, domain, if is_repeated { &repeated } else { plan }) else {
            return;
        };
        if domain.details.files.iter().any(|file| file.kind == StateKind::Disk && !file.path.starts_with(SHARED_MOUNT))
        {
            self.changed(host, domain.instance, GuestChange::StartedOnLocalDisk);
        }
        let suffix = self.hardware(host).ceph.source.suffix();
        self.connect_to_ceph(host, domain.instance, suffix);
        self.boot_guest(host, domain, token);
    }

    /// Returns whether a guest is stopped on a host, and has no saved image there.
    pub(in crate::lab) fn can_release(&self, host: &HostId, instance: InstanceId) -> bool {
        let machine = self.hosts.get(host).filter(|machine| !machine.running.contains_key(&instance));
        machine.is_some_and(|machine| !machine.disk.images.contains(&instance))
    }

    /// Does what comes before a boot. Returns the definition to boot; `None` if the guest runs there or the host is off.
    pub(in crate::lab) fn define_planned(
        &mut self,
        host: &HostId,
        mut domain: Domain,
        plan: &StartPlan,
    ) -> Option<Domain> {
        let instance = domain.instance;
        let machine = self.hosts.get_mut(host).filter(|machine| machine.boot.is_some())?;
        if machine.running.contains_key(&instance) || machine.incoming.contains_key(&instance) {
            return None;
        }
        machine.restore_state(&plan.restores);
        let disk = &mut machine.disk;
        disk.images.retain(|saved| *saved != instance || plan.resumes);
        let present = disk.definitions.get(&instance).cloned();
        if let Some(kept) = present.as_ref().filter(|_| plan.keeps_definition) {
            domain = kept.clone();
        } else if plan.persistent || present.is_some() {
            domain.details.transient = false;
            domain.autostart = present.as_ref().is_some_and(|old| old.autostart);
            disk.definitions.insert(instance, domain.clone());
            // libvirt goes on saying that it has migrated away, until it runs here again.
            machine.departed.entry(instance).and_modify(|left| left.clone_from(&domain));
        }
        if present.is_some_and(|old| old.definition != domain.definition) {
            self.changed(host, instance, GuestChange::Redefined);
        }
        Some(domain)
    }

    fn boot_guest(&mut self, host: &HostId, mut domain: Domain, token: Option<Token>) {
        if self.hosts.get_mut(host).is_some_and(|machine| machine.disk.images.remove(&domain.instance)) {
            self.changed(host, domain.instance, GuestChange::Resumed);
        }
        (domain.state, domain.details.booted) = (InstanceState::Running, true);
        let instance = domain.instance;
        self.start(host, domain, token);
        self.booted_with_versions(host, instance);
    }

    /// Runs a guest that a live migration has brought. A persistent one is defined there, as with `--persistent`.
    pub(super) fn arrive(&mut self, host: &HostId, mut domain: Domain) {
        let Some(disk) = self.hosts.get_mut(host).map(|machine| &mut machine.disk) else { return };
        let instance = domain.instance;
        domain.autostart = disk.definitions.get(&instance).is_some_and(|old| old.autostart);
        if !domain.details.transient {
            disk.definitions.insert(instance, domain.clone());
        }
        disk.images.retain(|saved| *saved != instance || !disk.has_guard);
        self.start(host, domain, None);
    }

    pub(in crate::lab) fn save(&mut self, instance: InstanceId) {
        for host in self.runs_on(instance) {
            let disk = self.hosts.get_mut(&host).map(|machine| &mut machine.disk);
            let Some(disk) = disk.filter(|disk| disk.definitions.contains_key(&instance)) else { continue };
            disk.images.insert(instance);
            disk.to_resume.insert(instance);
            self.changed(&host, instance, GuestChange::Saved);
            self.stop(&host, instance);
        }
    }

    pub(in crate::lab) fn begin_outside_migration(&mut self, instance: InstanceId) {
        for machine in self.hosts.values_mut().filter(|machine| machine.running.contains_key(&instance)) {
            machine.leaving.insert(instance);
            machine.changes.send_modify(|changes| *changes += 1);
        }
    }

    pub(in crate::lab) fn leaving(&self, host: &HostId) -> BTreeSet<InstanceId> {
        self.hosts.get(host).map(|machine| machine.leaving.clone()).unwrap_or_default()
    }

    /// Stops a copy on the cluster's order.
    pub(in crate::lab) fn stop_copy(&mut self, host: &HostId, instance: InstanceId) {
        let is_defined = self.hosts.values().any(|machine| machine.disk.definitions.contains_key(&instance));
        if is_defined && self.runs_on(instance).contains(host) {
            self.changed(host, instance, GuestChange::CopyStopped);
        }
        self.stop(host, instance);
    }

    pub(in crate::lab) fn tag(&mut self, host: &HostId, instance: InstanceId, change: &TagChange) {
        self.edit(host, instance, |domain| {
            if let Some(protection) = Protection::changed(domain, change) {
                set_metadata(domain, TAG_NAMESPACE, Some(&protection.element()));
            }
            if let Some(autostart) = change.autostart {
                domain.autostart = autostart;
                set_metadata(domain, AUTOSTART_NAMESPACE, None);
            }
        });
        if let Some(enabled) = change.enabled {
            self.changed(host, instance, if enabled { GuestChange::OptedIn } else { GuestChange::OptedOut });
        }
    }

    /// Moves a guest's autostart from the hypervisor to the cluster, or back.
    pub(in crate::lab) fn move_autostart(&mut self, host: &HostId, instance: InstanceId, is_taken: bool) {
        self.edit(host, instance, |domain| {
            domain.autostart = !is_taken;
            set_metadata(domain, AUTOSTART_NAMESPACE, is_taken.then(|| autostart_note(instance)).as_deref());
        });
        self.changed(
            host,
            instance,
            if is_taken { GuestChange::AutostartTaken } else { GuestChange::AutostartReturned },
        );
    }

    /// Changes a guest's definition on a host.
    pub(super) fn redefine(&mut self, host: &HostId, instance: InstanceId, change: impl Fn(&str) -> String) {
        self.edit(host, instance, |domain| set_definition(domain, &change(&domain.definition)));
    }

    fn edit(&mut self, host: &HostId, instance: InstanceId, edit: impl Fn(&mut Domain)) {
        let Some(machine) = self.hosts.get_mut(host) else { return };
        let places =
            [&mut machine.running, &mut machine.departed, &mut machine.health.crashed, &mut machine.disk.definitions];
        places.into_iter().filter_map(|place| place.get_mut(&instance)).for_each(edit);
        machine.changes.send_modify(|changes| *changes += 1);
    }

    pub(super) fn changed(&mut self, host: &HostId, instance: InstanceId, change: GuestChange) {
        self.hosts.get(host).into_iter().for_each(|machine| machine.changes.send_modify(|changes| *changes += 1));
        self.note(FactKind::Changed { instance, host: host.clone(), change });
    }
}

fn set_metadata(domain: &mut Domain, namespace: &str, element: Option<&str>) {
    if let Ok(text) = metadata::with_element(&domain.definition, namespace, element) {
        set_definition(domain, &text);
    }
}

fn set_definition(domain: &mut Domain, text: &str) {
    let Ok(read) = describe(text, None, &HostView::default()) else { return };
    let details = GuestDetails { transient: domain.details.transient, booted: domain.details.booted, ..read.details };
    *domain = Domain { state: domain.state, autostart: domain.autostart, details, ..read };
}
