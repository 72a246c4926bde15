//! `quorumfence segment create`

use std::time::Duration;

use quorumfence_machine::{Added, Change, Millis, Platform, Segment, SegmentId};
use quorumfence_proto::pb;

use super::super::super::foresight::{DryRun, foresee};
use super::super::super::once::Once;
use super::super::super::view::print_change;
use super::super::super::{Failure, Globals, duration};
use super::placement::PlacementArgs;

/// Arguments of `segment create`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Its name.
    segment: SegmentId,
    /// Checks in a row that must fail before a controller votes a host unreachable.
    #[arg(long, value_name = "COUNT", default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=1000))]
    failure_threshold: u32,
    /// Time between two checks.
    #[arg(long, value_name = "TIME", value_parser = duration::parse, default_value = "1s")]
    check_interval: Duration,
    /// Do not move instances after a fence.
    #[arg(long)]
    no_evacuation: bool,
    /// A fence that would leave less than this share of the hosts healthy waits for a person.
    #[arg(long, value_name = "PERCENT", default_value_t = 50, value_parser = clap::value_parser!(u8).range(0..=100))]
    minimum_healthy: u8,
    /// Who starts and stops the instances of its hosts. It stays so.
    #[arg(long, value_name = "PLATFORM", default_value = "libvirt")]
    instances: PlatformName,
    #[command(flatten)]
    placement: PlacementArgs,
    #[command(flatten)]
    once: Once,
    #[command(flatten)]
    dry_run: DryRun,
}

/// Who owns instances.
#[derive(Debug, Clone, Copy, clap::ValueEnum)]
enum PlatformName {
    /// The hosts' agents, by way of libvirt.
    Libvirt,
    /// OpenStack Nova; what was made from an image stays on a dead host.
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

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let millis = u64::try_from(args.check_interval.as_millis()).expect("durations are limited to ten years");
    let segment = Segment {
        id: args.segment.clone(),
        failure_threshold: args.failure_threshold,
        check_interval: Millis(millis),
        evacuation_enabled: !args.no_evacuation,
        minimum_healthy_percent: args.minimum_healthy,
        platform: args.instances.into(),
        placement: Added(args.placement.or_default()),
        ..Segment::default()
    };
    let mut client = globals.client()?;
    let change = Change::SegmentCreate { segment: segment.clone() };
    if args.dry_run.is_wanted {
        return foresee(&mut client, globals, change).await;
    }
    let request = pb::SegmentCreateRequest {
        mutation: Some(args.once.mutation(&mut client, &change, "").await?),
        segment: Some(segment.into()),
    };
    let reply =
        client.change(request, |mut client, request| async move { client.segment_create(request).await }).await?;
    print_change(globals.output, reply.at, format!("segment {} created", args.segment))
}
