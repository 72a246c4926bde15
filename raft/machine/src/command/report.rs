//! Agent reports: a host's boot, its memory and its inventory.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::added::Added;
use crate::guest::{GuestDetails, HostDetails};
use crate::id::{BootId, InstanceId, SystemUuid};
use crate::outcome::InstanceState;
use crate::time::Millis;
use crate::token::LogIndex;

/// An agent's report about its host.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct AgentReport {
    /// The running boot.
    pub boot: BootId,
    /// The machine's SMBIOS UUID, where it could be read.
    pub system_uuid: Option<SystemUuid>,
    /// Memory for instances, in MiB.
    pub memory_mib: u64,
    /// The instances that its hypervisor knows.
    pub instances: Vec<InstanceReport>,
    /// The agent cannot persist refusals, so it could not safely refuse a start and is not a recovery target.
    #[serde(default)]
    pub cannot_refuse: bool,
    /// When the inventory was taken, on the host's clock since boot. The later of two inventories wins.
    #[serde(default)]
    pub listed: Millis,
    /// The last entry that the agent knew of before it took the inventory, if reported. An instance that was started by
    /// then and is not listed has ended since; a listed one was present after that entry.
    #[serde(default)]
    pub as_of: Option<LogIndex>,
    /// What the host offers; `None` from an agent of release 0.1.0.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub details: Added<Option<Arc<HostDetails>>>,
}

/// One instance as its agent reports it.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct InstanceReport {
    /// The instance.
    pub id: InstanceId,
    /// Its name.
    pub name: String,
    /// Whether it runs.
    pub state: InstanceState,
    /// Opted in to high availability.
    pub ha_enabled: bool,
    /// Recovery order, higher first.
    pub priority: u16,
    /// Memory that it needs, in MiB.
    pub memory_mib: u64,
    /// Its inactive definition (libvirt XML).
    pub definition: Arc<str>,
    /// What it needs; `None` from an agent of release 0.1.0.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub details: Added<Option<Arc<GuestDetails>>>,
}

/// Returns whether an inventory was provably taken after an entry. `as_of` is the last entry that its agent knew of.
///
/// An inventory without `as_of`, as old logs have them, neither postdates nor [`predates`] any entry.
pub(crate) fn postdates(as_of: Option<LogIndex>, entry: LogIndex) -> bool {
    as_of.is_some_and(|as_of| as_of >= entry)
}

/// Returns whether an inventory was taken before its agent knew of an entry, so that it may miss the entry's effects.
pub(crate) fn predates(as_of: Option<LogIndex>, entry: LogIndex) -> bool {
    as_of.is_some_and(|as_of| as_of < entry)
}

/// Returns the guests of a report that run on its host, or may begin to.
pub(crate) fn present_guests(report: &AgentReport) -> BTreeSet<InstanceId> {
    report.instances.iter().filter(|listed| listed.state.is_here()).map(|listed| listed.id).collect()
}

/// Returns the guests of a report that a live migration is bringing or taking away.
pub(crate) fn moving_guests(report: &AgentReport) -> BTreeSet<InstanceId> {
    report.instances.iter().filter(|listed| listed.state == InstanceState::Moving).map(|listed| listed.id).collect()
}
