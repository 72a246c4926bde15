//! `quorumfence authority show`

use quorumfence_node_client::client::Client;
use quorumfence_node_client::view::authority::{AuthorityView, facts};
use quorumfence_node_client::{Failure, rpc};
use quorumfence_proto::pb;

use crate::cli::{Globals, WatchArgs};

/// Arguments of `authority show`.
#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    display: WatchArgs,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let view = async |client: &mut Client| Ok(vec![AuthorityView::of(fetch(client).await?)?]);
    args.display.print(globals, view, |shown| shown.iter().map(facts).collect()).await
}

pub(super) async fn fetch(client: &mut Client) -> Result<pb::AuthorityShowReply, Failure> {
    rpc!(client.read, authority_show, pb::ReadRequest { local: false })
}
