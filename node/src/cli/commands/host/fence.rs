//! `quorumfence host fence`, and `host power off`, which is a fence too.

use quorumfence_machine::{HostId, Power};
use quorumfence_node_client::Failure;
use quorumfence_node_client::view::print_change;

use super::order;
use crate::cli::{ChangeArgs, Globals, require_terminal_or_yes};
use quorumfence_node_client::operation::fence::{Guard, PowerOff};

/// Arguments of `host fence`.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "The order overrides the segment's wait, probes that answer, a planned stop, maintenance and the limits. \
                        It does not override a disarmed cluster or a segment with HA off, and never takes the controllers' quorum \
                        away. An order that is held back for two minutes lapses.\n\n\
                        Example:\n  quorumfence host fence host2 --reason \"hangs, but answers pings\""
)]
pub struct Args {
    #[command(flatten)]
    request: Request,
    /// Fence it even while a majority of the controllers receives its heartbeats.
    #[arg(long)]
    force: bool,
}

/// Arguments of `host power off`.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "This cuts the power without a shutdown. It is a fence, so the cluster must be armed and the segment's HA on. \
                        The host stays off until it is powered on.\n\n\
                        Example:\n  quorumfence host power off host2 --reason \"replace a DIMM\""
)]
pub struct OffArgs {
    #[command(flatten)]
    request: Request,
    /// Cut the power even if the host may run guests.
    #[arg(long)]
    force: bool,
}

#[derive(Debug, clap::Args)]
struct Request {
    /// The host.
    host: HostId,
    /// The reason, recorded with your name in the audit trail.
    #[arg(long)]
    reason: String,
    /// Return once the order is committed. By default, wait up to --timeout for proof that the host is off.
    #[arg(long)]
    no_wait: bool,
    /// Wait; this is the default.
    #[arg(long = "wait", overrides_with = "no_wait")]
    _wait: bool,
    #[command(flatten)]
    change: ChangeArgs,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    fence(args.request, if args.force { Guard::Forced } else { Guard::Silent }, globals).await
}

pub(super) async fn power_off(args: OffArgs, globals: &Globals) -> Result<(), Failure> {
    fence(args.request, if args.force { Guard::Forced } else { Guard::Empty }, globals).await
}

async fn fence(args: Request, guard: Guard, globals: &Globals) -> Result<(), Failure> {
    let host = &args.host;
    let request = PowerOff { host: host.clone(), guard };
    if !args.change.is_dry_run() {
        require_terminal_or_yes(globals, &request.consequences())?;
    }
    let mut context = args.change.context(globals, &args.reason)?;
    let (outcome, delay) = request.run(&mut context).await?;
    let Some(at) = outcome.log_index().filter(|_| !args.no_wait) else {
        return outcome.and(format!("'quorumfence host show {host}' shows its progress")).print(globals.output);
    };
    let proof = order::wait(&mut context.client, host, at, delay, Power::Off).await?;
    print_change(globals.output, at, format!("{proof}; 'quorumfence host power on {host}' brings it back"))
}
