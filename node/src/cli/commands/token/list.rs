//! `quorumfence token list`

use quorumfence_node_client::Failure;
use quorumfence_node_client::client::Client;
use quorumfence_node_client::view::join_token::JoinTokenView;
use quorumfence_proto::pb;

use super::super::super::Globals;
use super::super::super::listing::TableArgs;

/// Arguments of `token list`.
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
        let request = pb::ReadRequest { local: args.local };
        let reply = client.read(request, |mut client, request| async move { client.token_list(request).await }).await?;
        Ok(reply.tokens.iter().map(JoinTokenView::of).collect::<Vec<_>>())
    };
    args.display.print(globals, fetch).await
}
