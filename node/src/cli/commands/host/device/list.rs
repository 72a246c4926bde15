//! `quorumfence host device list`

use quorumfence_machine::HostId;
use quorumfence_node_client::Failure;
use quorumfence_node_client::client::Client;
use quorumfence_node_client::operation::read;

use crate::cli::{Globals, TableArgs};

/// Arguments of `host device list`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The host [default: all hosts].
    host: Option<HostId>,
    #[command(flatten)]
    display: TableArgs,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let fetch = async |client: &mut Client| read::devices(client, args.host.as_ref()).await;
    args.display.print(globals, fetch).await
}
