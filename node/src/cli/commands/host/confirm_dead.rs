//! `quorumfence host confirm-dead`

use quorumfence_machine::HostId;
use quorumfence_node_client::Failure;
use quorumfence_node_client::operation::fence::ConfirmDead;

use super::wait_until;
use crate::cli::{ChangeArgs, Globals, require_terminal_or_yes};

/// Arguments of `host confirm-dead`.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "This does not power the host off: your confirmation replaces the proof. If the BMC works, use 'quorumfence host fence' instead. \
                        If the host turns out to be running, the cluster alerts and tries to power it off.\n\n\
                        Example:\n  quorumfence host confirm-dead host2 --reason \"both power cords pulled\""
)]
pub struct Args {
    /// The host. Make sure that it is off. It need only have been silent for a few seconds.
    host: HostId,
    /// How you know that it is off; recorded with your name in the audit trail.
    #[arg(long)]
    reason: String,
    /// Wait until the host counts as fenced, at most for --timeout.
    #[arg(long)]
    wait: bool,
    /// Do not wait; this is the default.
    #[arg(long = "no-wait", overrides_with = "wait")]
    _no_wait: bool,
    #[command(flatten)]
    change: ChangeArgs,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let request = ConfirmDead(args.host.clone());
    if !args.change.is_dry_run() {
        require_terminal_or_yes(globals, &request.consequences())?;
    }
    let mut context = args.change.context(globals, &args.reason)?;
    let outcome = request.run(&mut context).await?;
    if args.wait && !context.is_dry_run() {
        wait_until(&mut context.client, &args.host, "fenced").await?;
    }
    outcome.print(globals.output)
}
