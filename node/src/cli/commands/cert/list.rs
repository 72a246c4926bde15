//! `quorumfence cert list`

use quorumfence_node_client::Failure;
use quorumfence_node_client::client::Client;
use quorumfence_node_client::view::certificate::views;

use super::super::super::Globals;
use super::super::super::listing::TableArgs;
use super::listed;

/// Arguments of `cert list`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Read from one controller, without a quorum. The result may be out of date.
    #[arg(long)]
    local: bool,
    #[command(flatten)]
    display: TableArgs,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    args.display.print(globals, async |client: &mut Client| views(&listed(client, args.local).await?)).await
}
