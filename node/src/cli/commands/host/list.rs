//! `quorumfence host list`

use quorumfence_node_client::client::Client;
use quorumfence_node_client::view::host::HostView;
use quorumfence_node_client::{Failure, rpc};
use quorumfence_proto::pb;

use crate::cli::{Globals, ListArgs};

pub(super) async fn run(args: ListArgs, globals: &Globals) -> Result<(), Failure> {
    let fetch = async |client: &mut Client| {
        let reply = rpc!(client.read, host_list, pb::ReadRequest { local: args.local })?;
        reply.hosts.into_iter().map(HostView::of).collect::<Result<Vec<HostView>, Failure>>()
    };
    args.display.print(globals, fetch).await
}
