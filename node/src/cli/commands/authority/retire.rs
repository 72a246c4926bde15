//! `quorumfence authority retire`

use quorumfence_machine::{AuthorityStep, Change};
use quorumfence_node_client::Failure;
use quorumfence_node_client::view::print_change;

use super::super::super::Globals;
use super::super::super::confirm::confirm_by_name;
use super::show;
use crate::cli::dry_run::{DryRun, print_dry_run};
use crate::cli::request_id::RequestIdArgs;

/// Arguments of `authority retire`.
#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    request_id: RequestIdArgs,
    #[command(flatten)]
    dry_run: DryRun,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let mut client = globals.client()?;
    let change = Change::Authority(AuthorityStep::Retire);
    if args.dry_run.is_wanted {
        return print_dry_run(&mut client, globals, change).await;
    }
    let meaning =
        "Join tokens from before the rotation stop working, as does every operator context not used since then.";
    confirm_by_name(globals, client.cluster_name(), meaning)?;
    // Any answer renews this operator's own certificate, whether or not the log knows the name.
    show::fetch(&mut client).await?;
    let mutation = args.request_id.mutation(&mut client, &change, "").await?;
    let reply =
        client.change(mutation, |mut client, request| async move { client.authority_retire(request).await }).await?;
    print_change(globals.output, reply.at, "the old authority is no longer trusted; take a backup")
}
