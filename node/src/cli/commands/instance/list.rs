//! `quorumfence instance list`

use quorumfence_node_client::Failure;
use quorumfence_node_client::client::Client;
use quorumfence_node_client::view::instance::InstanceView;

use quorumfence_node_client::operation::read;

use crate::cli::{Globals, ListArgs};

pub(super) async fn run(args: ListArgs, globals: &Globals) -> Result<(), Failure> {
    let fetch = async |client: &mut Client| read::instances(client, args.local, InstanceView::of).await;
    args.display.print(globals, fetch).await
}
