//! `quorumfence host release`

use quorumfence_machine::HostId;
use quorumfence_node_client::Failure;
use quorumfence_node_client::operation::host::HostOperation;

use crate::cli::{ChangeArgs, Globals, ReasonArgs};

/// Arguments of `host release`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The host. Refused while it is lost or its instances are being recovered.
    host: HostId,
    #[command(flatten)]
    why: ReasonArgs,
    #[command(flatten)]
    change: ChangeArgs,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let mut context = args.change.context(globals, args.why.as_str())?;
    HostOperation::Release.run(&mut context, &args.host).await?.print(globals.output)
}
