//! `quorumfence host remove`

use quorumfence_machine::HostId;
use quorumfence_node_client::Failure;
use quorumfence_node_client::operation::host::HostOperation;

use crate::cli::{ChangeArgs, Globals, ReasonArgs};

/// Arguments of `host remove`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Nothing on the host is switched off or deleted. To come back, its agent must join again.\n\n\
                        Example:\n  quorumfence host remove host2 --reason decommissioned")]
pub struct Args {
    /// The host. One that is lost or may run protected guests is refused; 'quorumfence host drain' moves them.
    host: HostId,
    #[command(flatten)]
    why: ReasonArgs,
    #[command(flatten)]
    change: ChangeArgs,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let mut context = args.change.context(globals, args.why.as_str())?;
    HostOperation::Remove.run(&mut context, &args.host).await?.print(globals.output)
}
