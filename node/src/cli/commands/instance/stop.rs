//! `quorumfence instance stop`

use quorumfence_machine::GuestAction;
use quorumfence_node_client::Failure;

use super::request::Request;
use crate::cli::Globals;

/// Arguments of `instance stop`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Stop it at once, like pulling its plug.
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    request: Request,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    args.request.send(globals, if args.force { GuestAction::Destroy } else { GuestAction::Shutdown }).await
}
