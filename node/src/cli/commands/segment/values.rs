//! The policy options that `segment create` and `segment set` share.

use quorumfence_machine::{
    Added, CephFencing, FencingPatch, HeartbeatSetting, LocationId, Millis, Platform, SegmentPatch, WatchdogFencing,
};
use quorumfence_node_client::duration;

use super::super::policy::{InheritableArgs, Switch};

/// A segment's policy.
#[derive(Debug, clap::Args)]
pub(super) struct ValueArgs {
    #[command(flatten)]
    own: InheritableArgs,
    /// Time between checks. A silent host is fenced after --failure-threshold times this. Initially 30s.
    #[arg(long, value_name = "TIME", value_parser = duration::millis)]
    check_interval: Option<Millis>,
    /// A fence that would leave less than this share of the hosts healthy waits for a person. Initially 50.
    #[arg(long, value_name = "PERCENT")]
    minimum_healthy: Option<u8>,
    /// Whether a fenced host is powered on again after its instances are recovered. Initially off.
    #[arg(long, value_enum, value_name = "SWITCH")]
    power_on: Option<Switch>,
    /// How long a host may take to come back after it announced a stop or was powered on. Initially 15m.
    #[arg(long, value_name = "TIME", value_parser = duration::millis)]
    stop_grace: Option<Millis>,
    /// Whether the guests of a host that was shut down are recovered as soon as it reads Off, and not after the grace.
    /// Initially off.
    #[arg(long, value_enum, value_name = "SWITCH")]
    recover_after_shutdown: Option<Switch>,
    /// Where its hosts write storage heartbeats: rados:POOL, rados:USER@POOL, a shared directory, or off. A silent host
    /// that stops writing them is fenced after 15s, unless you have changed the wait. Initially off.
    #[arg(long, value_name = "PLACE")]
    storage_heartbeat: Option<HeartbeatSetting>,
    /// The Ceph cluster in which a host is blocklisted when no fencing level works: FSID, USER@FSID, or off. Its guests may
    /// then still run and use the network. Initially off.
    #[arg(long, value_name = "CLUSTER")]
    ceph_fencing: Option<CephFencing>,
    /// A directory that all hosts share, or off. With it, watchdogs reset hosts that no fencing level can switch off; and
    /// also healthy ones that reach neither a quorum nor that directory for a whole lease. Initially off.
    #[arg(long, value_name = "DIR")]
    watchdog_fencing: Option<WatchdogFencing>,
    /// That lease. Keep it longer than a reboot of your switches. Initially 100s.
    #[arg(long, value_name = "TIME", value_parser = duration::millis)]
    watchdog_lease: Option<Millis>,
    /// Whether hosts restart a timer of their BMC, so that one that hangs is fenced within seconds. Initially off.
    #[arg(long, value_enum, value_name = "SWITCH")]
    bmc_heartbeat: Option<Switch>,
    /// Time between two checks of a guest for a hang: 1s to 1h. Initially 0, with which each agent's own value applies.
    #[arg(long, value_name = "TIME", value_parser = duration::millis_or_zero)]
    guest_check_interval: Option<Millis>,
    /// Such intervals without an answer and without I/O after which a guest hangs: 1 to 100. Initially 0, as above.
    #[arg(long, value_name = "COUNT")]
    guest_check_threshold: Option<u32>,
    /// The location from which it inherits --ha, --failure-threshold and --evacuation, unless it sets them itself.
    #[arg(long, value_name = "LOCATION")]
    location: Option<LocationId>,
    /// The platform that manages its instances. Initially libvirt. Only a segment without hosts can change between
    /// libvirt and Nova.
    #[arg(long, value_name = "PLATFORM")]
    instances: Option<PlatformName>,
}

impl ValueArgs {
    /// Returns the values that were given.
    pub(super) fn given(&self) -> SegmentPatch {
        SegmentPatch {
            own: self.own.given(),
            location: self.location.clone(),
            check_interval: self.check_interval,
            minimum_healthy_percent: self.minimum_healthy,
            power_on: self.power_on.map(Switch::is_on),
            stop_grace: self.stop_grace,
            recover_after_shutdown: self.recover_after_shutdown.map(Switch::is_on),
            storage_heartbeat: self.storage_heartbeat.clone(),
            fencing: Added(FencingPatch {
                ceph: self.ceph_fencing.clone(),
                watchdog: self.watchdog_fencing.clone(),
                lease: self.watchdog_lease,
                bmc_heartbeat: self.bmc_heartbeat.map(Switch::is_on),
            }),
            guest_check_interval: self.guest_check_interval,
            guest_check_threshold: self.guest_check_threshold,
            platform: self.instances.map(Into::into),
            ..SegmentPatch::default()
        }
    }
}

/// The platform that manages instances.
#[derive(Debug, Clone, Copy, clap::ValueEnum)]
enum PlatformName {
    /// Plain libvirt, through the hosts' agents.
    Libvirt,
    /// OpenStack Nova; servers booted from an image have local disks, so by default they are not evacuated.
    Nova,
    /// OpenStack Nova, where every host reaches the disks of all instances.
    NovaSharedDisks,
}

impl From<PlatformName> for Platform {
    fn from(name: PlatformName) -> Self {
        match name {
            PlatformName::Libvirt => Self::Libvirt,
            PlatformName::Nova => Self::Nova,
            PlatformName::NovaSharedDisks => Self::NovaSharedDisks,
        }
    }
}
