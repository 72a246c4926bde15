//! What a host keeps of guests besides their processes: definitions of guests that have left, and libvirt's records of
//! snapshots and checkpoints.
//!
//! A *leftover* is a definition on a host that does not own the guest. It names disks that the guest writes elsewhere.
//! A *departure* is the log's note that a recovery has taken a guest from a host, with the disks that the guest had by
//! the log's record. When that host returns, its leftover shows whether the record was stale.
//!
//! `state/guest/leftovers.rs` keeps these records, from cluster version 7 on.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::added::Added;
use crate::file_locks::{EndedBoot, FileClients};
use crate::id::{HostId, InstanceId, SegmentId};
use crate::time::Millis;
use crate::token::{LogIndex, Token};

/// Why the host on which a guest ran last must not start it from the log's record. Its agent lifts this objection if it
/// saw the guest run, because it then starts the host's own definition.
pub(crate) const RAN_HERE_LAST: &str =
    "it last ran on this host, on other disks than its record has; see the finding stale_record";

/// What a segment lets its agents do with definitions and snapshot records.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct DefinitionOptions {
    /// Whether agents take leftovers out of libvirt, and keep them in their own directory.
    pub set_aside: bool,
    /// Whether the records of a guest's snapshots and checkpoints follow it when the cluster moves it.
    pub move_snapshots: bool,
}

impl DefinitionOptions {
    /// What an operator is told before switching `set_aside` on.
    pub const SET_ASIDE_RISK: &str = "libvirt no longer lists a guest on its former hosts. A tool that creates whatever \
        is not listed, such as Terraform or a playbook, may then overwrite the running guest's disk with a new image.";
}

/// The options of a segment that has any switched on.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct SegmentDefinitions {
    /// The segment.
    pub segment: SegmentId,
    /// Its options.
    pub options: DefinitionOptions,
}

/// A change of [`DefinitionOptions`]; `None` leaves a value as it is.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DefinitionPatch {
    /// Whether agents set leftovers aside.
    pub set_aside: Option<bool>,
    /// Whether snapshot records follow their guest.
    pub move_snapshots: Option<bool>,
}

impl DefinitionPatch {
    /// Returns whether it switches an option on.
    pub fn opts_in(self) -> bool {
        self.set_aside == Some(true) || self.move_snapshots == Some(true)
    }
}

/// What an agent reports beside its inventory.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct DefinitionReport {
    /// The leftovers that libvirt lists. Those that are set aside are not among them.
    pub leftovers: BTreeSet<InstanceId>,
    /// The guests that have records of snapshots or checkpoints.
    pub records: BTreeMap<InstanceId, SnapshotRecords>,
    /// The servers of Nova whose QEMU does not answer.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub stalled_servers: Added<BTreeSet<InstanceId>>,
    /// The evacuated servers of which the agent has just stopped a second copy.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub stopped_copies: Added<BTreeSet<InstanceId>>,
    /// The host is rebooting, and waits for its guests to be migrated.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub is_rebooting: Added<bool>,
    /// How file servers know this boot, if its segment releases file locks.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub file_clients: Added<FileClients>,
    /// The protected guests that a migration is taking away, each with the time that it has taken so far. That time makes
    /// each sighting a new report.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub leaving: Added<BTreeMap<InstanceId, Millis>>,
    /// The guests that the log has noted as leaving, and that run here with no migration.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub stayed: Added<BTreeSet<InstanceId>>,
}

/// libvirt's records of one guest's snapshots and checkpoints.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct SnapshotRecords {
    /// Whether one of them is a snapshot's. libvirt does not migrate such a guest.
    pub has_snapshots: bool,
    /// Their names for people, such as "snapshot s1, checkpoint c1".
    pub names: String,
}

/// What the log knows about the definitions on one host.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct HostDefinitions {
    /// The host.
    pub host: HostId,
    /// Its agent's last report.
    pub report: DefinitionReport,
    /// The guests that recoveries have taken from it, for as long as it may have their definitions.
    pub departures: BTreeMap<InstanceId, Departure>,
    /// The servers of which a second copy has run there, until an operator accepts that finding.
    pub second_copies: Added<BTreeSet<InstanceId>>,
    /// The entry that began the drain for its reboot, while its agent reports that reboot.
    pub reboot_drain: Added<Option<LogIndex>>,
    /// Its last boots whose file locks are to be released, oldest first.
    pub ended_boots: Added<Vec<EndedBoot>>,
    /// Its migrations whose other end the log does not know.
    pub unpaired: Added<UnpairedMigrations>,
}

/// The guests of one host that are in a migration whose other end the log does not know.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct UnpairedMigrations {
    /// The protected guests that were seen leaving it for an unknown host, and were not seen to stay.
    pub leaving: BTreeSet<InstanceId>,
    /// The names of the tagged guests that are arriving and not registered. libvirt lists a start like an arrival.
    pub arriving: BTreeMap<InstanceId, String>,
    /// Its guests that were moved by hand and that no host has run since, each with the entry that brought that news.
    pub moved_by_hand: BTreeMap<InstanceId, LogIndex>,
    /// Its guests that have left on the cluster's order, and that their targets do not own yet.
    pub sent: BTreeMap<InstanceId, Sent>,
}

/// A live migration that the cluster has ordered, and that its source has completed.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Sent {
    /// Its target.
    pub to: HostId,
    /// The entry with its result.
    pub at: LogIndex,
}

/// A guest that was ordered to start on another host than the one on which it ran.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Departure {
    /// The first order that may have started it elsewhere; zero if it has left by a migration or a move.
    pub order: Token,
    /// The disks in its record at that time.
    pub recorded: RecordedDisks,
    /// The disks of a definition that the host had from an earlier stay of the guest. It still has that one if the guest
    /// has not come that far.
    pub earlier_paths: BTreeSet<String>,
    /// The host has listed the guest only as incoming, and with other disks than the record. That may have been a start
    /// which the guard refused.
    pub may_be_start: bool,
    /// Whether its former host has the same disks as the record.
    pub comparison: Comparison,
}

/// The disks of a definition, in a form that can be compared across a reboot.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct RecordedDisks {
    /// As [`crate::GuestDetails::disks_digest`].
    pub digest: Option<u64>,
    /// As [`crate::RecordFacts::persistent_digest`], if the guest had pending edits.
    pub edited_digest: Option<u64>,
    /// The paths of the disks that it writes, by its live or its persistent definition.
    pub paths: BTreeSet<String>,
}

/// The result of comparing a leftover with the record from which its guest was recovered.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Comparison {
    /// The host has not reported since.
    Open,
    /// The record had the right disks.
    Same,
    /// The record was stale. The leftover has these disks.
    Differs(RecordedDisks),
}
