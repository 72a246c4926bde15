//! `quorumfence member list`

use quorumfence_node_client::Failure;
use quorumfence_node_client::client::Client;
use quorumfence_node_client::view::member::MemberView;
use quorumfence_proto::pb;

use crate::cli::{Globals, ListArgs};

pub(in super::super) use quorumfence_node_client::operation::read::members as listed;

pub(super) async fn run(args: ListArgs, globals: &Globals) -> Result<(), Failure> {
    let fetch = async |client: &mut Client| {
        let members = listed(client, args.local).await?;
        let peers: Vec<pb::Peer> = members.iter().filter_map(|member| member.peer.clone()).collect();
        client.learn(&peers);
        Ok(members.into_iter().map(MemberView::from).collect::<Vec<_>>())
    };
    args.display.print(globals, fetch).await
}
