//! The policy options that `segment create` and `segment set` share, and the wait that results from them.

use std::time::Duration;

use quorumfence_machine::{
    HeartbeatSetting, LocationId, Millis, Platform, STORAGE_SILENCE, Segment, SegmentId, SegmentPatch, Settings,
};
use quorumfence_node_client::client::Client;
use quorumfence_node_client::duration;
use quorumfence_node_client::duration::written;

use super::super::policy::{InheritableArgs, Switch};
use super::super::status;

/// A command that has made its change does not wait longer than this to describe the result.
const READ_BACK_LIMIT: Duration = Duration::from_secs(2);

/// A segment's policy.
#[derive(Debug, clap::Args)]
pub(super) struct ValueArgs {
    #[command(flatten)]
    own: InheritableArgs,
    /// Time between checks. A silent host is fenced after --failure-threshold times this. Initially 30s.
    #[arg(long, value_name = "TIME", value_parser = duration::millis)]
    check_interval: Option<Millis>,
    /// A fence that would leave less than this share of the hosts healthy waits for a person. Initially 50.
    #[arg(long, value_name = "PERCENT", value_parser = clap::value_parser!(u8).range(0..=100))]
    minimum_healthy: Option<u8>,
    /// Whether a fenced host is powered on again after its instances are recovered. Initially off.
    #[arg(long, value_enum, value_name = "SWITCH")]
    power_on: Option<Switch>,
    /// How long a host may take to come back after it announced a stop or was powered on. Initially 15m.
    #[arg(long, value_name = "TIME", value_parser = duration::millis)]
    stop_grace: Option<Millis>,
    /// Where its hosts write storage heartbeats: rados:POOL, rados:USER@POOL, a shared directory, or off. A silent host
    /// that stops writing them is fenced after 15s. Initially off.
    #[arg(long, value_name = "PLACE")]
    storage_heartbeat: Option<HeartbeatSetting>,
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
            storage_heartbeat: self.storage_heartbeat.clone(),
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

/// Says how long a segment waits for a host that is only silent.
pub(in super::super) fn wait(segment: &Segment, settings: &Settings) -> String {
    if !segment.policy.enabled {
        return "HA is off, so no host is fenced".into();
    }
    let limit = segment.silence_limit(settings);
    let why = if limit > segment.check_interval.times(u64::from(segment.failure_threshold)) {
        "the least that the heartbeat settings allow".into()
    } else {
        format!("{} x {}", segment.failure_threshold, written(segment.check_interval.0))
    };
    let sooner = if segment.policy.storage_heartbeat.is_unset() || limit != Segment::default().silence_limit(settings) {
        String::new()
    } else {
        format!(", or after {} if its storage heartbeat stops too", written(STORAGE_SILENCE.0))
    };
    format!("a silent host is fenced after {} ({why}){sooner}", written(limit.0))
}

/// Says what is in force for a segment that was just changed, as the end of a sentence. Empty if it cannot be read.
pub(super) async fn in_force(mut client: Client, id: &SegmentId) -> String {
    client.set_limit(client.limit().min(READ_BACK_LIMIT));
    let read = async {
        let segment = super::listed(&mut client, false).await.ok()?.into_iter().find(|segment| segment.id == *id)?;
        let settings = status::cluster(&mut client).await.ok()?.settings;
        let evacuation = if segment.evacuation_enabled { "" } else { "; evacuation is off" };
        Some(format!("; {}{evacuation}", wait(&segment, &settings)))
    };
    read.await.unwrap_or_default()
}
