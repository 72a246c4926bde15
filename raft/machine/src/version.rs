//! Cluster versions: which entries a log may hold, so that every controller can apply them.
//!
//! A release supports every version up to [`Version::NEWEST`]. The log says which one is in force, and only an operator raises
//! it, once every controller supports the next one. What applying a command does may depend on the version in force, and on
//! nothing else that differs between releases.
//!
//! | version | what it brings |
//! | --- | --- |
//! | 1 | everything that is not named below |
//! | 2 | a controller that left is retired: its address is free for another one, its id is not |
//! | 2 | operators and read-only users join; certificates are revoked, and renewed on demand |
//! | 2 | reasons for removals are recorded |
//! | 2 | the cluster is disarmed for a while, and arms itself again |
//! | 2 | the certificate authority is replaced |
//! | 2 | controllers that run on a host say so in their votes |
//! | 2 | segments are changed and deleted, hosts leave them, and monitors report about hosts |
//! | 2 | instances of a segment may belong to OpenStack Nova, which moves them |
//! | 2 | segments have other methods than `auto`, and rules; hosts are reserved, and Nova is told of their compute services |
//! | 2 | instances of Nova that crash are restarted |
//! | 2 | the account of one fencing device is replaced; definitions of instances are sealed |
//! | 3 | definitions are compressed before they are sealed |
//! | 3 | an instance of Nova whose tags could not be read waits until they are |
//! | 4 | libvirt guests: the start guard, checks of targets, requests, adoption, readmission while disarmed |
//! | 4 | monitors: restarts and moves of failed guests, restarts of services, degraded hosts, storage heartbeats, kdump |
//! | 4 | hosts: planned stops, read-only and withdrawn fences, power control, quarantine, several probes, locations |
//! | 4 | fencing devices: named drivers, options, time budgets, trust, drills; only a wrong password is final |
//! | 4 | Nova: failures are shown as notifications and maintenance; aliases; restored states; longer intents |
//! | 4 | API tokens; notification targets and their cursors |
//! | 5 | storage: identities and checks of stores, I/O errors, a segment's heartbeats; a start can be cancelled |
//! | 5 | a guest is restarted also if no report of its run reached the log |
//! | 5 | guests: copies of TPM state and UEFI variables, their disks, forgotten UUIDs, moves of stopped guests |
//! | 5 | Nova: agents list servers; the start guard; retries after a target failed; restarts after a reset; servers that are down; drains |
//! | 5 | placement: vCPUs and huge pages, labels, rules, start orders, drains and restores that the leader drives |
//! | 5 | accepted and announced findings; recovery drills; progress of notifications by recipient; heartbeat targets |
//! | 5 | fencing: a level that names no machine needs a drill or an operator's word; passwords are tried again; power-on after outlets |
//! | 5 | Ceph fencing, watchdog self-fencing and the BMC timer |
//! | 5 | a read-only fence passes to a voter that has read Off; cancelling the drill of a lost host also holds its fence |
//! | 5 | the ends of console logins; rotation of the cluster key |
//! | 5 | a segment's timing of guest checks; a guest's limit of restarts can be unset |
//! | 6 | votes of silence do not interrupt the first attempts of a read-only fence; storage heartbeats refute `confirm-dead` |
//! | 6 | guests: pauses, unknown elements, protection that outlasts a lost tag; an event for a second start |
//! | 6 | the Ceph clients of guests; drills are judged by cause and time; an agent's stop releases its lease |
//! | 6 | guests' records and targets' answers; incidents; the start of an unprotected guest of a fenced host |
//! | 6 | Nova: failed orders are repeated; unclear servers are watched; reserved hosts by zone; a segment's limits |
//! | 6 | reactions to a lost uplink, lost storage and a frozen host |
//! | 6 | segments that protect all their guests; hosts report their watchdog |
//! | 6 | a second crash counts without a report of the run; a guest that waits to start prevents its host's removal |
//! | 7 | guests' and servers' desired states, and the reconciler; every outage is an incident |
//! | 7 | leftovers, stale records and snapshot records; short-lived guests leave no row |
//! | 7 | a power-on is repeated; a host with disks that no witness can see is not fenced as frozen |

mod change;
mod guest;
mod host;
mod segment;

use std::fmt;
use std::hash::{Hash, Hasher};

use serde::{Deserialize, Serialize};

use crate::command::{Change, Destination, Parking};
use crate::device::Driver;
use crate::event::Event;
use crate::guest::{GuestAction, GuestEvent};
use crate::lifecycle::HostEvent;
use crate::location::PolicyEvent;
use crate::monitor::MonitorEvent;
use crate::openstack::evacuation::Stay;
use crate::openstack::notification::Finding;
use crate::state::Proof;

/// A cluster version.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Version(pub u32);

impl Version {
    /// The version of a log that names none.
    pub const FIRST: Self = Self(1);
    /// The newest one that this release supports.
    pub const NEWEST: Self = Self(7);
    /// From this one on definitions of instances are sealed in the log.
    pub const SEALS_DEFINITIONS: Self = Self(2);
    /// From this one on a vote says that its controller runs on the host.
    pub const TELLS_WHERE: Self = Self(2);
    /// From this one on definitions are compressed before they are sealed.
    pub const COMPRESSES_DEFINITIONS: Self = Self(3);
    /// From this one on tags that could not be read are asked for again.
    pub const READS_TAGS_AGAIN: Self = Self(3);

    /// From this one on the log has the details of libvirt guests and requests about them, and the start guard is in force.
    pub const GUARDS_GUESTS: Self = Self(4);
    /// From this one on the log has planned stops, and a fence depends on the evidence until it is proven.
    pub const PROTECTS_HOSTS: Self = Self(4);
    /// From this one on fencing devices have named drivers, options, time budgets and trust.
    pub const GENERAL_DEVICES: Self = Self(4);
    /// From this one on failures of Nova hosts show in the Masakari API, and objects may have OpenStack's names.
    pub const REPLACES_MASAKARI: Self = Self(4);
    /// From this one on the log has what agents' monitors find.
    pub const HAS_MONITORS: Self = Self(4);
    /// From this one on the log has API tokens and notification targets.
    pub const HAS_INTEGRATIONS: Self = Self(4);

    /// From this one on the log has what agents find out about guests' storage, and where a segment writes heartbeats.
    pub const IDENTIFIES_STORAGE: Self = Self(5);
    /// From this one on a guest can be stopped while its recovery starts it.
    pub const CANCELS_STARTS: Self = Self(5);
    /// From this one on a level that names no machine needs a drill or an operator's word, and loses trust by a wrong Off.
    pub const CONFIRMS_LEVELS: Self = Self(5);
    /// From this one on a fence tries a refused password again.
    pub const RETRIES_PASSWORDS: Self = Self(5);
    /// From this one on a crash counts also if no report of the guest's run reached the log.
    pub const TAKES_UNREPORTED_RUNS: Self = Self(5);
    /// From this one on the log has guests' state copies and disks, and remembers forgotten guests.
    pub const RECORDS_GUESTS: Self = Self(5);
    /// From this one on the log has the servers that agents list on Nova's hosts, and those that are down.
    pub const FOLLOWS_SERVERS: Self = Self(5);
    /// From this one on the log has labels, rules, guests' homes, drains and restores.
    pub const PLANS_PLACEMENT: Self = Self(5);
    /// From this one on the log has findings, recovery drills, and the progress of each recipient of notifications.
    pub const RECORDS_FINDINGS: Self = Self(5);
    /// From this one on a read-only fence whose executor cannot read the device passes to a voter that has read Off.
    pub const PASSES_TO_READERS: Self = Self(5);
    /// From this one on a host that is lost when its drill is cancelled is not fenced until it has been up again.
    pub const HOLDS_AFTER_DRILLS: Self = Self(5);
    /// From this one on a segment can opt in to Ceph fencing, self-fencing and the BMC timer.
    pub const HAS_FALLBACKS: Self = Self(5);
    /// From this one on the log has the ends of console logins, so that a login holds at every controller.
    pub const SHARES_LOGINS: Self = Self(5);
    /// From this one on the cluster key can be replaced.
    pub const ROTATES_KEYS: Self = Self(5);
    /// From this one on a segment can set the timing of guest checks, and a guest's own limit of restarts can be unset.
    pub const TUNES_MONITORS: Self = Self(5);

    /// From this one on votes of silence do not interrupt the first attempts of a read-only fence.
    pub(crate) const FINISHES_READING: Self = Self(6);
    /// From this one on a lost host that writes storage heartbeats cannot be confirmed dead.
    pub(crate) const WRITES_REFUTE_CONFIRMATION: Self = Self(6);
    /// From this one on the log has [`crate::GuestNotes`], and a guest that loses its tag gets it back.
    pub(crate) const HAS_GUEST_NOTES: Self = Self(6);
    /// From this one on a second start of a guest has an event of its own, which tells it from a live migration.
    pub const NAMES_SECOND_STARTS: Self = Self(6);
    /// From this one on the log has the Ceph clients of guests, and the blocklist is a proof only for those that it lists.
    pub(crate) const KNOWS_CEPH_CLIENTS: Self = Self(6);
    /// From this one on a drill must show that its device stopped the host, and the log has [`crate::WatchdogNotes`].
    pub const TIMES_DRILLS: Self = Self(6);
    /// From this one on an agent that announces its stop has its watchdog's lease released.
    pub(crate) const RELEASES_AT_AGENT_STOP: Self = Self(6);
    /// From this one on a membership entry can change a controller's address.
    pub const MOVES_CONTROLLERS: Self = Self(6);
    /// From this one on a restored cluster keeps its guests, and holds them until their disks are confirmed.
    pub const KEEPS_RESTORED_GUESTS: Self = Self(6);
    /// From this one on a timed disarm releases the watchdogs' leases in its own entry.
    pub(crate) const RELEASES_AT_TIMED_DISARM: Self = Self(6);
    /// From this one on a recovery drill that fails cancels its fence.
    pub(crate) const CANCELS_FAILED_DRILLS: Self = Self(6);
    /// Targets say whether they could start a guest, records can be corrected, and recovered guests are announced.
    pub const ASKS_TARGETS: Self = Self(6);
    /// From this one on incidents are records, and are announced; targets can be of Teams and Google Chat.
    pub const RECORDS_INCIDENTS: Self = Self(6);
    /// From this one on an operator can start an unprotected guest of a fenced host.
    pub(crate) const STARTS_UNPROTECTED: Self = Self(6);
    /// From this one on every controller knows that a login can have fewer rights than its user.
    pub const LIMITS_LOGINS: Self = Self(6);
    /// From this one on orders that failed in Nova's conductor are repeated, and unclear servers are watched.
    pub const FINISHES_EVACUATIONS: Self = Self(6);
    /// From this one on a segment can recover from a lost uplink, lost storage and a frozen host.
    pub const HAS_REACTIONS: Self = Self(6);
    /// From this one on a segment can protect all its guests, and the log knows which hosts have a watchdog.
    pub(crate) const OFFERS_CHOICES: Self = Self(6);
    /// From this one on a crashed guest that is started by hand and crashes again is restarted, also if no report of
    /// its run reached the log.
    pub(crate) const COUNTS_SECOND_CRASHES: Self = Self(6);
    /// From this one on a host is not removed while a protected guest waits to start there.
    pub(crate) const KEEPS_WAITING_GUESTS: Self = Self(6);
    /// From this one on each protected guest has a desired state, and the reconciler asks for its starts.
    pub const KEEPS_DESIRED_STATES: Self = Self(7);
    /// From this one on the start guard asks about disks, and the log has leftovers and snapshot records.
    pub const GUARDS_DISKS: Self = Self(7);
    /// From this one on segments have recovery switches.
    pub const HAS_SWITCHES: Self = Self(7);
    /// From this one on a refusal's commands name a guest by its UUID if a shell would change its name.
    pub(crate) const QUOTES_GUEST_NAMES: Self = Self(7);
    /// From this one on a power-on that a device does not take is repeated.
    pub(crate) const REPEATS_POWER_ON: Self = Self(7);
    /// From this one on disks that no witness can see prevent the fence of a frozen host, and a guest's rest does not.
    pub(crate) const DOUBTS_UNSEEN_DISKS: Self = Self(7);
    /// From this one on a lease counts only if the watchdog that was armed is the one that was drilled.
    pub(crate) const CHECKS_ARMED_WATCHDOG: Self = Self(7);
    /// From this one on hosts that fail together are decided together.
    pub(crate) const DECIDES_TOGETHER: Self = Self(7);
    /// From this one on a new leader abandons a watchdog's drill, and a reset that seems early blames no other cause.
    pub(crate) const DOUBTS_DRILL_TIMES: Self = Self(7);
    /// A guest is not registered while it is in the middle of a migration.
    pub(crate) const AWAITS_ARRIVALS: Self = Self(7);
}

/// Returns the newest of the versions that the parts of a value need.
fn newest(versions: impl IntoIterator<Item = Version>) -> Version {
    versions.into_iter().max().unwrap_or(Version::FIRST)
}

/// Returns the version that a field needs: the one that added it, unless the field is `None`, false, zero or empty.
fn if_set<T: Default + PartialEq>(field: &T, added_in: Version) -> Version {
    if_changed(field, &T::default(), added_in)
}

/// Returns the version that a field needs: the one that added it, unless the field has this default.
fn if_changed<T: PartialEq>(field: &T, default: &T, added_in: Version) -> Version {
    if field == default { Version::FIRST } else { added_in }
}

impl Default for Version {
    fn default() -> Self {
        Self::FIRST
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The first version leaves no trace: a release that knows no versions comes to the same digest while it is in force.
impl Hash for Version {
    fn hash<H: Hasher>(&self, state: &mut H) {
        if *self != Self::FIRST {
            self.0.hash(state);
        }
    }
}

impl Event {
    /// Returns whether a released client that knows this cluster version can read the event. All of them know version 3.
    pub fn is_known_in(&self, version: Version) -> bool {
        version >= self.since()
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "every released client reads the events that are not named")]
    fn since(&self) -> Version {
        match self {
            Self::HostChanged { what, .. } => match what {
                HostEvent::Monitor(
                    MonitorEvent::StoreFailed { .. } | MonitorEvent::StoreRecovered(_) | MonitorEvent::IoErrors { .. },
                ) => Version::IDENTIFIES_STORAGE,
                HostEvent::Vouched { .. } | HostEvent::DrillSilenced { .. } => Version::CONFIRMS_LEVELS,
                HostEvent::Labelled(_) | HostEvent::RelocationBegan(_) | HostEvent::RelocationEnded { .. } => {
                    Version::PLANS_PLACEMENT
                }
                HostEvent::RecoveryDrill(drill) if drill.tour.is_some() => Version::ASKS_TARGETS,
                HostEvent::RecoveryDrill(_) => Version::RECORDS_FINDINGS,
                HostEvent::Reaction { .. } => Version::HAS_REACTIONS,
                HostEvent::FailedWithOthers(_) => Version::DECIDES_TOGETHER,
                HostEvent::Fallback(_) => Version::HAS_FALLBACKS,
                _ => Version::PROTECTS_HOSTS,
            },
            Self::InstanceChanged { what, .. } => match what {
                GuestEvent::ProtectionLost => Version::RECORDS_GUESTS,
                GuestEvent::EvacuationFailed(_) | GuestEvent::MigrationAsked => Version::FOLLOWS_SERVERS,
                GuestEvent::Down(_) => Version::KEEPS_DESIRED_STATES,
                GuestEvent::RecordsLeftBehind(_) => Version::GUARDS_DISKS,
                GuestEvent::StartedTwice => Version::NAMES_SECOND_STARTS,
                GuestEvent::Done(GuestAction::ConfirmDisks) => Version::KEEPS_RESTORED_GUESTS,
                GuestEvent::Done(GuestAction::Correct(_)) => Version::ASKS_TARGETS,
                GuestEvent::WaitTimedOut(_) => Version::PLANS_PLACEMENT,
                _ => Version::GUARDS_GUESTS,
            },
            Self::InstanceStays { why: Stay::FailedTooOften, .. } => Version::FOLLOWS_SERVERS,
            Self::InstanceStays { why: Stay::OrderFailed, .. } => Version::FINISHES_EVACUATIONS,
            Self::PolicyChanged(PolicyEvent::Rule { .. } | PolicyEvent::RuleDeleted(_)) => Version::PLANS_PLACEMENT,
            Self::PolicyChanged(PolicyEvent::Definitions(_)) => Version::GUARDS_DISKS,
            Self::PolicyChanged(PolicyEvent::Switches(_)) => Version::HAS_SWITCHES,
            Self::PolicyChanged(_) => Version::PROTECTS_HOSTS,
            Self::FindingChanged(_) => Version::RECORDS_FINDINGS,
            Self::HostFenced { proof: Proof::StorageBlocked { .. } | Proof::LeaseExpired { .. }, .. }
            | Self::RecoveryPlanned { to: Destination::Parked(Parking::MayStillWrite), .. } => Version::HAS_FALLBACKS,
            Self::KeyRotated { .. } => Version::ROTATES_KEYS,
            Self::PlacementChanged { .. } => Version::GUARDS_GUESTS,
            Self::IntegrationChanged(_) => Version::HAS_INTEGRATIONS,
            Self::NotificationSettled { finding: Finding::Resolved | Finding::Degraded, .. } => Version(4),
            Self::FenceAttemptFailed { why, .. } if why.is_of_general_devices() => Version::GENERAL_DEVICES,
            Self::HostEnrolled { levels, .. } if levels.concat().contains(&Driver::Named) => Version::GENERAL_DEVICES,
            // This includes a client that names no version at all.
            _ => Version(0),
        }
    }
}

impl Change {
    /// Returns the version that is in force after this change.
    pub fn version_after(&self, before: Version) -> Version {
        if let Self::ClusterCreate { version, .. } | Self::ClusterUpgrade { to: version } = self {
            before.max(*version)
        } else {
            before
        }
    }
}
