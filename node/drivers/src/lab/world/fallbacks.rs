//! Simulated watchdogs, mailboxes, BMC timers and Ceph's blocklist, for self-fencing, the BMC heartbeat and Ceph fencing.

use std::collections::{BTreeMap, BTreeSet};

use quorumfence_machine::{HostId, InstanceId, Mailbox, Millis, Store};

use super::{Due, World};
use crate::lab::{FactKind, GuestChange};
use crate::order::{Domain, TimerReading};

#[derive(Debug, Default)]
pub(in crate::lab) struct Hardware {
    /// Its kernel has stopped.
    pub(in crate::lab) is_hung: bool,
    pub(in crate::lab) is_armed: bool,
    /// Its watchdog never fires.
    pub(in crate::lab) has_broken_watchdog: bool,
    /// Ceph refuses changes of its entry.
    pub(in crate::lab) is_entry_stuck: bool,
    pub(in crate::lab) timer_restarted: Option<Millis>,
}

impl Hardware {
    pub(super) fn lose_power(&mut self) {
        self.is_hung = false;
        self.is_armed = false;
        self.timer_restarted = None;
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

    pub(in crate::lab) fn set_blocklisted(&mut self, host: &HostId, is_listed: bool) {
        let has_changed = if is_listed { self.blocklist.insert(host.clone()) } else { self.blocklist.remove(host) };
        if !has_changed {
            return;
        }
        self.note(FactKind::Blocklist { host: host.clone(), is_listed });
        let running = self.hosts.get(host).into_iter().flat_map(|machine| machine.running.values());
        let guests = Vec::from_iter(running.filter(|domain| is_only_in_ceph(domain)).map(|domain| domain.instance));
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
        self.blocklist.contains(host) && is_only_in_ceph(domain)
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
