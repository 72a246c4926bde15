//! `quorumfence authority retire`

use quorumfence_node_client::Failure;
use quorumfence_node_client::operation::access::Revoke;

use crate::cli::{ChangeArgs, Globals};

/// Arguments of `authority retire`.
#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    change: ChangeArgs,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let mut context = args.change.context(globals, "")?;
    Revoke::OldAuthority.run(&mut context).await?.print(globals.output)
}
