//! `quorumfence segment create`

use quorumfence_machine::{Change, Rejected, SegmentId};
use quorumfence_node_client::operation::segment::new_segment;
use quorumfence_node_client::view::print_change;
use quorumfence_node_client::{Exit, Failure};
use quorumfence_proto::pb;

use super::super::super::Globals;
use super::super::{location, status};
use super::placement::PlacementArgs;
use super::values::{ValueArgs, in_force};
use crate::cli::dry_run::{DryRun, print_dry_run};
use crate::cli::request_id::RequestIdArgs;

/// Arguments of `segment create`.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "A host that is only silent is fenced after --failure-threshold times --check-interval, 90s by default. Keep that \
                        longer than a reboot of your switches. A host whose BMC reads Off is recovered within seconds regardless.\n\n\
                        Example:\n  quorumfence segment create rack1 --check-interval 1m --power-on on"
)]
pub struct Args {
    /// The segment's name.
    segment: SegmentId,
    #[command(flatten)]
    values: ValueArgs,
    #[command(flatten)]
    placement: PlacementArgs,
    #[command(flatten)]
    request_id: RequestIdArgs,
    #[command(flatten)]
    dry_run: DryRun,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let segment = new_segment(args.segment.clone(), args.values.given(), args.placement.or_default());
    let mut client = globals.client()?;
    let change = Change::SegmentCreate { segment: segment.clone() };
    // A controller of release 0.1.0 would ignore the policy instead of refusing it.
    if !segment.policy.is_unset() && status::cluster(&mut client).await?.version < change.since() {
        return Err(Failure::of(Exit::Held, &Rejected::NeedsVersion(change.since())));
    }
    if let Some(id) = &segment.policy.location {
        location::find(&mut client, id).await?;
    }
    if args.dry_run.is_wanted {
        return print_dry_run(&mut client, globals, change).await;
    }
    let request = pb::SegmentCreateRequest {
        mutation: Some(args.request_id.mutation(&mut client, &change, "").await?),
        segment: Some(segment.into()),
    };
    let reply =
        client.change(request, |mut client, request| async move { client.segment_create(request).await }).await?;
    let in_force = in_force(client, &args.segment).await;
    print_change(globals.output, reply.at, format!("segment {} created{in_force}", args.segment))
}
