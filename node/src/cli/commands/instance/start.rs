//! `quorumfence instance start`

use quorumfence_machine::GuestAction;
use quorumfence_node_client::Failure;

use super::request::Request;
use crate::cli::Globals;

/// Arguments of `instance start`.
#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    request: Request,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    args.request.send(globals, GuestAction::Start).await
}
