//! `quorumfence explain instance`

use quorumfence_node_client::Failure;
use quorumfence_proto::pb::explain_request::Subject;

use super::super::instance::Guest;
use super::explain;
use crate::cli::{Globals, WatchArgs};

/// Arguments of `explain instance`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The guest's name or UUID.
    instance: Guest,
    #[command(flatten)]
    display: WatchArgs,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let id = args.instance.id(&mut globals.client()?).await?;
    explain(Subject::Instance(id.0.into()), &args.display, globals).await
}
