//! Testbed traits: fault injection, and the ground truth about what the hosts ran.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Instant;

use quorumfence_machine::{ControllerId, HostId, InstanceId, SegmentId, WallMillis};
use quorumfence_node_client::Failure;
use quorumfence_raft::{Clock, SystemClock};

use super::hosts::GuestRun;
use super::shell::Shell;

/// Seconds between two checks of a guest through its guest agent.
pub(super) const GUEST_CHECK_SECONDS: u32 = 2;

/// A guest, and the host that runs it at first.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Guest {
    /// Its UUID.
    pub instance: InstanceId,
    /// Its name.
    pub name: String,
    /// The host that runs it at first.
    pub home: HostId,
}

/// How to reach a host's BMC.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct BmcAccess {
    pub(crate) address: SocketAddr,
    pub(crate) user: String,
    pub(crate) password: String,
}

/// Starts controllers.
pub(super) trait ControllerLauncher {
    /// Returns where controller `id` may listen.
    fn controller_address(&self, id: ControllerId) -> String;
    /// Starts a controller from its configuration.
    async fn start_controller(&mut self, shell: &Shell, id: ControllerId, config: &Path) -> Result<(), Failure>;
    /// Whether controllers need laboratory mode.
    fn is_laboratory(&self) -> bool;
}

/// Hosts with BMCs and guests, and a launcher for controllers.
///
/// Faults take effect before a method returns. The results of [`Self::runs`] and [`Self::off_at`] MUST NOT come from
/// the product: the verdict rests on them.
pub(super) trait Testbed: ControllerLauncher {
    /// Returns the hosts, in order.
    fn hosts(&self) -> Vec<HostId>;
    /// Returns the guests that were started at first.
    fn guests(&self) -> &[Guest];
    /// Returns the directory of a host's agent.
    fn agent_directory(&self, host: &HostId) -> std::path::PathBuf;
    /// Starts every host with its agent, which joined already.
    async fn start_hosts(&mut self, shell: &Shell) -> Result<(), Failure>;
    /// Returns a host's BMC; `None` when it is nothing that the command line could enrol.
    fn bmc(&self, host: &HostId) -> Option<BmcAccess>;
    /// Enrols a host whose BMC the command line cannot enrol.
    async fn enrol_directly(&self, host: &HostId, segment: &SegmentId) -> Result<(), Failure>;
    /// Returns the address by which a host can be pinged, if it has one of its own.
    fn ping(&self, host: &HostId) -> Option<String>;
    /// Starts the guests, each on its home.
    async fn start_guests(&mut self) -> Result<(), Failure>;

    /// Cuts a host's power.
    async fn cut_power(&mut self, host: &HostId) -> Result<(), Failure>;
    /// Pulls a host's network cable; its BMC stays reachable.
    async fn isolate(&mut self, host: &HostId) -> Result<(), Failure>;
    /// Cuts a host off from the controllers, and leaves it its storage. Only hosts on Ceph have that.
    async fn cut_off_from_controllers(&mut self, host: &HostId) -> Result<(), Failure> {
        self.isolate(host).await
    }
    /// Returns the fsid of the Ceph cluster that has the guests' disks.
    fn ceph_fsid(&self) -> Result<Option<String>, Failure> {
        Ok(None)
    }
    /// Kills a host's BMC for good.
    async fn kill_bmc(&mut self, host: &HostId) -> Result<(), Failure>;
    /// Makes a host's BMC answer nothing.
    async fn silence_bmc(&mut self, host: &HostId) -> Result<(), Failure>;
    /// Ends a BMC's silence.
    async fn wake_bmc(&mut self, host: &HostId) -> Result<(), Failure>;
    /// Kills a controller without a clean shutdown.
    async fn kill_controller(&mut self, id: ControllerId) -> Result<(), Failure>;

    /// Kills a guest's process.
    async fn crash_guest(&mut self, guest: &Guest) -> Result<(), Failure>;
    /// Returns whether a guest's agent answers.
    fn guest_answers(&self, guest: &Guest) -> bool;
    /// Makes a guest hang.
    async fn hang_guest(&mut self, guest: &Guest) -> Result<(), Failure>;

    /// Keeps everything running after the lesson. Returns only with an error.
    async fn hold(&mut self, _shell: &Shell) -> Result<(), Failure> {
        std::future::pending().await
    }

    /// Describes the source of the verdict's evidence.
    fn evidence_source(&self) -> &'static str;
    /// Returns the words before a guest's name when its first line is seen.
    fn first_line(&self) -> &'static str;
    /// Returns every run of every guest so far.
    fn runs(&self) -> BTreeMap<InstanceId, Vec<GuestRun>>;
    /// Returns the content of a guest's disk, read from the storage itself; `None` if guests have no disks.
    fn disk(&self, _guest: &Guest) -> Result<Option<String>, Failure> {
        Ok(None)
    }
    /// Returns whether the first write of a guest's last run has ended, well or not.
    fn has_tried_its_disk(&self, _guest: &Guest) -> bool {
        true
    }
    /// Returns when a run first wrote to its disk. Simulated guests have none.
    fn first_write(&self, _instance: InstanceId, _run: &GuestRun) -> Option<Instant> {
        None
    }
    /// Returns when a host's power went off; `None` while it is on.
    fn off_at(&self, host: &HostId) -> Result<Option<WallMillis>, Failure>;

    /// Returns the directory that all hosts share, if guests have files.
    fn shared_storage(&self) -> Option<std::path::PathBuf>;

    /// Returns whether the start guard is in force on a host.
    fn is_guarded(&self, host: &HostId) -> bool;

    /// Does what a shutdown does before the power goes: the agent ends, and libvirt-guests saves the guests.
    async fn save_guests(&mut self, host: &HostId) -> Result<(), Failure>;

    /// Boots a host with libvirt-guests set to start, and returns the start guard's refusals.
    async fn boot_and_resume(&mut self, host: &HostId) -> Result<Vec<String>, Failure>;
}

/// Returns the wall clock's time.
pub(super) fn wall() -> WallMillis {
    SystemClock.wall()
}

/// Returns what the wall clock said at `moment`.
pub(super) fn wall_at(moment: Instant) -> WallMillis {
    let ago = Instant::now().saturating_duration_since(moment);
    WallMillis(wall().0.saturating_sub(u64::try_from(ago.as_millis()).unwrap_or(u64::MAX)))
}
