//! `quorumfence instance show`

use quorumfence_node_client::Failure;
use quorumfence_node_client::client::Client;
use quorumfence_node_client::view::desired::GuestView;

use super::Guest;
use crate::cli::{Globals, WatchArgs};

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
    let fetch = async |client: &mut Client| GuestView::read(client, &args.instance, args.local).await;
    args.display.print(globals, fetch, |shown| shown.iter().map(GuestView::facts).collect()).await
}
