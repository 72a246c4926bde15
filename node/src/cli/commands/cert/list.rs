//! `quorumfence cert list`

use quorumfence_node_client::Failure;
use quorumfence_node_client::client::Client;
use quorumfence_node_client::view::certificate::views;

use super::listed;
use crate::cli::{Globals, ListArgs};

pub(super) async fn run(args: ListArgs, globals: &Globals) -> Result<(), Failure> {
    args.display.print(globals, async |client: &mut Client| views(&listed(client, args.local).await?)).await
}
