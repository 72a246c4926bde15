//! `quorumfence token revoke`

use quorumfence_machine::JoinTokenId;
use quorumfence_node_client::Failure;
use quorumfence_node_client::operation::access::Revoke;

use crate::cli::{ChangeArgs, Globals, ReasonArgs};

/// Arguments of `token revoke`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The token's id, as 'token list' shows it.
    id: JoinTokenId,
    #[command(flatten)]
    why: ReasonArgs,
    #[command(flatten)]
    change: ChangeArgs,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let mut context = args.change.context(globals, args.why.as_str())?;
    Revoke::JoinToken(args.id).run(&mut context).await?.print(globals.output)
}
