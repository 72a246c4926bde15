//! `quorumfence segment set`

use quorumfence_machine::{Change, Placement, SegmentId};
use quorumfence_proto::pb;

use super::super::super::confirm::typed_name;
use super::super::super::foresight::{DryRun, foresee};
use super::super::super::once::Once;
use super::super::super::view::print_change;
use super::super::super::{Failure, Globals};
use super::placement::PlacementArgs;

const CHANGES: [&str; 4] = ["evacuation", "overcommit", "shared_storage", "no_shared_storage"];

/// Arguments of `segment set`.
#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("change").required(true).multiple(true).args(CHANGES))]
pub struct Args {
    /// The segment.
    segment: SegmentId,
    /// Whether instances are moved after a fence.
    #[arg(long, value_enum, value_name = "SWITCH", conflicts_with = "placement")]
    evacuation: Option<Switch>,
    #[command(flatten)]
    placement: PlacementArgs,
    #[command(flatten)]
    once: Once,
    #[command(flatten)]
    dry_run: DryRun,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Switch {
    /// They start on other hosts.
    On,
    /// A dead host is fenced, and they stay down.
    Off,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let Some(evacuation) = args.evacuation else { return place(args, globals).await };
    let Args { segment, once, dry_run, .. } = args;
    let evacuation_enabled = Some(evacuation == Switch::On);
    let mut client = globals.client()?;
    let change = Change::SegmentSwitch { segment: segment.clone(), evacuation_enabled: evacuation == Switch::On };
    if dry_run.is_wanted {
        return foresee(&mut client, globals, change).await;
    }
    if evacuation == Switch::Off {
        let meaning = format!("When a host of segment {segment} dies, its instances stay down.");
        typed_name(globals, segment.as_str(), &meaning)?;
    }
    let request = pb::SegmentSetRequest {
        mutation: Some(once.mutation(&mut client, &change, "").await?),
        segment: segment.to_string(),
        evacuation_enabled,
    };
    let reply = client.change(request, |mut client, request| async move { client.segment_set(request).await }).await?;
    let message = match evacuation {
        Switch::On => format!("instances of segment {segment} are moved after a fence"),
        Switch::Off => format!("instances of segment {segment} stay down after a fence"),
    };
    print_change(globals.output, reply.at, message)
}

async fn place(args: Args, globals: &Globals) -> Result<(), Failure> {
    let Args { segment, placement, once, dry_run, .. } = args;
    let mut client = globals.client()?;
    let overcommit_percent = placement.overcommit;
    let change =
        Change::SegmentPlacement { segment: segment.clone(), overcommit_percent, shared_storage: placement.paths() };
    if dry_run.is_wanted {
        return foresee(&mut client, globals, change).await;
    }
    let request = pb::SegmentPlaceRequest {
        mutation: Some(once.mutation(&mut client, &change, "").await?),
        segment: segment.to_string(),
        overcommit_percent,
        shared_storage: placement.paths().map(Into::into),
    };
    let reply =
        client.change(request, |mut client, request| async move { client.segment_place(request).await }).await?;
    let now = Placement::describe(overcommit_percent, placement.paths().as_ref());
    print_change(
        globals.output,
        reply.at,
        format!("segment {segment} has {now}; 'quorumfence doctor' shows where its guests could run"),
    )
}
