//! `quorumfence segment delete`

use quorumfence_machine::{Change, SegmentId};
use quorumfence_node_client::Failure;
use quorumfence_node_client::view::print_change;
use quorumfence_proto::pb;

use super::super::super::Globals;
use super::super::super::confirm::{Why, typed_name};
use crate::cli::dry_run::{DryRun, foresee};
use crate::cli::request_id::Once;

/// Arguments of `segment delete`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The segment. Take its hosts out first, with 'quorumfence host release'.
    segment: SegmentId,
    #[command(flatten)]
    why: Why,
    #[command(flatten)]
    once: Once,
    #[command(flatten)]
    dry_run: DryRun,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let Args { segment, why, once, dry_run } = args;
    let mut client = globals.client()?;
    let change = Change::SegmentDelete { segment: segment.clone() };
    if dry_run.is_wanted {
        return foresee(&mut client, globals, change).await;
    }
    typed_name(globals, segment.as_str(), &format!("Segment {segment} and its policy are forgotten."))?;
    let request = pb::SegmentDeleteRequest {
        mutation: Some(once.mutation(&mut client, &change, why.words()).await?),
        segment: segment.to_string(),
    };
    let reply =
        client.change(request, |mut client, request| async move { client.segment_delete(request).await }).await?;
    print_change(globals.output, reply.at, format!("segment {segment} deleted"))
}
