//! Details of libvirt guests and their hosts: what a guest needs in order to run, and what a host offers.
//!
//! A guest's *owner* is the only host that may run it. Its *definition* is its libvirt XML, and its *tag* is the
//! cluster's metadata in that XML. `state/guest.rs` has the code that changes these types.

mod disk_address;
mod migration;
mod record;
mod request;
mod start_check;
mod state_copy;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

pub use self::disk_address::SegmentPaths;
pub use self::migration::Migration;
pub use self::record::{Correction, RecordFacts, RecordOrigin, Uplink};
pub use self::request::{GuestAction, GuestEvent, GuestRequest, RequestResult, TagChange, is_lock_conflict};
pub use self::start_check::{CanStart, START_QUESTIONS_MAX, StartAnswer, StartChecks};
pub use self::state_copy::{
    CopySummary, STATE_COPY_BYTES_MAX, StateCopy, StateData, StateDigest, StateFileId, StateRestore, StateUpload,
};
use crate::added::Added;
use crate::fallback::FeederReport;
use crate::id::{HostId, InstanceId};
use crate::monitor::MonitorReport;
use crate::openstack::servers::ServerList;
use crate::placement::{GuestSize, Hardware};
use crate::reaction::FailureSigns;
use crate::store::{NetworkDisk, StorageReport, StoreIdentities};
use crate::time::ClusterTime;
use crate::token::Token;

/// The highest recovery priority.
pub const PRIORITY_MAX: u16 = 1000;

/// The most restarts in place that a guest's tag may ask for.
pub const RESTARTS_MAX: u32 = 100;

/// What an agent reports about a guest, besides its state and its definition.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct GuestDetails {
    /// It has no persistent definition.
    pub transient: bool,
    /// The cluster has taken over its autostart, and starts it when its host is admitted after a boot.
    pub autostart: bool,
    /// This copy was booted or restored on this host. It did not arrive by live migration.
    pub booted: bool,
    /// The start guard refused a start in this boot because the host was not admitted yet.
    pub start_deferred: bool,
    /// The host-local state that a recovery may leave behind.
    pub may_lose: BTreeSet<StateKind>,
    /// The files and devices that it uses.
    pub files: Vec<GuestFile>,
    /// What else a host must offer to run it.
    pub needs: Vec<Need>,
    /// What is wrong with its tag or its definition; empty if nothing is.
    pub problem: String,
    /// Fingerprint of its definition, which stands for the definition in a report that has no room for it.
    pub digest: u64,
    /// Its own limit in place of the setting `max_restart_attempts`.
    pub max_restarts: Option<u32>,
    /// Whether it is checked through its QEMU guest agent.
    #[serde(default)]
    pub heartbeat: bool,
    /// Its disks on Ceph and on other servers.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub network_disks: Added<Vec<NetworkDisk>>,
    /// The kinds of its state that its host copies to the cluster, each with the reason why copying fails. The reason
    /// is empty while copying works.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub copied_state: Added<BTreeMap<StateKind, String>>,
    /// Its tag says that its state is not to be copied.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub refuses_copies: Added<bool>,
    /// Fingerprint of the disks that it writes, if it is protected or runs.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub disks_digest: Added<Option<u64>>,
    /// The disks that it writes and that are not marked shareable. A network disk has its address as its path.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub exclusive_disks: Added<Vec<GuestFile>>,
    /// Why it has a process and yet does not run, where no restart is known to help; empty if it runs.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub stall: Added<String>,
    /// Its vCPUs and huge pages.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub size: Added<GuestSize>,
    /// Its guest agent has answered in this run. Only guests that a start order waits for are asked.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub answers: Added<bool>,
    /// What agents report from cluster version 6 on.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub notes: Added<GuestNotes>,
}

/// Facts about a guest that keep it from seeming better or worse off than it is. An older agent reports the defaults.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct GuestNotes {
    /// Somebody has suspended it. If it has no process, its memory is saved.
    pub is_paused: bool,
    /// It is not protected, and has not opted out: it has no tag, or its tag cannot be followed.
    pub is_undecided: bool,
    /// An element of its definition that names storage or state, and that the agent does not know. Empty if it has none.
    pub unknown_element: String,
    /// It is not protected, and libvirt starts it when its host boots.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub has_libvirt_autostart: Added<bool>,
    /// The facts about its record, if it is protected or runs.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub record: Added<Option<Box<RecordFacts>>>,
}

/// A kind of state that may exist on one host only.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum StateKind {
    /// A writable disk or a shared folder.
    Disk,
    /// A read-only image: an ISO, a backing file, a kernel.
    Media,
    /// The state of an emulated TPM.
    Tpm,
    /// UEFI variables.
    Nvram,
    /// A device that is passed through.
    Device,
}

/// A file or a device that a guest uses.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct GuestFile {
    /// What it holds.
    pub kind: StateKind,
    /// Its path with symbolic links resolved, or a description if it has no path.
    pub path: String,
    /// The mount that holds it, named as in [`Resource::Mount`]; empty on the root file system and for devices.
    pub mount: String,
    /// Whether the mount names a file server, so that an equal mount on another host holds the same file.
    pub is_remote: bool,
}

/// A kind of thing that hosts offer to guests.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Resource {
    /// A mounted file system: `nas:/vm on /srv/vm`, `gfs2 on /srv/vm`.
    Mount,
    /// An active storage pool, with its path or its source.
    Pool,
    /// An active libvirt network.
    Network,
    /// A bridge or another network interface.
    Interface,
    /// A libvirt secret, by UUID or by usage.
    Secret,
    /// A domain type with an architecture: `kvm x86_64`.
    Platform,
    /// A usable CPU model, for a domain type.
    CpuModel,
    /// A feature of the host's CPU.
    CpuFeature,
}

/// Something that a guest needs of its host.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Need {
    /// Its kind.
    pub resource: Resource,
    /// Its name.
    pub name: String,
}

/// What an agent reports about its host, besides its boot and its memory.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct HostDetails {
    /// The names of what it offers, one on each line. A set of strings would take several times the memory.
    pub offers: BTreeMap<Resource, String>,
    /// libvirt has not loaded the start guard.
    pub guard_missing: bool,
    /// Protected guests of other hosts that are defined here while the start guard is missing.
    pub unguarded: BTreeSet<InstanceId>,
    /// The results of requests that the agent has carried out.
    pub results: Vec<RequestResult>,
    /// What its monitors have found.
    #[serde(default)]
    pub monitors: MonitorReport,
    /// The address of its BMC, as in-band IPMI gave it.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub bmc_address: Added<Option<core::net::IpAddr>>,
    /// What it has found out about storage; `None` from an agent that checks none.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub storage: Added<Option<StorageReport>>,
    /// Whether it can put state copies in place.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub restores_state: Added<bool>,
    /// The servers of a compute host of Nova, in place of the report's `instances`. The controller fills this in.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub servers: Added<Option<ServerList>>,
    /// Its CPUs and huge pages.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub hardware: Added<Hardware>,
    /// The test guests of recovery drills that have written to a disk since they started here.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub writing: Added<BTreeSet<InstanceId>>,
    /// The report of the process that feeds its watchdog, if its segment has a use for one or the watchdog is armed.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub feeder: Added<Option<Box<FeederReport>>>,
    /// Whether it could start other hosts' guests; `None` from an agent that does not check that.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub start_checks: Added<Option<StartChecks>>,
    /// What it knows about partial failures.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub failure_signs: Added<FailureSigns>,
    /// The driver of a hardware watchdog that is free for self-fencing; empty if it has none.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub watchdog: Added<String>,
}

/// What the cluster tracks about a guest, besides its owner and its recovery.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Tracking {
    /// Open requests, oldest first: at most one about its power or its migration, and one about its tag.
    pub requests: Vec<GuestRequest>,
    /// The targets that refused it in this round of its recovery.
    pub refused_by: BTreeSet<HostId>,
    /// The hypervisor's reason for the last start or request that failed; empty after a success.
    pub failure: String,
    /// A start was ordered on another host since it last ran on its owner, so a saved image there may be stale.
    pub ordered_elsewhere: bool,
    /// Its owner no longer lists it.
    pub undefined: bool,
    /// Its owner has a definition that has not reached the log yet.
    pub definition_outdated: bool,
    /// It died with its host while evacuation was off, and has been neither started nor stopped since.
    pub left_down: bool,
    /// Its recent restarts after crashes.
    pub crashes: Crashes,
    /// The storage that it last ran on.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub stores: Added<StoreIdentities>,
    /// The cluster's copies of its state.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub state_copies: Added<BTreeMap<StateKind, CopySummary>>,
    /// Its owner died as a live migration brought it, and it has not run since. What that host has on disk may be from
    /// an earlier stay.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub died_on_arrival: Added<bool>,
    /// The host that a drain or a recovery took it from, and to which a restore takes it back.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub home: Added<Option<HostId>>,
    /// The target that the plan of its recovery has for it, while it waits for its turn.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub queued_for: Added<Option<HostId>>,
    /// It was protected and is not any more, although nobody has switched that off.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub lost_protection: Added<bool>,
    /// Its record comes from a restore, and may be older than its last move or snapshot.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub unconfirmed: Added<Option<Unconfirmed>>,
    /// Its Ceph sessions that have ended with a host's boot, until it runs again. They may still hold locks.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub dead_sessions: Added<BTreeSet<String>>,
    /// The hosts on which a start has really failed, each with the reason, until the cause may have changed.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub refusals: Added<BTreeMap<HostId, String>>,
    /// An operator has ordered its recovery, so even the hosts that answer no are tried.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub tries_every_host: Added<bool>,
}

/// A restored guest that does not start until an operator has confirmed its disks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Unconfirmed {
    /// Whether it is to start then.
    pub is_to_run: bool,
}

/// How often a guest was restarted after a crash.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Crashes {
    /// The number of restarts.
    pub restarts: u32,
    /// When the first of them was requested.
    pub since: ClusterTime,
    /// Whether a move to another host was tried since.
    pub was_evicted: bool,
    /// The entry that proved the guest stopped, so that it could move to another host.
    pub stopped: Option<Token>,
    /// Whether the cluster has given up on restarting the guest, which now waits for an operator.
    pub is_parked: bool,
}

/// How the libvirt guests of a segment are placed.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Placement {
    /// How much memory guests may be given, in percent of what a host has for them.
    pub overcommit_percent: u32,
    /// Paths below which all hosts of the segment see the same storage, as an operator declared.
    pub shared_storage: BTreeSet<String>,
}

impl Default for Placement {
    fn default() -> Self {
        Self { overcommit_percent: 100, shared_storage: BTreeSet::new() }
    }
}

impl Placement {
    /// Returns how much memory guests may be given on a host that has `memory_mib` for them.
    pub fn usable_mib(&self, memory_mib: u64) -> u64 {
        let usable = u128::from(memory_mib) * u128::from(self.overcommit_percent) / 100;
        u64::try_from(usable).unwrap_or(u64::MAX)
    }

    /// Returns whether a file is on a file server or below a declared path.
    pub fn is_shared(&self, file: &GuestFile) -> bool {
        file.is_remote || self.shared_storage.iter().any(|root| is_at_or_below(&file.path, root))
    }
}

/// Compares whole components: `/srv/vm2` is not below `/srv/vm`.
fn is_at_or_below(path: &str, root: &str) -> bool {
    let Some(rest) = path.strip_prefix(root) else { return false };
    rest.is_empty() || rest.starts_with('/')
}

impl GuestDetails {
    /// Adds to what is wrong with the guest.
    pub fn add_problem(&mut self, problem: &str) {
        let separator = if self.problem.is_empty() { "" } else { "; " };
        self.problem = format!("{}{separator}{problem}", self.problem);
    }
}

impl HostDetails {
    /// Returns whether the host offers something.
    pub fn has(&self, resource: Resource, name: &str) -> bool {
        self.offers.get(&resource).is_some_and(|names| names.lines().any(|offered| offered == name))
    }

    /// Sets what the host offers of one kind.
    pub fn offer(&mut self, resource: Resource, names: impl IntoIterator<Item = String>) {
        let sorted: BTreeSet<String> = names.into_iter().collect();
        self.offers.insert(resource, Vec::from_iter(sorted).join("\n"));
    }
}

impl StateKind {
    /// All kinds.
    pub const ALL: [Self; 5] = [Self::Disk, Self::Media, Self::Tpm, Self::Nvram, Self::Device];

    /// Returns its name in tags and on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Self::Disk => "disk",
            Self::Media => "media",
            Self::Tpm => "tpm",
            Self::Nvram => "nvram",
            Self::Device => "device",
        }
    }

    /// Returns its name in a sentence.
    pub fn noun(self) -> &'static str {
        match self {
            Self::Disk => "disk",
            Self::Media => "image",
            Self::Tpm => "TPM state",
            Self::Nvram => "UEFI variables",
            Self::Device => "host device",
        }
    }

    /// Parses a list such as `tpm,nvram`, or `none`.
    pub fn parse_list(text: &str) -> Result<BTreeSet<Self>, String> {
        let words: Vec<&str> = text.split([',', ' ']).filter(|word| !word.is_empty()).collect();
        let has_none = words.iter().any(|word| word.eq_ignore_ascii_case("none"));
        if has_none && words.len() == 1 {
            return Ok(BTreeSet::new());
        }
        if has_none || words.is_empty() {
            return Err("give either none or a list such as tpm,nvram".into());
        }
        words.into_iter().map(str::parse).collect()
    }

    /// Formats a list as [`Self::parse_list`] reads it.
    pub fn list(kinds: &BTreeSet<Self>) -> String {
        if kinds.is_empty() { "none".into() } else { Vec::from_iter(kinds.iter().map(|kind| kind.name())).join(",") }
    }
}

impl FromStr for StateKind {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let found = Self::ALL.into_iter().find(|kind| text.eq_ignore_ascii_case(kind.name()));
        found.ok_or_else(|| format!("'{text}' is not one of disk, media, tpm, nvram, device and none"))
    }
}

impl fmt::Display for GuestFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.kind.noun(), self.path)
    }
}

impl fmt::Display for Need {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = match self.resource {
            Resource::Mount => "mount",
            Resource::Pool => "storage pool",
            Resource::Network => "network",
            Resource::Interface => "network interface",
            Resource::Secret => "secret",
            Resource::Platform => "domain type",
            Resource::CpuModel => "CPU model",
            Resource::CpuFeature => "CPU feature",
        };
        write!(f, "{kind} '{}'", self.name)
    }
}
