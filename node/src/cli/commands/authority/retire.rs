//! `quorumfence authority retire`

use quorumfence_node_client::Failure;
use quorumfence_node_client::operation::access::Revoke;

use super::super::super::Globals;
use crate::cli::dry_run::DryRun;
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
    let mut context = args.request_id.context(globals, &args.dry_run, "")?;
    Revoke::OldAuthority.run(&mut context).await?.print(globals.output)
}
