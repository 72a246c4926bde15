//! `quorumfence token list`

use quorumfence_node_client::client::Client;
use quorumfence_node_client::view::join_token::JoinTokenView;
use quorumfence_node_client::{Failure, rpc};
use quorumfence_proto::pb;

use crate::cli::{Globals, ListArgs};

pub(super) async fn run(args: ListArgs, globals: &Globals) -> Result<(), Failure> {
    let fetch = async |client: &mut Client| {
        let reply = rpc!(client.read, token_list, pb::ReadRequest { local: args.local })?;
        Ok(reply.tokens.iter().map(JoinTokenView::of).collect::<Vec<_>>())
    };
    args.display.print(globals, fetch).await
}
