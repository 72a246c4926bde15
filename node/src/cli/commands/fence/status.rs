//! `quorumfence fence status`

use quorumfence_machine::{Fence, HostId};
use quorumfence_node_client::client::Client;
use quorumfence_node_client::view::fence::FenceView;
use quorumfence_node_client::{Exit, Failure};
use quorumfence_proto::{convert, pb};

use super::super::super::Globals;
use super::super::super::listing::TableArgs;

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
    let fetch = async |client: &mut Client| {
        let request = request.clone();
        let reply =
            client.read(request, |mut client, request| async move { client.fence_status(request).await }).await?;
        let fences: Vec<Fence> =
            convert::list(reply.fences, "fences").map_err(|error| Failure::of(Exit::Failed, &error))?;
        Ok(fences.into_iter().map(|fence| FenceView::of(fence, &reply.paused_fences)).collect::<Vec<_>>())
    };
    args.display.print(globals, fetch).await
}
