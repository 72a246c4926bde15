//! Simulated drivers for feeders and for Ceph, and the faults of what they act on.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU64;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use async_trait::async_trait;
use quorumfence_machine::file_locks::FileClient;
use quorumfence_machine::{
    BootId, HeartbeatStore, HostId, Mailbox, Millis, NetworkDisk, Store, StoreReading, StoreStatus, ceph_identity,
};
use tokio::time::sleep;

use super::Laboratory;
use super::monitors::MOUNT_RETRY;
use crate::order::{
    BmcTimer, ClientCheck, HeartbeatDirectory, ImageClient, MailboxContent, Mailboxes, StorageAccess, TimerReading,
    WatchdogDevice,
};
use crate::store::ceph::BLOCKLISTED;

/// The fsid of the one simulated Ceph cluster. It knows each host by its name.
pub const CEPH_FSID: &str = "cef00000-0000-4000-8000-000000000000";

const CEPH_IS_SILENT: &str = "Ceph does not answer";

const WATCHDOG_TIMEOUT: Millis = Millis(10_000);

/// A BMC is busy for this long, and then answers for at least as long.
const BUSY_TIME: Millis = Millis(8000);

/// Each release of a session arrives this much later than the one before it.
const RELEASE_DELAY: Millis = Millis(20_000);

/// What a host's further addresses add to its name.
pub(super) const SECOND_ADDRESS: &str = "-second";
const FLOATING_ADDRESS: &str = "-floating";

/// How a host and Ceph get along.
#[derive(Debug, Clone, Copy, Default)]
pub struct CephHabits {
    /// From where the guests that the cluster starts on it connect.
    pub source: CephSource,
    /// It runs a metadata server, until it loses its power.
    pub has_metadata_server: bool,
    /// Orders about its entries take effect only after their sender has given up.
    pub are_orders_late: bool,
}

/// An address of a host.
#[derive(Debug, Clone, Copy, Default)]
pub enum CephSource {
    /// That of its agent.
    #[default]
    First,
    /// Another one that stays with it.
    Second,
    /// One that can move to another host.
    Floating,
}

impl CephSource {
    pub(super) fn suffix(self) -> &'static str {
        match self {
            Self::First => "",
            Self::Second => SECOND_ADDRESS,
            Self::Floating => FLOATING_ADDRESS,
        }
    }
}

/// Returns the session that a boot has with the simulated CephFS.
pub(super) fn session_of(boot: BootId) -> NonZeroU64 {
    let digest = boot.0.iter().fold(0_u64, |digest, byte| digest.wrapping_mul(257).wrapping_add((*byte).into()));
    NonZeroU64::new(digest).unwrap_or(NonZeroU64::MAX)
}

/// Returns the host that has an address.
pub(super) fn host_at(address: &HostId) -> HostId {
    address.as_str().trim_end_matches(SECOND_ADDRESS).trim_end_matches(FLOATING_ADDRESS).parse().expect("it is a name")
}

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
        world.hardware(host).thaw();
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

    /// Makes a host's BMC refuse that host's requests for some seconds.
    pub fn keep_bmc_busy(&self, host: &HostId) {
        let now = self.now();
        let mut world = self.world();
        let hardware = world.hardware(host);
        if now >= hardware.bmc_busy_until + BUSY_TIME {
            hardware.bmc_busy_until = now + BUSY_TIME;
        }
    }

    /// Reads or changes the habits of the host that has an address.
    pub fn with_ceph_habits<T>(&self, address: &HostId, access: impl FnOnce(&mut CephHabits) -> T) -> T {
        access(&mut self.world().hardware(&host_at(address)).ceph)
    }

    /// Returns the addresses at which Ceph hears a metadata server.
    pub fn metadata_servers(&self) -> BTreeSet<String> {
        self.world().metadata_servers()
    }

    /// Returns the addresses that Ceph refuses.
    pub fn blocklist(&self) -> BTreeSet<HostId> {
        self.world().blocklist().clone()
    }

    /// Adds or removes a host's entry. Returns false if Ceph refuses that.
    pub fn set_blocklisted(&self, host: &HostId, is_listed: bool) -> bool {
        let mut world = self.world();
        let is_accepted = !world.hardware(&host_at(host)).is_entry_stuck;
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
        // A simulated feeder outlives its host's power by up to a tick, and must not arm the watchdog of the next boot.
        if world.boot(&self.host).is_none() {
            return;
        }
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
        let now = self.laboratory.now();
        let mut world = self.laboratory.world();
        let hardware = world.hardware(&self.host);
        if now < hardware.bmc_busy_until {
            return Err("its BMC is busy".into());
        }
        hardware.timer_restarted = Some(now);
        Ok(())
    }

    async fn stop(&self) {
        self.laboratory.world().hardware(&self.host).timer_restarted = None;
    }
}

impl LaboratoryCeph {
    fn is_cut_off(&self) -> bool {
        self.laboratory.world().hardware(&self.host).ceph_lost_at.is_some()
    }
}

#[async_trait]
impl StorageAccess for LaboratoryCeph {
    async fn check(&self, store: &Store) -> StoreReading {
        if matches!(store, Store::Folder { .. }) && self.laboratory.defect(&self.host) == Some(super::Defect::NoMount) {
            StoreReading::with_problem(StoreStatus::Failed, "it does not answer")
        } else if !matches!(store, Store::Ceph(_)) {
            StoreReading::identified(store.to_string())
        } else if self.is_cut_off() {
            StoreReading::with_problem(StoreStatus::Failed, CEPH_IS_SILENT)
        } else if self.laboratory.blocklist().contains(&self.host) {
            StoreReading::with_problem(StoreStatus::Failed, BLOCKLISTED)
        } else {
            StoreReading { client_address: self.host.to_string(), ..StoreReading::identified(ceph_identity(CEPH_FSID)) }
        }
    }

    async fn image_clients(&self, disk: &NetworkDisk) -> Result<Vec<ImageClient>, String> {
        if self.is_cut_off() {
            return Err(CEPH_IS_SILENT.into());
        }
        let watcher = |address: HostId| ImageClient {
            name: address.to_string(),
            address: address.to_string(),
            is_local: host_at(&address) == self.host,
            watches: true,
            holds_lock: false,
            needs_no_lock: false,
        };
        Ok(self.laboratory.world().watchers(disk).into_iter().map(watcher).collect())
    }

    fn is_movable(&self, address: &str) -> Option<bool> {
        Some(address.ends_with(FLOATING_ADDRESS))
    }

    /// Simulated volumes have no locks.
    async fn remove_locks(&self, _disks: &[NetworkDisk], _dead_clients: &BTreeSet<String>) {}

    async fn file_clients(&self, boot: BootId) -> Option<BTreeMap<String, ClientCheck>> {
        let client = FileClient::CephFs { fsid: CEPH_FSID.into(), session: session_of(boot) };
        let check = if self.is_cut_off() {
            ClientCheck::Unanswered(CEPH_IS_SILENT.into())
        } else {
            ClientCheck::Releasable(client)
        };
        Some([("fuse.ceph-fuse on /shared".into(), check)].into())
    }

    /// Like the real server, this one goes by the session alone.
    async fn release_client(&self, _boot: BootId, client: &FileClient) -> Result<(), String> {
        let FileClient::CephFs { session, .. } = client else { return Err("there is no NFS server".into()) };
        if self.is_cut_off() {
            return Err(CEPH_IS_SILENT.into());
        }
        // One helper's release arrives at once, and the others' long after the host may have booted again.
        let delay = RELEASE_DELAY.times(self.laboratory.world().count_release(*session));
        sleep(delay.into()).await;
        self.laboratory.world().evict(&self.host, *session);
        Ok(())
    }

    fn retain(&self, _stores: &BTreeSet<Store>) {}

    fn heartbeats(&self, _place: &HeartbeatStore, host: &HostId) -> Result<Arc<dyn HeartbeatDirectory>, String> {
        Ok(Arc::new(self.laboratory.monitors(host)))
    }
}
