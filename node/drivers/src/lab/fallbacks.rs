//! Simulated drivers for feeders and for Ceph, and the faults of what they act on.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use async_trait::async_trait;
use quorumfence_machine::{
    HeartbeatStore, HostId, Mailbox, Millis, NetworkDisk, Store, StoreReading, StoreStatus, ceph_identity,
};
use tokio::time::sleep;

use super::Laboratory;
use super::monitors::MOUNT_RETRY;
use crate::order::{
    BmcTimer, HeartbeatDirectory, MailboxContent, Mailboxes, StorageAccess, TimerReading, WatchdogDevice,
};
use crate::store::ceph::BLOCKLISTED;

/// The fsid of the one simulated Ceph cluster. It knows each host by its name.
pub const CEPH_FSID: &str = "cef00000-0000-4000-8000-000000000000";

const WATCHDOG_TIMEOUT: Millis = Millis(10_000);

/// The watchdog, the mailboxes and the BMC's timer, as one feeder process has them.
#[derive(Debug)]
pub struct LaboratoryFeeder {
    laboratory: Laboratory,
    host: HostId,
    has_opened: AtomicBool,
}

/// One host's access to Ceph and to other storage servers.
#[derive(Debug)]
pub struct LaboratoryCeph {
    laboratory: Laboratory,
    host: HostId,
}

impl Laboratory {
    /// Returns the drivers for a new feeder process.
    pub fn feeder(&self, host: &HostId) -> LaboratoryFeeder {
        LaboratoryFeeder { laboratory: self.clone(), host: host.clone(), has_opened: AtomicBool::new(false) }
    }

    /// Returns the storage driver of a host.
    pub fn ceph(&self, host: &HostId) -> LaboratoryCeph {
        LaboratoryCeph { laboratory: self.clone(), host: host.clone() }
    }

    /// Stops a host's kernel until it loses its power. Its guests keep their disks.
    pub fn hang(&self, host: &HostId) {
        let mut world = self.world();
        if world.is_up(host) {
            world.hardware(host).is_hung = true;
        }
    }

    /// Returns whether a host's kernel has stopped.
    pub fn is_hung(&self, host: &HostId) -> bool {
        self.world().hardware(host).is_hung
    }

    /// Sets whether a host's watchdog fails to fire, from its next feeding on.
    pub fn set_watchdog_broken(&self, host: &HostId, is_broken: bool) {
        self.world().hardware(host).has_broken_watchdog = is_broken;
    }

    /// Deletes a host's mailboxes.
    pub fn lose_mailboxes(&self, host: &HostId) {
        self.world().lose_mailboxes(host);
    }

    /// Returns what a host's BMC says about its timer.
    pub fn timer(&self, host: &HostId) -> TimerReading {
        self.world().timer(host)
    }

    /// Returns the hosts that Ceph refuses.
    pub fn blocklist(&self) -> BTreeSet<HostId> {
        self.world().blocklist().clone()
    }

    /// Adds or removes a host's entry. Returns false if Ceph refuses that.
    pub fn set_blocklisted(&self, host: &HostId, is_listed: bool) -> bool {
        let mut world = self.world();
        let is_accepted = !world.hardware(host).is_entry_stuck;
        if is_accepted {
            world.set_blocklisted(host, is_listed);
        }
        is_accepted
    }

    /// Sets whether Ceph refuses changes of a host's entry.
    pub fn set_entry_stuck(&self, host: &HostId, is_stuck: bool) {
        self.world().hardware(host).is_entry_stuck = is_stuck;
    }
}

impl LaboratoryFeeder {
    /// Closes the device, as the kernel does when the process dies. That feeds it once more.
    pub fn close(&self) {
        if self.has_opened.swap(false, Ordering::SeqCst) {
            self.laboratory.world().restart_watchdog(&self.host, WATCHDOG_TIMEOUT);
        }
    }

    fn check_free(&self) -> Result<(), String> {
        let is_armed = self.laboratory.world().hardware(&self.host).is_armed;
        if is_armed && !self.has_opened.load(Ordering::SeqCst) {
            return Err("an earlier feeder ended while the watchdog was armed".into());
        }
        Ok(())
    }

    fn set_armed(&self, is_armed: bool) {
        let mut world = self.laboratory.world();
        self.has_opened.store(is_armed, Ordering::SeqCst);
        world.hardware(&self.host).is_armed = is_armed;
        world.restart_watchdog(&self.host, WATCHDOG_TIMEOUT);
    }

    /// Waits while the mount hangs.
    async fn in_directory<T>(&self, access: impl Fn(&mut BTreeMap<Mailbox, bool>) -> T + Send) -> T {
        loop {
            if let Some(mailboxes) = self.laboratory.world().mailboxes_for(&self.host) {
                return access(mailboxes);
            }
            sleep(MOUNT_RETRY).await;
        }
    }
}

#[async_trait]
impl WatchdogDevice for LaboratoryFeeder {
    async fn examine(&self) -> Result<String, String> {
        self.check_free().map(|()| "simulated".into())
    }

    fn arm(&self) -> Result<Millis, String> {
        self.check_free()?;
        self.set_armed(true);
        Ok(WATCHDOG_TIMEOUT)
    }

    fn feed(&self) -> Result<(), String> {
        self.laboratory.world().restart_watchdog(&self.host, WATCHDOG_TIMEOUT);
        Ok(())
    }

    fn disarm(&self) -> Result<(), String> {
        self.set_armed(false);
        Ok(())
    }
}

#[async_trait]
impl Mailboxes for LaboratoryFeeder {
    async fn identify(&self, directory: &str) -> Result<String, String> {
        Ok(self.in_directory(|_| directory.into()).await)
    }

    async fn create(&self, mailbox: &Mailbox) -> Result<(), String> {
        self.in_directory(|all| *all.entry(mailbox.clone()).or_insert(false)).await;
        Ok(())
    }

    async fn read(&self, mailbox: &Mailbox) -> Result<MailboxContent, String> {
        Ok(match self.in_directory(|all| all.get(mailbox).copied()).await {
            Some(false) => MailboxContent::Valid,
            Some(true) => MailboxContent::Revoked,
            None => MailboxContent::Lost,
        })
    }

    async fn revoke(&self, mailbox: &Mailbox) -> Result<(), String> {
        let revoked = self.in_directory(|all| all.get_mut(mailbox).map(|is_revoked| *is_revoked = true)).await;
        revoked.ok_or_else(|| "the mailbox is missing".into())
    }

    async fn remove_others(&self, own: &Mailbox) {
        self.in_directory(|all| all.retain(|other, _| other.host != own.host || other == own)).await;
    }
}

#[async_trait]
impl BmcTimer for LaboratoryFeeder {
    async fn restart(&self) -> Result<(), String> {
        self.laboratory.world().hardware(&self.host).timer_restarted = Some(self.laboratory.now());
        Ok(())
    }

    async fn stop(&self) {
        self.laboratory.world().hardware(&self.host).timer_restarted = None;
    }
}

#[async_trait]
impl StorageAccess for LaboratoryCeph {
    async fn check(&self, store: &Store) -> StoreReading {
        if !matches!(store, Store::Ceph(_)) {
            StoreReading::identified(store.to_string())
        } else if self.laboratory.blocklist().contains(&self.host) {
            StoreReading::with_problem(StoreStatus::Failed, BLOCKLISTED)
        } else {
            StoreReading { client_address: self.host.to_string(), ..StoreReading::identified(ceph_identity(CEPH_FSID)) }
        }
    }

    /// Simulated volumes have no locks.
    async fn remove_locks(&self, _disks: &[NetworkDisk], _dead_clients: &BTreeSet<String>) {}

    fn retain(&self, _stores: &BTreeSet<Store>) {}

    fn heartbeats(&self, _place: &HeartbeatStore, host: &HostId) -> Result<Arc<dyn HeartbeatDirectory>, String> {
        Ok(Arc::new(self.laboratory.monitors(host)))
    }
}
