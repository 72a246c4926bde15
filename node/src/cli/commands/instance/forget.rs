//! `quorumfence instance forget`

use quorumfence_node_client::Failure;
use quorumfence_node_client::operation::guest::Forget;

use super::Guest;
use crate::cli::Globals;
use crate::cli::dry_run::DryRun;
use crate::cli::request_id::RequestIdArgs;

/// Arguments of `instance forget`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The guest's name or UUID.
    instance: Guest,
    /// The reason, recorded with your name in the audit trail.
    #[arg(long)]
    reason: Option<String>,
    #[command(flatten)]
    request_id: RequestIdArgs,
    #[command(flatten)]
    dry_run: DryRun,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let mut context = args.request_id.context(globals, &args.dry_run, &args.reason.unwrap_or_default())?;
    Forget(args.instance).run(&mut context).await?.print(globals.output)
}
