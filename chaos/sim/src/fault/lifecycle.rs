//! Faults and operators' commands about a host's lifecycle, with their words in scripts.

use std::fmt;

use quorumfence_machine::Millis;

use super::{Time, duration};

/// What happens to a host's agent, boot, service, storage or second network.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum HostAction {
    /// Its next boots take this long. Meanwhile its BMC reads On, and nothing else of it answers.
    BootTime(Millis),
    /// Its agent announces a stop and ends.
    StopAgent,
    /// Its agent ends without an announcement.
    KillAgent,
    /// Its agent starts, unless it is running.
    StartAgent,
    /// Its agent announces a stop, ends and starts again.
    PlannedRestart,
    /// Its agent announces a shutdown, and the host reboots without reading Off.
    PlannedReboot,
    /// Its agent announces a shutdown, and the host powers off.
    Shutdown,
    /// Its address on the storage network stops answering.
    StorageDown,
    /// That address answers again.
    StorageUp,
    /// All controllers are too busy to read its agent's connection for this long.
    Unread(Millis),
    /// Its watched service fails, and a restart helps.
    ServiceFails,
    /// That service fails, and does so again at each restart.
    ServiceBreaks,
    /// Somebody repairs and starts it.
    ServiceWorks,
    /// Its mount of the storage heartbeat directory hangs.
    MountHangs,
    /// That mount answers again.
    MountWorks,
    /// Its agent's checks of guests, state files, services and storage return errors, until everything is healed.
    ChecksFail,
    /// Those checks time out.
    ChecksTimeOut,
    /// Those checks answer with nonsense.
    ChecksBabble,
    /// A kdump message from its address reaches every controller.
    Kdump,
    /// Its kernel stops until it is reset or loses its power.
    KernelHangs,
    /// Its feeder is killed, and started again.
    KillFeeder,
    /// Its watchdog does not fire any more.
    WatchdogBreaks,
    /// Somebody deletes its mailbox.
    LoseMailbox,
    /// Ceph refuses to change its entry in the blocklist.
    CephFails,
    /// Ceph accepts that again.
    CephWorks,
    /// Somebody removes that entry, unless the host has power.
    CephUnlists,
    /// Orders about that entry arrive late, until `CephWorks`.
    CephLate,
    /// The guests that the cluster starts on it reach Ceph from a second address.
    SecondAddress,
    /// Those guests reach Ceph from an address that can move to another host.
    FloatingAddress,
    /// It runs a metadata server of CephFS, until it loses its power.
    MetadataServer,
    /// Its BMC refuses its requests for 8 s.
    BmcBusy,
    /// The bridge of its guests loses its carrier.
    UplinkDown,
    /// That bridge has a carrier again.
    UplinkUp,
    /// It cannot reach Ceph, so its guests with a disk there stall.
    LoseCeph,
    /// The QEMU of such a guest does not end, until Ceph is back.
    QemuSticks,
    /// It reaches Ceph again.
    RegainCeph,
    /// All of its processes stop, and only its kernel answers.
    ProcessesStop,
    /// Its agent and its feeder stop, and its guests run on.
    DaemonsStop,
    /// The stopped processes run again.
    ProcessesResume,
    /// The mount of the guests' disks fails, also in later boots.
    LosesMount,
    /// The bridge of its guests is gone, also in later boots.
    LosesBridge,
    /// Its root file system is full, also in later boots.
    DiskFills,
    /// Somebody repairs one of those three.
    Repaired,
    /// Its agent announces a shutdown, its guests and libvirt end, and the services start again in the same boot.
    SoftReboot,
    /// Its libvirt restarts, and forgets why guests have ended.
    RestartLibvirt,
    /// A copy of its system disk boots on another machine, at another address.
    CopyBoots,
    /// Somebody stops the agent of that copy.
    CopyStops,
}

impl HostAction {
    pub(super) fn read(words: &[&str]) -> Option<Self> {
        match words {
            ["boot-time", time] => duration(time).map(Self::BootTime),
            ["stop-agent"] => Some(Self::StopAgent),
            ["kill-agent"] => Some(Self::KillAgent),
            ["start-agent"] => Some(Self::StartAgent),
            ["planned-restart"] => Some(Self::PlannedRestart),
            ["planned-reboot"] => Some(Self::PlannedReboot),
            ["shutdown"] => Some(Self::Shutdown),
            ["storage-down"] => Some(Self::StorageDown),
            ["storage-up"] => Some(Self::StorageUp),
            ["unread", time] => duration(time).map(Self::Unread),
            ["service-fails"] => Some(Self::ServiceFails),
            ["service-breaks"] => Some(Self::ServiceBreaks),
            ["service-works"] => Some(Self::ServiceWorks),
            ["mount-hangs"] => Some(Self::MountHangs),
            ["mount-works"] => Some(Self::MountWorks),
            ["checks-fail"] => Some(Self::ChecksFail),
            ["checks-time-out"] => Some(Self::ChecksTimeOut),
            ["checks-babble"] => Some(Self::ChecksBabble),
            ["kdump"] => Some(Self::Kdump),
            ["kernel-hangs"] => Some(Self::KernelHangs),
            ["kill-feeder"] => Some(Self::KillFeeder),
            ["watchdog-breaks"] => Some(Self::WatchdogBreaks),
            ["lose-mailbox"] => Some(Self::LoseMailbox),
            ["ceph-fails"] => Some(Self::CephFails),
            ["ceph-works"] => Some(Self::CephWorks),
            ["ceph-late"] => Some(Self::CephLate),
            ["second-address"] => Some(Self::SecondAddress),
            ["floating-address"] => Some(Self::FloatingAddress),
            ["metadata-server"] => Some(Self::MetadataServer),
            ["bmc-busy"] => Some(Self::BmcBusy),
            ["ceph-unlists"] => Some(Self::CephUnlists),
            ["uplink-down"] => Some(Self::UplinkDown),
            ["uplink-up"] => Some(Self::UplinkUp),
            ["lose-ceph"] => Some(Self::LoseCeph),
            ["qemu-sticks"] => Some(Self::QemuSticks),
            ["regain-ceph"] => Some(Self::RegainCeph),
            ["processes-stop"] => Some(Self::ProcessesStop),
            ["daemons-stop"] => Some(Self::DaemonsStop),
            ["processes-resume"] => Some(Self::ProcessesResume),
            ["loses-mount"] => Some(Self::LosesMount),
            ["loses-bridge"] => Some(Self::LosesBridge),
            ["disk-fills"] => Some(Self::DiskFills),
            ["repaired"] => Some(Self::Repaired),
            ["soft-reboot"] => Some(Self::SoftReboot),
            ["restart-libvirt"] => Some(Self::RestartLibvirt),
            ["copy-boots"] => Some(Self::CopyBoots),
            ["copy-stops"] => Some(Self::CopyStops),
            _ => None,
        }
    }
}

impl fmt::Display for HostAction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::BootTime(time) => write!(f, "boot-time {}", Time(*time)),
            Self::StopAgent => f.write_str("stop-agent"),
            Self::KillAgent => f.write_str("kill-agent"),
            Self::StartAgent => f.write_str("start-agent"),
            Self::PlannedRestart => f.write_str("planned-restart"),
            Self::PlannedReboot => f.write_str("planned-reboot"),
            Self::Shutdown => f.write_str("shutdown"),
            Self::StorageDown => f.write_str("storage-down"),
            Self::StorageUp => f.write_str("storage-up"),
            Self::Unread(time) => write!(f, "unread {}", Time(*time)),
            Self::ServiceFails => f.write_str("service-fails"),
            Self::ServiceBreaks => f.write_str("service-breaks"),
            Self::ServiceWorks => f.write_str("service-works"),
            Self::MountHangs => f.write_str("mount-hangs"),
            Self::MountWorks => f.write_str("mount-works"),
            Self::ChecksFail => f.write_str("checks-fail"),
            Self::ChecksTimeOut => f.write_str("checks-time-out"),
            Self::ChecksBabble => f.write_str("checks-babble"),
            Self::Kdump => f.write_str("kdump"),
            Self::KernelHangs => f.write_str("kernel-hangs"),
            Self::KillFeeder => f.write_str("kill-feeder"),
            Self::WatchdogBreaks => f.write_str("watchdog-breaks"),
            Self::LoseMailbox => f.write_str("lose-mailbox"),
            Self::CephFails => f.write_str("ceph-fails"),
            Self::CephWorks => f.write_str("ceph-works"),
            Self::CephLate => f.write_str("ceph-late"),
            Self::SecondAddress => f.write_str("second-address"),
            Self::FloatingAddress => f.write_str("floating-address"),
            Self::MetadataServer => f.write_str("metadata-server"),
            Self::BmcBusy => f.write_str("bmc-busy"),
            Self::CephUnlists => f.write_str("ceph-unlists"),
            Self::UplinkDown => f.write_str("uplink-down"),
            Self::UplinkUp => f.write_str("uplink-up"),
            Self::LoseCeph => f.write_str("lose-ceph"),
            Self::QemuSticks => f.write_str("qemu-sticks"),
            Self::RegainCeph => f.write_str("regain-ceph"),
            Self::ProcessesStop => f.write_str("processes-stop"),
            Self::DaemonsStop => f.write_str("daemons-stop"),
            Self::ProcessesResume => f.write_str("processes-resume"),
            Self::LosesMount => f.write_str("loses-mount"),
            Self::LosesBridge => f.write_str("loses-bridge"),
            Self::DiskFills => f.write_str("disk-fills"),
            Self::Repaired => f.write_str("repaired"),
            Self::SoftReboot => f.write_str("soft-reboot"),
            Self::RestartLibvirt => f.write_str("restart-libvirt"),
            Self::CopyBoots => f.write_str("copy-boots"),
            Self::CopyStops => f.write_str("copy-stops"),
        }
    }
}

/// What an operator orders for one host.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum HostDeed {
    /// `host fence`.
    Fence,
    /// The same, although a majority may hear the host.
    ForceFence,
    /// `fence cancel`.
    Cancel,
    /// `host power on`.
    PowerOn,
    /// Ends its quarantine.
    EndQuarantine,
    /// `host remove`. If that is accepted, the machine is taken away.
    Remove,
    /// `fence drill`.
    Drill,
    /// `fence drill --watchdog`.
    WatchdogDrill,
    /// `fence vouch` for its last level, right or wrong.
    Vouch,
    /// `host set --recover-now`.
    RecoverNow,
}

impl HostDeed {
    pub(super) fn read(word: &str) -> Option<Self> {
        match word {
            "fence" => Some(Self::Fence),
            "force-fence" => Some(Self::ForceFence),
            "cancel-fence" => Some(Self::Cancel),
            "power-on" => Some(Self::PowerOn),
            "end-quarantine" => Some(Self::EndQuarantine),
            "drill" => Some(Self::Drill),
            "watchdog-drill" => Some(Self::WatchdogDrill),
            "vouch" => Some(Self::Vouch),
            "recover-now" => Some(Self::RecoverNow),
            "remove" => Some(Self::Remove),
            _ => None,
        }
    }
}

impl fmt::Display for HostDeed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Fence => f.write_str("fence"),
            Self::ForceFence => f.write_str("force-fence"),
            Self::Cancel => f.write_str("cancel-fence"),
            Self::PowerOn => f.write_str("power-on"),
            Self::EndQuarantine => f.write_str("end-quarantine"),
            Self::Drill => f.write_str("drill"),
            Self::WatchdogDrill => f.write_str("watchdog-drill"),
            Self::Vouch => f.write_str("vouch"),
            Self::RecoverNow => f.write_str("recover-now"),
            Self::Remove => f.write_str("remove"),
        }
    }
}

/// What an operator changes about the segment or its location.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum PolicyDeed {
    /// Switches HA off for the segment.
    SegmentOff,
    /// Switches it on.
    SegmentOn,
    /// The segment powers fenced hosts on again.
    PowerOn,
    /// It leaves them off.
    LeaveOff,
    /// Sets the grace of a planned stop.
    StopGrace(Millis),
    /// The segment recovers the guests of a host that was shut down once it reads Off.
    RecoverAfterShutdown,
    /// Creates a location, whose switch the segment inherits.
    JoinLocation,
    /// Takes the segment out of the location, and deletes that.
    LeaveLocation,
    /// Switches HA off for the location.
    LocationOff,
    /// Switches it on.
    LocationOn,
}

impl PolicyDeed {
    pub(super) fn read(words: &[&str]) -> Option<Self> {
        match words {
            ["segment", "off"] => Some(Self::SegmentOff),
            ["segment", "on"] => Some(Self::SegmentOn),
            ["segment", "powers-on"] => Some(Self::PowerOn),
            ["segment", "leaves-off"] => Some(Self::LeaveOff),
            ["segment", "stop-grace", time] => duration(time).map(Self::StopGrace),
            ["segment", "recovers-after-shutdown"] => Some(Self::RecoverAfterShutdown),
            ["location", "join"] => Some(Self::JoinLocation),
            ["location", "leave"] => Some(Self::LeaveLocation),
            ["location", "off"] => Some(Self::LocationOff),
            ["location", "on"] => Some(Self::LocationOn),
            _ => None,
        }
    }
}

impl fmt::Display for PolicyDeed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::SegmentOff => f.write_str("segment off"),
            Self::SegmentOn => f.write_str("segment on"),
            Self::PowerOn => f.write_str("segment powers-on"),
            Self::LeaveOff => f.write_str("segment leaves-off"),
            Self::StopGrace(time) => write!(f, "segment stop-grace {}", Time(*time)),
            Self::RecoverAfterShutdown => f.write_str("segment recovers-after-shutdown"),
            Self::JoinLocation => f.write_str("location join"),
            Self::LeaveLocation => f.write_str("location leave"),
            Self::LocationOff => f.write_str("location off"),
            Self::LocationOn => f.write_str("location on"),
        }
    }
}
