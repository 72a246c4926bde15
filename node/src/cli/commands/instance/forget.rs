//! `quorumfence instance forget`

use quorumfence_node_client::Failure;
use quorumfence_node_client::operation::guest::Forget;

use super::Guest;
use crate::cli::{ChangeArgs, Globals};

/// Arguments of `instance forget`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The guest's name or UUID.
    instance: Guest,
    /// The reason, recorded with your name in the audit trail.
    #[arg(long)]
    reason: Option<String>,
    #[command(flatten)]
    change: ChangeArgs,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let mut context = args.change.context(globals, &args.reason.unwrap_or_default())?;
    Forget(args.instance).run(&mut context).await?.print(globals.output)
}
