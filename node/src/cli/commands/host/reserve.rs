//! `quorumfence host reserve`

use quorumfence_machine::HostId;
use quorumfence_node_client::Failure;
use quorumfence_node_client::operation::host::HostOperation;

use crate::cli::{ChangeArgs, Globals};

/// Arguments of `host reserve`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The host. Its current instances stay. A segment with the recovery method auto never uses reserved hosts.
    host: HostId,
    /// End the reservation.
    #[arg(long)]
    end: bool,
    #[command(flatten)]
    change: ChangeArgs,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let mut context = args.change.context(globals, "")?;
    HostOperation::Reserve(!args.end).run(&mut context, &args.host).await?.print(globals.output)
}
