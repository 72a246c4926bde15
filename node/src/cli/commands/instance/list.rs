//! `quorumfence instance list`

use quorumfence_node_client::Failure;
use quorumfence_node_client::client::Client;
use quorumfence_node_client::view::instance::InstanceView;

use super::super::super::Globals;
use super::super::super::listing::TableArgs;
use quorumfence_node_client::operation::read;

/// Arguments of `instance list`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Read from one controller, without a quorum. The result may be out of date.
    #[arg(long)]
    local: bool,
    #[command(flatten)]
    display: TableArgs,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let fetch = async |client: &mut Client| read::instances(client, args.local, InstanceView::of).await;
    args.display.print(globals, fetch).await
}
