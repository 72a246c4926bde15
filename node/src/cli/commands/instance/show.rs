//! `quorumfence instance show`

use quorumfence_node_client::Failure;
use quorumfence_node_client::client::Client;
use quorumfence_node_client::view::instance::instance_facts;

use super::Guest;
use crate::cli::{Globals, WatchArgs};
pub(super) use quorumfence_node_client::operation::read::instance_view as view;

/// Arguments of `instance show`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The guest's name or UUID.
    instance: Guest,
    /// Read from one controller, without a quorum. The result may be out of date.
    #[arg(long)]
    local: bool,
    #[command(flatten)]
    display: WatchArgs,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let fetch = async |client: &mut Client| Ok(vec![view(client, &args.instance, args.local).await?]);
    args.display.print(globals, fetch, |shown| shown.iter().map(instance_facts).collect()).await
}
