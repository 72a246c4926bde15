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
//! | 5 | Ceph fencing, watchdog self-fencing and the BMC heartbeat |
//! | 5 | a read-only fence passes to a voter that has read Off; cancelling the drill of a lost host also holds its fence |
//! | 5 | the ends of console logins; rotation of the cluster key |
//! | 5 | a segment's timing of guest checks; a guest's limit of restarts can be unset |

use std::fmt;
use std::hash::{Hash, Hasher};

use serde::{Deserialize, Serialize};

use crate::{
    Change, Destination, Device, Driver, Ending, Event, Finding, GuestAction, GuestEvent, HostEvent, HostStep,
    IntegrationChange, Joiner, Label, MonitorEvent, Move, Outcome, Parking, PolicyChange, PolicyEvent, Proof,
    RecoveryMethod, Role, Segment, ServiceStep, Stay, Uncertainty, Verdict, Vote,
};

/// A cluster version.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Version(pub u32);

impl Version {
    /// The version of a log that names none.
    pub const FIRST: Self = Self(1);
    /// The newest one that this release supports.
    pub const NEWEST: Self = Self(5);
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
    /// From this one on a segment can opt in to Ceph fencing, self-fencing and the BMC heartbeat.
    pub const HAS_FALLBACKS: Self = Self(5);
    /// From this one on the log has the ends of console logins, so that a login holds at every controller.
    pub const SHARES_LOGINS: Self = Self(5);
    /// From this one on the cluster key can be replaced.
    pub const ROTATES_KEYS: Self = Self(5);
    /// From this one on a segment can set the timing of guest checks, and a guest's own limit of restarts can be unset.
    pub const TUNES_MONITORS: Self = Self(5);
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
        if let Self::HostChanged { what: HostEvent::Monitor(event), .. } = self
            && matches!(
                event,
                MonitorEvent::StoreFailed { .. } | MonitorEvent::StoreRecovered(_) | MonitorEvent::IoErrors { .. }
            )
        {
            return version >= Version::IDENTIFIES_STORAGE;
        }
        if let Self::HostChanged { what: HostEvent::Vouched { .. } | HostEvent::DrillSilenced { .. }, .. } = self {
            return version >= Version::CONFIRMS_LEVELS;
        }
        if let Self::InstanceChanged { what: GuestEvent::ProtectionLost, .. } = self {
            return version >= Version::RECORDS_GUESTS;
        }
        if let Self::InstanceChanged { what: GuestEvent::EvacuationFailed(_) | GuestEvent::MigrationAsked, .. }
        | Self::InstanceStays { why: Stay::FailedTooOften, .. } = self
        {
            return version >= Version::FOLLOWS_SERVERS;
        }
        if let Self::PolicyChanged(PolicyEvent::Rule { .. } | PolicyEvent::RuleDeleted(_))
        | Self::InstanceChanged { what: GuestEvent::WaitTimedOut(_), .. }
        | Self::HostChanged {
            what: HostEvent::Labelled(_) | HostEvent::RelocationBegan(_) | HostEvent::RelocationEnded { .. },
            ..
        } = self
        {
            return version >= Version::PLANS_PLACEMENT;
        }
        if let Self::FindingChanged(_) | Self::HostChanged { what: HostEvent::RecoveryDrill(_), .. } = self {
            return version >= Version::RECORDS_FINDINGS;
        }
        if let Self::HostChanged { what: HostEvent::Fallback(_), .. }
        | Self::HostFenced { proof: Proof::StorageBlocked { .. } | Proof::LeaseExpired { .. }, .. }
        | Self::RecoveryPlanned { to: Destination::Parked(Parking::MayStillWrite), .. } = self
        {
            return version >= Version::HAS_FALLBACKS;
        }
        if let Self::KeyRotated { .. } = self {
            return version >= Version::ROTATES_KEYS;
        }
        let is_new = matches!(
            self,
            Self::InstanceChanged { .. }
                | Self::PlacementChanged { .. }
                | Self::HostChanged { .. }
                | Self::PolicyChanged(_)
                | Self::IntegrationChanged(_)
                | Self::NotificationSettled { finding: Finding::Resolved | Finding::Degraded, .. }
        ) || matches!(self, Self::FenceAttemptFailed { why, .. } if why.is_of_general_devices())
            || matches!(self, Self::HostEnrolled { levels, .. } if levels.concat().contains(&Driver::Named));
        version >= Version::GUARDS_GUESTS || !is_new
    }
}

impl Verdict {
    /// Returns the version from which on a log may hold this verdict.
    pub(crate) fn since(self) -> Version {
        let Self::CannotTell(why) = self else { return Version::FIRST };
        match why {
            Uncertainty::CutOff | Uncertainty::AgentSilent | Uncertainty::NeverSeen => Version::FIRST,
            Uncertainty::RunsThere => Version::TELLS_WHERE,
            Uncertainty::Waiting | Uncertainty::Stopping | Uncertainty::Booting | Uncertainty::ProbeFailed => {
                Version::PROTECTS_HOSTS
            }
            Uncertainty::Writing | Uncertainty::Dumping => Version::HAS_MONITORS,
        }
    }
}

impl Change {
    /// Returns the version from which on a log may hold this change.
    #[expect(clippy::too_many_lines, reason = "one arm per change reads best in one table")]
    pub fn since(&self) -> Version {
        let is_ineligible = |step: &Move| step.to == Destination::Parked(Parking::NoEligibleHost);
        let may_still_write = |step: &Move| step.to == Destination::Parked(Parking::MayStillWrite);
        let is_general = |device: &Device| device.driver == Driver::Named || !device.details.is_unset();
        let of_vote = |vote: &Vote| {
            if vote.evidence.announcement.is_some() { Version::PROTECTS_HOSTS } else { vote.verdict.since() }
        };
        match self {
            Self::Host { step: HostStep::Fallback(_), .. } => Version::HAS_FALLBACKS,
            Self::RecoveryPlan { moves, .. } if moves.iter().any(may_still_write) => Version::HAS_FALLBACKS,
            Self::SegmentCreate { segment } if !segment.policy.fencing.is_unset() => Version::HAS_FALLBACKS,
            Self::Policy(PolicyChange::Segment { patch, .. }) if !patch.fencing.is_unset() => Version::HAS_FALLBACKS,
            Self::AgentReport { report, .. } if report.details.iter().any(|details| details.feeder.is_some()) => {
                Version::HAS_FALLBACKS
            }
            Self::Host { step: HostStep::Vouch { .. }, .. } => Version::CONFIRMS_LEVELS,
            Self::HostEnrol { enrolment, .. }
                if enrolment.devices().any(|one| !one.details.status.wiring.is_unset()) =>
            {
                Version::CONFIRMS_LEVELS
            }
            Self::EvacuationResult { outcome: Outcome::Observed(Ending::Stranded(_)), .. } => Version::FOLLOWS_SERVERS,
            Self::HostService { step: ServiceStep::Migrate(_) | ServiceStep::Drained, .. } => Version::FOLLOWS_SERVERS,
            Self::AgentReport { report, .. } if report.servers().is_some() => Version::FOLLOWS_SERVERS,
            Self::Finding(_)
            | Self::Integration(IntegrationChange::Progress { .. })
            | Self::Host { step: HostStep::RecoveryDrill { .. } | HostStep::RecoveryDrillAdvance, .. } => {
                Version::RECORDS_FINDINGS
            }
            Self::Integration(IntegrationChange::TargetSet(target)) if target.has_version_5_parts() => {
                Version::RECORDS_FINDINGS
            }
            Self::AgentReport { report, .. } if report.details.iter().any(|details| !details.writing.is_unset()) => {
                Version::RECORDS_FINDINGS
            }
            Self::Integration(IntegrationChange::LoginEnd(_)) => Version::SHARES_LOGINS,
            Self::Key(_) => Version::ROTATES_KEYS,
            Self::SegmentCreate { segment } if !segment.policy.guest_checks.is_unset() => Version::TUNES_MONITORS,
            Self::Policy(PolicyChange::Segment { patch, .. })
                if patch.guest_check_interval.is_some() || patch.guest_check_threshold.is_some() =>
            {
                Version::TUNES_MONITORS
            }
            Self::Placement(_) => Version::PLANS_PLACEMENT,
            Self::SegmentCreate { segment } if !segment.policy.planning.is_unset() => Version::PLANS_PLACEMENT,
            Self::Policy(PolicyChange::Segment { patch, .. }) if !patch.planning.is_unset() => Version::PLANS_PLACEMENT,
            Self::StateCopy { .. } => Version::RECORDS_GUESTS,
            Self::InstanceRequest { action: GuestAction::Tag(change), .. } if *change.unset_max_restarts => {
                Version::TUNES_MONITORS
            }
            Self::AgentReport { report, .. } if report.has_guest_records() => Version::RECORDS_GUESTS,
            Self::InstanceRequest { action: GuestAction::Tag(change), .. } if change.copy_state.is_some() => {
                Version::RECORDS_GUESTS
            }
            Self::InstanceRequest { action, .. } if action.is_offline_migration() => Version::RECORDS_GUESTS,
            Self::SegmentCreate { segment } if *segment.policy.recover_after_shutdown => Version::RECORDS_GUESTS,
            Self::Policy(PolicyChange::Segment { patch, .. }) if patch.recover_after_shutdown.is_some() => {
                Version::RECORDS_GUESTS
            }
            Self::AgentReport { report, .. } if report.has_storage() => Version::IDENTIFIES_STORAGE,
            Self::SegmentCreate { segment } if !segment.policy.storage_heartbeat.is_unset() => {
                Version::IDENTIFIES_STORAGE
            }
            Self::Policy(PolicyChange::Segment { patch, .. }) if patch.storage_heartbeat.is_some() => {
                Version::IDENTIFIES_STORAGE
            }
            Self::InstanceRequest { .. } | Self::InstanceForget { .. } | Self::SegmentPlacement { .. } => {
                Version::GUARDS_GUESTS
            }
            Self::AgentReport { report, .. } if report.has_details() => Version::GUARDS_GUESTS,
            Self::RecoveryResult { reason, .. } if !reason.is_unset() => Version::GUARDS_GUESTS,
            Self::SegmentCreate { segment } if !segment.placement.is_unset() => Version::GUARDS_GUESTS,
            Self::RecoveryPlan { moves, .. } if moves.iter().any(is_ineligible) => Version::GUARDS_GUESTS,
            Self::Host { .. } | Self::Policy(_) => Version::PROTECTS_HOSTS,
            Self::Integration(_) => Version::HAS_INTEGRATIONS,
            Self::SegmentCreate { segment } if !segment.policy.is_unset() => Version::PROTECTS_HOSTS,
            Self::HostEnrol { enrolment, .. } if !enrolment.more_probes.is_unset() => Version::PROTECTS_HOSTS,
            Self::HostEnrol { enrolment, .. } if enrolment.devices().any(is_general) => Version::GENERAL_DEVICES,
            Self::FenceResult { outcomes, .. } if outcomes.iter().any(Outcome::is_of_general_devices) => {
                Version::GENERAL_DEVICES
            }
            Self::SegmentCreate { segment: Segment { label, .. } }
            | Self::SegmentSet { label, .. }
            | Self::HostPlace { label, .. }
                if !label.alias.is_unset() =>
            {
                Version::REPLACES_MASAKARI
            }
            Self::SegmentCreate { segment: Segment { rules, .. } }
            | Self::SegmentRecovery { rules: Some(rules), .. }
                if rules.has_newer_rules() =>
            {
                Version::REPLACES_MASAKARI
            }
            Self::EvacuationPlan { instances: Outcome::Observed(all), .. }
                if all.iter().any(|one| one.restore.is_some()) =>
            {
                Version::REPLACES_MASAKARI
            }
            Self::Votes { votes, .. } => votes.iter().map(of_vote).max().unwrap_or_default(),
            Self::EvacuationPlan { instances: Outcome::Observed(all), .. } if all.iter().any(|one| one.tags_unread) => {
                Version::READS_TAGS_AGAIN
            }
            Self::EvacuationTags { .. } => Version::READS_TAGS_AGAIN,
            Self::SegmentCreate { segment } if segment.label != Label::default() => Version(2),
            Self::SegmentCreate { segment } if segment.platform.is_nova() => Version(2),
            Self::SegmentCreate { segment } if segment.method != RecoveryMethod::Auto => Version(2),
            Self::ControllerRetire { .. }
            | Self::DeviceCredentials { .. }
            | Self::CertificatesEnd { .. }
            | Self::Authority(_)
            | Self::SegmentSet { .. }
            | Self::SegmentRecovery { .. }
            | Self::HostService { .. }
            | Self::InstanceRestart { .. }
            | Self::SegmentDelete { .. }
            | Self::ReasonGive { .. }
            | Self::DisarmFor { .. }
            | Self::Rearm
            | Self::SegmentSwitch { .. }
            | Self::HostPlace { .. }
            | Self::HostRelease { .. }
            | Self::NotificationCreate { .. }
            | Self::NotificationSettle { .. }
            | Self::EvacuationPlan { .. }
            | Self::EvacuationIntent { .. }
            | Self::EvacuationResult { .. }
            | Self::JoinTokenCreate { role: Role::Operator | Role::ReadOnly, .. }
            | Self::Join { joiner: Joiner::Operator { .. } | Joiner::Reader { .. }, .. } => Version(2),
            Self::ClusterCreate { .. }
            | Self::ClusterUpgrade { .. }
            | Self::SettingsSet { .. }
            | Self::Arm { .. }
            | Self::Disarm { .. }
            | Self::JoinTokenCreate { .. }
            | Self::JoinTokenRevoke { .. }
            | Self::Join { .. }
            | Self::SegmentCreate { .. }
            | Self::HostEnrol { .. }
            | Self::HostMaintenance { .. }
            | Self::HostConfirmDead { .. }
            | Self::AgentReport { .. }
            | Self::HostAdmit { .. }
            | Self::FenceDecide { .. }
            | Self::PermitGrant { .. }
            | Self::FenceResult { .. }
            | Self::FenceNewBoot { .. }
            | Self::RecoveryPlan { .. }
            | Self::RecoveryResult { .. } => Version::FIRST,
        }
    }

    /// Returns the version that is in force after this change.
    pub fn version_after(&self, before: Version) -> Version {
        if let Self::ClusterCreate { version, .. } | Self::ClusterUpgrade { to: version } = self {
            before.max(*version)
        } else {
            before
        }
    }
}
