//! `quorumfence token revoke`

use quorumfence_machine::JoinTokenId;
use quorumfence_node_client::Failure;
use quorumfence_node_client::operation::access::Revoke;

use super::super::super::Globals;
use super::super::super::confirm::ReasonArgs;
use crate::cli::dry_run::DryRun;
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
    let mut context = args.request_id.context(globals, &args.dry_run, args.why.as_str())?;
    Revoke::JoinToken(args.id).run(&mut context).await?.print(globals.output)
}
