//! `quorumfence authority retire`

use quorumfence_machine::{AuthorityStep, Change};
use quorumfence_node_client::Failure;
use quorumfence_node_client::view::print_change;

use super::super::super::Globals;
use super::super::super::confirm::typed_name;
use super::show;
use crate::cli::dry_run::{DryRun, foresee};
use crate::cli::request_id::Once;

/// Arguments of `authority retire`.
#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    once: Once,
    #[command(flatten)]
    dry_run: DryRun,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let mut client = globals.client()?;
    let change = Change::Authority(AuthorityStep::Retire);
    if args.dry_run.is_wanted {
        return foresee(&mut client, globals, change).await;
    }
    let meaning =
        "Join tokens from before the rotation stop working, as does every operator context not used since then.";
    typed_name(globals, client.cluster_name(), meaning)?;
    // Any answer renews this operator's own certificate, whether or not the log knows the name.
    show::ask(&mut client).await?;
    let mutation = args.once.mutation(&mut client, &change, "").await?;
    let reply =
        client.change(mutation, |mut client, request| async move { client.authority_retire(request).await }).await?;
    print_change(globals.output, reply.at, "the old authority is no longer trusted; take a backup")
}
