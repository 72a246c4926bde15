//! `quorumfence segment delete`

use quorumfence_machine::{Change, SegmentId};
use quorumfence_node_client::Failure;
use quorumfence_node_client::view::print_change;
use quorumfence_proto::pb;

use super::super::super::Globals;
use super::super::super::confirm::{ReasonArgs, confirm_by_name};
use crate::cli::dry_run::{DryRun, print_dry_run};
use crate::cli::request_id::RequestIdArgs;

/// Arguments of `segment delete`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The segment. Take its hosts out first, with 'quorumfence host release'.
    segment: SegmentId,
    #[command(flatten)]
    why: ReasonArgs,
    #[command(flatten)]
    request_id: RequestIdArgs,
    #[command(flatten)]
    dry_run: DryRun,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let Args { segment, why, request_id, dry_run } = args;
    let mut client = globals.client()?;
    let change = Change::SegmentDelete { segment: segment.clone() };
    if dry_run.is_wanted {
        return print_dry_run(&mut client, globals, change).await;
    }
    confirm_by_name(globals, segment.as_str(), &format!("Segment {segment} and its policy are forgotten."))?;
    let request = pb::SegmentDeleteRequest {
        mutation: Some(request_id.mutation(&mut client, &change, why.as_str()).await?),
        segment: segment.to_string(),
    };
    let reply =
        client.change(request, |mut client, request| async move { client.segment_delete(request).await }).await?;
    print_change(globals.output, reply.at, format!("segment {segment} deleted"))
}
