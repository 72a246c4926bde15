//! `quorumfence fence cancel`

use quorumfence_machine::HostId;
use quorumfence_node_client::Failure;
use quorumfence_node_client::operation::host::HostOperation;

use crate::cli::{ChangeArgs, Globals};

/// Arguments of `fence cancel`.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "No new attempt starts. The fence is withdrawn once no earlier power-off order can still arrive; if an attempt \
                        succeeds meanwhile, the host is fenced as usual. A host that stays silent stays lost, and its instances are not \
                        recovered until 'quorumfence host fence' or 'quorumfence host confirm-dead'.\n\n\
                        Example:\n  quorumfence fence cancel host2 --reason \"only its switch is down\""
)]
pub struct Args {
    /// The host; it must be lost, being fenced or in a drill.
    host: HostId,
    /// The reason, recorded with your name in the audit trail.
    #[arg(long, default_value = "no reason given", hide_default_value = true)]
    reason: String,
    #[command(flatten)]
    change: ChangeArgs,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let mut context = args.change.context(globals, &args.reason)?;
    HostOperation::Cancel.run(&mut context, &args.host).await?.print(globals.output)
}
