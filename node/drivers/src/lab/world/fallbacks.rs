//! Simulated watchdogs, mailboxes, BMC timers and Ceph's blocklist, for self-fencing, the BMC timer and Ceph fencing.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU64;

use quorumfence_machine::{HostId, InstanceId, Mailbox, Millis, NetworkDisk, Store};

use super::{Due, World};
use crate::lab::fallbacks::{CephHabits, SECOND_ADDRESS, host_at, session_of};
use crate::lab::partial::uses_ceph;
use crate::lab::{FactKind, GuestChange};
use crate::order::{Domain, TimerReading};

/// Ceph drops the watch of a silent client after this time. The real one takes 30 s, which few runs would outlast.
const WATCH_TIMEOUT: Millis = Millis(10_000);

#[derive(Debug, Default)]
pub(in crate::lab) struct Hardware {
    /// Its agent and its feeder have stopped, and so has its kernel unless it `is_frozen`.
    pub(in crate::lab) is_hung: bool,
    pub(in crate::lab) is_frozen: bool,
    pub(in crate::lab) guests_frozen_at: Option<Millis>,
    pub(in crate::lab) has_lost_uplink: bool,
    pub(in crate::lab) ceph_lost_at: Option<Millis>,
    pub(in crate::lab) are_stalled_guests_stuck: bool,
    /// Its agent answers as a target.
    pub(in crate::lab) checks_starts: bool,
    pub(in crate::lab) defect: Option<crate::lab::Defect>,
    /// How often its libvirt was restarted.
    pub(in crate::lab) libvirt_restarts: u64,
    pub(in crate::lab) is_armed: bool,
    /// Its watchdog never fires.
    pub(in crate::lab) has_broken_watchdog: bool,
    /// Ceph refuses changes of its entry.
    pub(in crate::lab) is_entry_stuck: bool,
    pub(in crate::lab) timer_restarted: Option<Millis>,
    /// Until when its BMC refuses requests from the host itself.
    pub(in crate::lab) bmc_busy_until: Millis,
    pub(in crate::lab) ceph: CephHabits,
    /// The address of each guest's Ceph client, unless that is the host's name.
    ceph_clients: BTreeMap<InstanceId, HostId>,
}

impl Hardware {
    pub(in crate::lab) fn thaw(&mut self) {
        if self.is_frozen {
            self.is_hung = false;
            self.is_frozen = false;
            self.guests_frozen_at = None;
        }
    }

    fn has_lost_watches(&self, now: Millis) -> bool {
        [self.guests_frozen_at, self.ceph_lost_at].into_iter().flatten().any(|since| now - since >= WATCH_TIMEOUT)
    }

    pub(super) fn lose_power(&mut self) {
        self.thaw();
        self.is_hung = false;
        self.is_armed = false;
        self.timer_restarted = None;
        self.ceph.has_metadata_server = false;
        self.ceph_clients.clear();
    }
}

fn is_only_in_ceph(domain: &Domain) -> bool {
    let mut stores = domain.details.stores().peekable();
    stores.peek().is_some() && stores.all(|store| matches!(store, Store::Ceph(_)))
}

impl World {
    pub(in crate::lab) fn hardware(&mut self, host: &HostId) -> &mut Hardware {
        &mut self.hosts.get_mut(host).expect("drivers exist only for known hosts").fallbacks
    }

    pub(in crate::lab) fn is_frozen(&self, host: &HostId) -> bool {
        self.hosts.get(host).is_some_and(|machine| machine.fallbacks.is_frozen)
    }

    /// Returns whether a guest waits for Ceph.
    pub(in crate::lab) fn is_stalled(&self, host: &HostId, guest: InstanceId) -> bool {
        let Some(machine) = self.hosts.get(host) else { return false };
        let Some(domain) = machine.running.get(&guest) else { return false };
        machine.fallbacks.ceph_lost_at.is_some() && uses_ceph(&domain.details)
    }

    /// Returns whether the QEMU of a stalled guest cannot be ended.
    pub(in crate::lab) fn is_stuck(&mut self, host: &HostId, guest: InstanceId) -> bool {
        self.is_stalled(host, guest) && self.hardware(host).are_stalled_guests_stuck
    }

    /// Restarts the countdown of an armed watchdog, and ends that of any other.
    pub(in crate::lab) fn restart_watchdog(&mut self, of: &HostId, timeout: Millis) {
        self.due.retain(|_, due| !matches!(due, Due::Reset { host, .. } if host == of));
        let hardware = self.hardware(of);
        let counts = hardware.is_armed && !hardware.has_broken_watchdog;
        if let Some(boot) = self.boot(of).filter(|_| counts) {
            self.schedule(timeout, Due::Reset { host: of.clone(), boot });
        }
    }

    pub(in crate::lab) fn timer(&mut self, host: &HostId) -> TimerReading {
        match self.hardware(host).timer_restarted {
            Some(restarted) => TimerReading::RunDown(self.now - restarted),
            None => TimerReading::Unusable("its BMC's watchdog timer is not running".into()),
        }
    }

    /// Returns the mailboxes, unless the host's mount hangs.
    pub(in crate::lab) fn mailboxes_for(&mut self, host: &HostId) -> Option<&mut BTreeMap<Mailbox, bool>> {
        self.hosts.get(host).filter(|machine| !machine.health.mount_hangs)?;
        Some(&mut self.mailboxes)
    }

    pub(in crate::lab) fn lose_mailboxes(&mut self, host: &HostId) {
        self.mailboxes.retain(|mailbox, _| mailbox.host != *host);
    }

    pub(in crate::lab) fn blocklist(&self) -> &BTreeSet<HostId> {
        &self.blocklist
    }

    /// Gives a guest that is about to start a client at an address with this suffix.
    pub(super) fn connect_to_ceph(&mut self, host: &HostId, guest: InstanceId, suffix: &str) {
        if let Some(machine) = self.hosts.get_mut(host).filter(|machine| !machine.running.contains_key(&guest)) {
            machine.fallbacks.ceph_clients.insert(guest, format!("{host}{suffix}").parse().expect("it is a name"));
        }
    }

    fn ceph_address<'a>(&'a self, host: &'a HostId, guest: InstanceId) -> &'a HostId {
        self.hosts.get(host).and_then(|machine| machine.fallbacks.ceph_clients.get(&guest)).unwrap_or(host)
    }

    /// Returns the address of each client that has an image open.
    pub(in crate::lab) fn watchers(&self, disk: &NetworkDisk) -> Vec<HostId> {
        let mut addresses = Vec::new();
        for (host, machine) in self.hosts.iter().filter(|(_, machine)| !machine.fallbacks.has_lost_watches(self.now)) {
            for domain in machine.running.values().filter(|domain| domain.details.network_disks.contains(disk)) {
                addresses.push(self.ceph_address(host, domain.instance).clone());
            }
        }
        addresses
    }

    /// Counts a release of a session with CephFS, and returns how many were sent before it.
    pub(in crate::lab) fn count_release(&mut self, session: NonZeroU64) -> u64 {
        let count = self.releases.entry(session).or_default();
        *count += 1;
        *count - 1
    }

    pub(in crate::lab) fn evict(&mut self, by: &HostId, session: NonZeroU64) {
        let living = self.hosts.iter().find(|(_, machine)| machine.boot.map(session_of) == Some(session));
        self.note(FactKind::LocksReleased { by: by.clone(), living: living.map(|(host, _)| host.clone()) });
    }

    pub(in crate::lab) fn metadata_servers(&self) -> BTreeSet<String> {
        let hosts =
            self.hosts.iter().filter(|(host, machine)| machine.fallbacks.ceph.has_metadata_server && self.is_up(host));
        hosts.map(|(host, _)| host.to_string()).collect()
    }

    pub(in crate::lab) fn set_blocklisted(&mut self, address: &HostId, is_listed: bool) {
        let has_changed =
            if is_listed { self.blocklist.insert(address.clone()) } else { self.blocklist.remove(address) };
        if !has_changed {
            return;
        }
        // A second address is listed along with its host. A floating one stands for whoever has it next.
        if !address.as_str().ends_with(SECOND_ADDRESS) {
            self.note(FactKind::Blocklist { host: address.clone(), is_listed });
        }
        let host = &host_at(address);
        let running = self.hosts.get(host).into_iter().flat_map(|machine| machine.running.values());
        let mut guests = Vec::from_iter(running.filter(|domain| is_only_in_ceph(domain)).map(|domain| domain.instance));
        guests.retain(|guest| self.ceph_address(host, *guest) == address);
        if is_listed {
            return self.block_writes(host, &guests);
        }
        for instance in guests {
            self.changed(host, instance, GuestChange::WritesAllowed);
            self.open_volume(instance, host);
        }
    }

    /// Returns whether Ceph refuses a host all disks of a guest.
    pub(super) fn is_refused_disks(&self, host: &HostId, domain: &Domain) -> bool {
        self.blocklist.contains(self.ceph_address(host, domain.instance)) && is_only_in_ceph(domain)
    }

    /// Takes their volumes from those of these guests that have no other disks, if Ceph refuses their host.
    pub(super) fn block_writes(&mut self, host: &HostId, guests: &[InstanceId]) {
        for &instance in guests {
            let domain = self.hosts.get(host).and_then(|machine| machine.running.get(&instance));
            if domain.is_some_and(|domain| self.is_refused_disks(host, domain)) {
                self.storage.close(instance, host);
                self.changed(host, instance, GuestChange::WritesBlocked);
            }
        }
    }
}
