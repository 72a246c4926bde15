//! `quorumfence host show`

use quorumfence_machine::HostId;
use quorumfence_node_client::client::Client;
use quorumfence_node_client::view::host_details::{HostDetails, text};
use quorumfence_node_client::{Failure, rpc};
use quorumfence_proto::pb;

use crate::cli::{Globals, WatchArgs};

/// Arguments of `host show`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The host.
    host: HostId,
    /// Read from one controller, without a quorum. The result may be out of date.
    #[arg(long)]
    local: bool,
    #[command(flatten)]
    display: WatchArgs,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let fetch = async |client: &mut Client| {
        let request = pb::HostRequest { host: args.host.to_string(), local: args.local };
        let reply = rpc!(client.read, host_show, request)?;
        Ok(vec![HostDetails::of(reply)?])
    };
    args.display.print(globals, fetch, |shown| shown.iter().map(|shown| text(shown, globals.output)).collect()).await
}
