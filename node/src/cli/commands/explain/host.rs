//! `quorumfence explain host`

use quorumfence_machine::HostId;
use quorumfence_node_client::Failure;
use quorumfence_proto::pb::explain_request::Subject;

use super::explain;
use crate::cli::{Globals, WatchArgs};

/// Arguments of `explain host`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The host.
    host: HostId,
    #[command(flatten)]
    display: WatchArgs,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    explain(Subject::Host(args.host.into()), &args.display, globals).await
}
