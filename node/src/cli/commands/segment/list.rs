//! `quorumfence segment list`

use quorumfence_node_client::Failure;
use quorumfence_node_client::client::Client;
use quorumfence_node_client::view::segment::SegmentView;

use super::super::super::Globals;
use super::super::super::listing::TableArgs;
pub(in super::super) use quorumfence_node_client::operation::read::segments as listed;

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
