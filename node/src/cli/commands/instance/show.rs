//! `quorumfence instance show`

use quorumfence_node_client::Failure;
use quorumfence_node_client::client::Client;
use quorumfence_node_client::view::instance::{InstanceView, instance_facts};
use quorumfence_node_client::view::targets::TargetsView;

use super::Guest;
use crate::cli::Globals;
use crate::cli::listing::WatchArgs;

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

pub(super) async fn view(client: &mut Client, guest: &Guest, local: bool) -> Result<InstanceView, Failure> {
    let mut view = InstanceView::of(guest.row(client, local).await?)?;
    view.targets = TargetsView::read(client, Some(view.id), local).await?.pop();
    Ok(view)
}
