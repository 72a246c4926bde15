//! The codes of findings. Their names are a promise to scripts, and each has a section in `deploy/docs/findings.md`.

use std::fmt;

use crate::lifecycle::ConditionKind;

/// What the subject of a finding is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    /// It has none.
    Cluster,
    /// A controller.
    Controller,
    /// A segment.
    Segment,
    /// A host.
    Host,
    /// A guest, or a server of Nova.
    Guest,
    /// A placement rule.
    Rule,
    /// A notification target.
    Target,
}

macro_rules! codes {
    ($($variant:ident = $name:literal, $scope:ident, $plural:literal, $meaning:literal;)*) => {
        /// A kind of finding, worst first.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Code {
            $(#[doc = $meaning] $variant,)*
        }

        impl Code {
            /// All codes, worst first.
            pub const ALL: &[Self] = &[$(Self::$variant),*];

            /// Returns its name in commands, metrics and JSON.
            pub fn name(self) -> &'static str {
                match self { $(Self::$variant => $name,)* }
            }

            /// Returns what its subjects are.
            pub fn scope(self) -> Scope {
                match self { $(Self::$variant => Scope::$scope,)* }
            }

            /// Returns the usual [`super::Finding::plural`].
            pub fn plural(self) -> &'static str {
                match self { $(Self::$variant => $plural,)* }
            }

            /// Returns why it matters.
            pub fn meaning(self) -> &'static str {
                match self { $(Self::$variant => $meaning,)* }
            }
        }
    };
}

codes! {
    RunsTwice = "runs_twice", Guest, "guests are running twice",
        "Two copies that write to one disk corrupt it.";
    FencedButAlive = "fenced_but_alive", Host, "",
        "Two copies of a guest that write to one disk corrupt it.";
    BlocklistVanished = "blocklist_vanished", Host, "",
        "If it still runs, its guests write to the same disks as their recovered copies.";
    NoQuorum = "no_quorum", Cluster, "",
        "Nothing is fenced or recovered until a majority of the controllers is back.";
    StateDiffers = "state_differs", Controller, "controllers have a state that differs from the majority's",
        "A controller with a wrong state may leave a guest down, or let it start twice.";
    StaleRecord = "stale_record", Guest, "guests were recovered on outdated disks",
        "It may lack its last writes, and what it writes now can damage the image that has them.";
    SecondCopyRan = "second_copy_ran", Guest, "servers have had a second copy",
        "Two copies that write to one disk can damage its file systems, and the server may not notice.";
    Down = "down", Guest, "guests are down",
        "It is protected, and its owner did not stop it.";
    AgentRefused = "agent_refused", Host, "agents are refused",
        "Its heartbeats do not count, and it starts no protected guest.";
    Silent = "silent", Host, "",
        "An armed cluster cuts the power of a host that stays silent, although it may be running.";
    Off = "off", Host, "",
        "Its guests are down until its fence is proven.";
    Degraded = "degraded", Host, "",
        "Its guests may be hung, and are not recovered.";
    OnlyBlocklisted = "only_blocklisted", Host, "",
        "Its old guests may still use the network, and those with a disk outside Ceph are not recovered.";
    BlocklistFailing = "blocklist_failing", Host, "",
        "Its fence or its admission waits, and an entry that vanishes is not noticed.";
    Unguarded = "unguarded", Host, "hosts have no start guard, and definitions of other hosts' guests",
        "'virsh start' or libvirt-guests there would run them twice.";
    OtherMasakari = "other_masakari", Cluster, "",
        "Both would evacuate the servers of a dead host, and two evacuations break a server.";
    Autostarts = "autostarts", Host, "hosts start protected guests by themselves when they boot",
        "When it comes back after a fence they run there and on the host that they were moved to.";
    DeviceUnidentified = "device_unidentified", Host, "hosts have a device whose UUID identifies nothing",
        "Nothing shows which machine it switches. If two addresses were swapped, a fence powers off the wrong host.";
    OutletMissing = "outlet_missing", Host, "levels have fewer outlets than their host has power supplies",
        "A host runs on any one of them, so the level can read off while the guests run.";
    UnsafeTiming = "unsafe_timing", Cluster, "",
        "A delayed power-off may hit a host that has rejoined and is running guests.";
    StormLimit = "storm_limit", Cluster, "",
        "A host that does not read off waits for a person, and so do its guests.";
    NeverArmed = "never_armed", Cluster, "",
        "It only observes, so the guests of a dead host stay down.";
    Disarmed = "disarmed", Cluster, "",
        "The guests of a dead host stay down until it is armed.";
    ProofNotAccepted = "proof_not_accepted", Cluster, "",
        "The guests of a dead host wait until it boots again, or until a person confirms it dead.";
    NoHosts = "no_hosts", Cluster, "",
        "There is nothing to fence and nothing to recover.";
    NotEnrolled = "not_enrolled", Host, "hosts joined and are not enrolled",
        "It is not monitored, and its guests are not recovered.";
    NotAdmitted = "not_admitted", Host, "hosts were not admitted yet",
        "It is never fenced, gets no guests, and its own guests are not recovered.";
    SegmentOff = "segment_off", Segment, "segments have HA switched off",
        "Its hosts are not fenced, and their guests are not recovered.";
    EvacuationOff = "evacuation_off", Segment, "segments have protected guests and move none",
        "They stay down until their host boots again.";
    Maintenance = "maintenance", Host, "hosts are in maintenance with protected guests on them",
        "It is not fenced, so its guests are not recovered.";
    MinimumHealthy = "minimum_healthy", Segment, "segments are at their minimum healthy share",
        "That fence would wait for a person.";
    NoFencingDevice = "no_fencing_device", Host, "hosts have no fencing device",
        "When it dies its guests stay down until it boots again, or an operator confirms that it is dead.";
    Unfenceable = "unfenceable", Host, "hosts are unfenceable",
        "If it dies it cannot be proven off, and its guests stay down until an operator confirms that it is dead.";
    DevicesUnread = "devices_unread", Host, "hosts have fencing devices that were not tested yet",
        "Whether it could be fenced is not known.";
    OffInDoubt = "off_in_doubt", Host, "hosts have only devices whose off proves nothing",
        "If it loses power, its guests stay down until an operator confirms that it is dead.";
    TooFewVoters = "too_few_voters", Host, "hosts have too few controllers to vote them dead",
        "Without a majority of votes it is not fenced.";
    PingMisdirected = "ping_misdirected", Host, "hosts are pinged at an address that may be another machine's",
        "While another machine answers for it, the host is not fenced.";
    ProbesNotSent = "probes_not_sent", Host, "hosts have a probe that cannot be sent",
        "Such a controller never counts the host as silent, so a hung host may not be fenced.";
    SecretsUnreadable = "secrets_unreadable", Controller, "",
        "It cannot log in to a fencing device or start a guest whose secret it cannot open.";
    CloudUnusable = "cloud_unusable", Controller, "",
        "While that controller leads, a dead host is powered off and its servers stay down.";
    CloudListStale = "cloud_list_stale", Cluster, "",
        "While Nova does not answer, dead hosts are fenced and their servers wait.";
    CloudServiceDown = "cloud_service_down", Cluster, "",
        "Nova evacuates nothing without it. Dead hosts are fenced, and their servers wait.";
    CloudUnchecked = "cloud_unchecked", Cluster, "",
        "Nothing shows that the servers of a dead host would find a place. Their evacuation is still tried.";
    ProtectionLost = "protection_lost", Guest, "guests have lost their protection",
        "Nobody has switched it off. If its host dies, it stays down.";
    Pinned = "pinned", Guest, "guests cannot leave their host",
        "If its host dies, it stays down until that host is back.";
    NoTarget = "no_target", Guest, "guests have no other host that can start them",
        "If its host dies, it stays down until a host has what it needs.";
    NoRoom = "no_room", Guest, "guests would find no room",
        "If its host dies, it stays down until a host has room.";
    ServerStays = "server_stays", Guest, "servers would not be evacuated",
        "If its host dies, it stays down until that host is back.";
    ServerUnchecked = "server_unchecked", Guest, "servers have an image or a volume that could not be read",
        "If it has a vTPM or an encrypted volume, its evacuation fails.";
    RoomUnknown = "room_unknown", Guest, "servers may find no room",
        "There is room for it, but Nova may give that room to other servers of its host first.";
    PortsUnbindable = "ports_unbindable", Host, "compute hosts cannot bind ports",
        "Nova's scheduler still chooses it, and every evacuation to it fails.";
    WeakStorageKey = "weak_storage_key", Host, "hosts have a Ceph key that is too weak",
        "Every write of a guest that is restarted after a crash may fail.";
    StorageUnchecked = "storage_unchecked", Guest, "guests would start on storage that is not checked",
        "The cluster would start it there, even if that is other storage or does not work.";
    StartUnchecked = "start_unchecked", Guest, "guests would start on a host that has not said yes",
        "The cluster would try to start it there, and that may fail.";
    NotPlanned = "not_planned", Guest, "guests have no plan yet",
        "Whether it would find a place is not known.";
    DrillFailed = "drill_failed", Host, "hosts failed their last recovery drill",
        "A real recovery may fail in the same way.";
    VoterMissing = "voter_missing", Controller, "",
        "The cluster is closer to losing its quorum, which stops fencing.";
    NoComputeService = "no_compute_service", Host, "hosts do not match exactly one compute service",
        "If it dies, it is powered off and its servers stay down.";
    NotHeard = "not_heard", Host, "",
        "If most controllers miss its heartbeats, it may be powered off while it is running.";
    ControllerDisk = "controller_disk", Controller, "",
        "Once another controller is down, every decision depends on this disk.";
    ClocksApart = "clocks_apart", Controller, "",
        "Logs show times in the wrong order. A clock that is far off makes certificates invalid, so that controllers cannot connect.";
    LinkBroken = "link_broken", Controller, "",
        "These two controllers could not form a quorum with each other.";
    Fenced = "fenced", Host, "",
        "Its segment has one host fewer.";
    AgentCrashing = "agent_crashing", Host, "",
        "No guest is recovered there, and changes of its guests are not seen.";
    HypervisorDown = "hypervisor_down", Host, "",
        "No guest is recovered there, and changes of its guests are not seen.";
    StorageLost = "storage_lost", Host, "",
        "Its guests on that storage may be stalled, and it gets no others that need it.";
    UplinkLost = "uplink_lost", Host, "hosts have a network whose uplink has no carrier",
        "Its guests on that network cannot be reached, and it gets no others that need it.";
    ServiceFailed = "service_failed", Host, "",
        "If this lasts, it takes no guests. Its own stay where they are.";
    MonitorError = "monitor_error", Host, "",
        "Failures that this monitor would find are not noticed.";
    DeviceDistrusted = "device_distrusted", Host, "hosts have a distrusted fencing device",
        "It switches another machine, misses a power feed, or is wrong about the power.";
    LevelUnconfirmed = "level_unconfirmed", Host, "",
        "Nothing shows that the level stops this host.";
    OutletsFailing = "outlets_failing", Host, "hosts have outlets that do not answer",
        "If it goes dark together with its BMC, its guests wait for a person.";
    WatchdogUnusable = "watchdog_unusable", Host, "hosts cannot fence themselves",
        "If its power cannot be switched, no lease proves it reset.";
    NotBlockable = "not_blockable", Host, "hosts cannot be blocklisted in Ceph",
        "If its power cannot be switched, Ceph fencing does not stand in.";
    CephClientUnlisted = "ceph_client_unlisted", Guest, "guests have a Ceph client that would not be blocklisted",
        "If its host goes dark, it waits until that host is proven off.";
    MountLost = "mount_lost", Host, "hosts lack a Ceph mount since they booted while blocklisted",
        "Whatever uses that path finds an empty directory.";
    CephUnusable = "ceph_unusable", Controller, "",
        "While that controller leads, no host is blocklisted in Ceph or taken out of the blocklist.";
    LowTolerance = "low_tolerance", Segment, "",
        "More losses than that may leave guests down.";
    BrokenRule = "broken_rule", Rule, "",
        "The cluster moves no running guest for the sake of a rule.";
    Misconfigured = "misconfigured", Guest, "guests are misconfigured",
        "It may not be recovered as its owner intends.";
    StartsAtBoot = "starts_at_boot", Guest, "stopped guests start when their host boots", "A boot of its host starts it, and a fence does not.";
    HostOnlyNetwork = "host_only_network", Guest, "guests are on a network that ends at their host",
        "After a recovery it is on another host's network of that name, where its clients may not reach it.";
    NotifyFailing = "notify_failing", Target, "",
        "Its notifications are kept, and nobody gets them.";
    NotifyRefused = "notify_refused", Target, "",
        "What it has refused is not sent again.";
    Rebooting = "rebooting", Host, "",
        "It is not powered off during the stop grace of its segment.";
    AgentStopped = "agent_stopped", Host, "",
        "It is not powered off during the stop grace of its segment.";
    Quarantined = "quarantined", Host, "",
        "It may fail again, and is not powered on automatically.";
    DownInNova = "down_in_nova", Host, "hosts are back, and still down in Nova",
        "Nova places no server on it, also in an evacuation.";
    Relocation = "relocation", Host, "",
        "Guests are being moved, or were left behind.";
    WatchdogStillArmed = "watchdog_still_armed", Host, "hosts have not confirmed that their watchdog is disarmed",
        "It resets if it reaches neither a quorum nor its mailbox for a whole lease.";
    BlocklistBreaks = "blocklist_breaks", Host, "hosts have guests or mounts that Ceph fencing would break",
        "An entry refuses every client at its address. If the host is dark and still runs, these fail and are not recovered.";
    DumpCutShort = "dump_cut_short", Host, "hosts have a watchdog that would cut a crash dump short",
        "The host resets some seconds after a panic, so its guests are recovered and the dump is lost.";
    DrillOutdated = "drill_outdated", Host, "hosts have passed only a drill of an earlier release",
        "It still counts, but any reboot passed that drill.";
    BmcHeartbeatUnused = "bmc_heartbeat_unused", Host, "hosts have a BMC timer that does not count",
        "If it hangs, it gets the full wait.";
    NoOutlets = "no_outlets", Host, "hosts have no switched outlets",
        "If it goes dark together with its BMC, its guests wait for a person.";
    HastySegment = "hasty_segment", Segment, "",
        "A short network outage powers healthy hosts off. A longer wait does not delay a host that reads off.";
    GuardNotLoaded = "guard_not_loaded", Host, "hosts have a libvirt that has not loaded the start guard",
        "A host that returns from a fence could start its former guests a second time.";
    StorageDiffers = "storage_differs", Host, "",
        "A guest is not started there, or is started on other storage.";
    SharedLink = "shared_link", Host, "hosts send network and storage heartbeats over one link",
        "An outage of that link stops both kinds of heartbeat, so 15 s of it can get a healthy host powered off.";
    LevelFailing = "level_failing", Host, "hosts have a fencing level that does not work",
        "Another level works, so a fence has less to fall back on, or takes longer.";
    NeverDrilled = "never_drilled", Host, "hosts have a fencing device that was never drilled",
        "Reading a device does not show that it can cut this host's power.";
    WeakProbes = "weak_probes", Host, "",
        "If only its agent fails, it is taken for dead although its guests are running.";
    AgentLimited = "agent_limited", Host, "",
        "The cluster cannot use the host as its segment intends.";
    SlowHeartbeats = "slow_heartbeats", Cluster, "",
        "A single heartbeat that is late makes every controller ask that host's BMC.";
    NoneProtected = "none_protected", Cluster, "",
        "Nothing starts elsewhere when a host dies.";
    WeakWitness = "weak_witness", Cluster, "",
        "With two hosts, every decision needs the witness.";
    ClusterSetup = "cluster_setup", Cluster, "",
        "The cluster tolerates less than it could.";
    ControllerSetup = "controller_setup", Controller, "",
        "That controller may not do its part.";
    CloudSetup = "cloud_setup", Controller, "",
        "An evacuation may fail, or the credential may leak.";
    NotExamined = "not_examined", Controller, "",
        "The report of the doctor is not complete.";
    DomainAtRisk = "domain_at_risk", Cluster, "",
        "If it loses its power, guests stay down until a person acts.";
    CannotMigrate = "cannot_migrate", Host, "",
        "Guests that cannot migrate are down while their host reboots.";
    LocksNotReleased = "locks_not_released", Host, "hosts have file locks that would not be released",
        "If it dies, its guests on that mount wait a minute or more for their disks.";
}

impl Code {
    /// Returns the code of this name.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|code| code.name() == name)
    }

    /// Returns where its runbook is, below the project's root.
    pub fn runbook(self) -> String {
        format!("deploy/docs/findings.md#{self}")
    }

    /// Returns the rest of a sentence that begins with "The host is", for the codes that `host list` shows.
    #[expect(clippy::wildcard_enum_match_arm, reason = "most codes are not shown there")]
    pub fn host_condition(self) -> Option<&'static str> {
        Some(match self {
            Self::FencedButAlive => "running although declared fenced",
            Self::Silent => "silent",
            Self::Off => "off and not recovered",
            Self::Degraded => "degraded (running, but the agent does not report)",
            Self::Rebooting => "rebooting",
            Self::AgentStopped => "without an agent (planned stop)",
            Self::Quarantined => "quarantined (lost three times in an hour)",
            Self::Fenced => "fenced",
            Self::AgentCrashing => "degraded (the agent keeps crashing)",
            Self::HypervisorDown => "degraded (the hypervisor does not answer)",
            Self::Unfenceable => "unfenceable (no usable fencing level answers)",
            Self::DeviceDistrusted => {
                "enrolled with a distrusted fencing device (it read off while the host ran, or failed a drill)"
            }
            Self::LevelUnconfirmed => "enrolled with a fencing level that is neither drilled nor vouched for",
            Self::ProbesNotSent => "unfenceable when silent (a probe cannot be sent)",
            Self::NoFencingDevice => "unfenceable (no fencing device)",
            Self::ServiceFailed => "degraded (a service has failed)",
            Self::StorageLost => "cut off from shared storage",
            Self::MonitorError => "not monitored as configured",
            _ => return None,
        })
    }

    /// Returns whether an operator may accept it. No reason makes a second copy, a lost quorum or a wrong state harmless.
    pub fn can_be_accepted(self) -> bool {
        ![Self::RunsTwice, Self::FencedButAlive, Self::BlocklistVanished, Self::NoQuorum, Self::StateDiffers]
            .contains(&self)
    }
}

impl From<ConditionKind> for Code {
    fn from(kind: ConditionKind) -> Self {
        match kind {
            ConditionKind::FencedButAlive => Self::FencedButAlive,
            ConditionKind::Silent => Self::Silent,
            ConditionKind::Off => Self::Off,
            ConditionKind::Degraded => Self::Degraded,
            ConditionKind::Rebooting => Self::Rebooting,
            ConditionKind::AgentStopped => Self::AgentStopped,
            ConditionKind::Quarantined => Self::Quarantined,
        }
    }
}

impl fmt::Display for Code {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}
