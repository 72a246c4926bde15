//! `quorumfence member list`

use quorumfence_node_client::Failure;
use quorumfence_node_client::client::Client;
use quorumfence_node_client::view::member::MemberView;
use quorumfence_proto::pb;

use super::super::super::Globals;
use super::super::super::listing::TableArgs;
pub(in super::super) use quorumfence_node_client::operation::read::members as listed;

/// Arguments of `member list`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Read from one controller, without a quorum. The result may be out of date.
    #[arg(long)]
    local: bool,
    #[command(flatten)]
    display: TableArgs,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let fetch = async |client: &mut Client| {
        let members = listed(client, args.local).await?;
        let peers: Vec<pb::Peer> = members.iter().filter_map(|member| member.peer.clone()).collect();
        client.learn(&peers);
        Ok(members.into_iter().map(MemberView::from).collect::<Vec<_>>())
    };
    args.display.print(globals, fetch).await
}
