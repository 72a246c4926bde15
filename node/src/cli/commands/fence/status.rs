//! `quorumfence fence status`

use quorumfence_machine::HostId;
use quorumfence_node_client::Failure;
use quorumfence_node_client::client::Client;
use quorumfence_node_client::operation::read;
use quorumfence_proto::pb;

use crate::cli::{Globals, TableArgs};

/// Arguments of `fence status`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Show only this host's fences.
    host: Option<HostId>,
    /// Read from one controller, without a quorum. The result may be out of date.
    #[arg(long)]
    local: bool,
    #[command(flatten)]
    display: TableArgs,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let request = pb::FenceStatusRequest { host: args.host.map(String::from), local: args.local };
    let fetch = async |client: &mut Client| read::fences(client, request.clone()).await;
    args.display.print(globals, fetch).await
}
