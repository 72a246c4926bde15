//! `quorumfence segment list`

use quorumfence_machine::Segment;
use quorumfence_node_client::client::Client;
use quorumfence_node_client::view::segment::SegmentView;
use quorumfence_node_client::{Exit, Failure};
use quorumfence_proto::{convert, pb};

use super::super::super::Globals;
use super::super::super::listing::TableArgs;

/// Arguments of `segment list`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Read from one controller, without a quorum. The result may be out of date.
    #[arg(long)]
    local: bool,
    #[command(flatten)]
    display: TableArgs,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let fetch = async |client: &mut Client| {
        let segments = listed(client, args.local).await?;
        Ok(segments.into_iter().map(SegmentView::from).collect::<Vec<_>>())
    };
    args.display.print(globals, fetch).await
}

/// Returns every segment.
pub(in super::super) async fn listed(client: &mut Client, local: bool) -> Result<Vec<Segment>, Failure> {
    let request = pb::ReadRequest { local };
    let reply = client.read(request, |mut client, request| async move { client.segment_list(request).await }).await?;
    convert::list(reply.segments, "segments").map_err(|error| Failure::of(Exit::Failed, &error))
}
