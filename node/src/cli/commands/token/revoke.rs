//! `quorumfence token revoke`

use quorumfence_machine::{Change, JoinTokenId};
use quorumfence_node_client::Failure;
use quorumfence_node_client::view::print_change;
use quorumfence_proto::pb;

use super::super::super::Globals;
use super::super::super::confirm::ReasonArgs;
use crate::cli::dry_run::{DryRun, print_dry_run};
use crate::cli::request_id::RequestIdArgs;

/// Arguments of `token revoke`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The token's id, as 'token list' shows it.
    id: JoinTokenId,
    #[command(flatten)]
    why: ReasonArgs,
    #[command(flatten)]
    request_id: RequestIdArgs,
    #[command(flatten)]
    dry_run: DryRun,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let mut client = globals.client()?;
    let change = Change::JoinTokenRevoke { id: args.id.clone() };
    if args.dry_run.is_wanted {
        return print_dry_run(&mut client, globals, change).await;
    }
    let request = pb::TokenRevokeRequest {
        mutation: Some(args.request_id.mutation(&mut client, &change, args.why.as_str()).await?),
        id: args.id.to_string(),
    };
    let reply = client.change(request, |mut client, request| async move { client.token_revoke(request).await }).await?;
    print_change(globals.output, reply.at, format!("join token {} is revoked", args.id))
}
