//! `quorumfence host power`

use quorumfence_machine::{HostId, Power};
use quorumfence_node_client::operation::fence::PowerOn;
use quorumfence_node_client::output::columns::listing;
use quorumfence_node_client::view::power::readings;
use quorumfence_node_client::view::print_change;
use quorumfence_node_client::{Exit, Failure, output, rpc};
use quorumfence_proto::pb;

use super::fence;
use super::order;
use crate::cli::{ChangeArgs, Globals, ReasonArgs};

/// Subcommands.
#[derive(Debug, clap::Subcommand)]
pub enum Verb {
    /// Power a host on. It rejoins by itself.
    On(OnArgs),
    /// Cut the power of a host that runs no guests.
    Off(fence::OffArgs),
    /// Read the power at each of a host's fencing devices. Switches nothing.
    Status {
        /// The host.
        host: HostId,
    },
}

/// Arguments of `host power on`.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "After a fence, the power-on waits until no power-off order can still arrive (the setting late_delivery, 30s by \
                        default). That time is added to --timeout.\n\n\
                        Example:\n  quorumfence host power on host2"
)]
pub struct OnArgs {
    /// The host.
    host: HostId,
    /// Return once the order is committed, before the host reads On.
    #[arg(long)]
    no_wait: bool,
    /// Wait; this is the default.
    #[arg(long = "wait", overrides_with = "no_wait")]
    _wait: bool,
    #[command(flatten)]
    why: ReasonArgs,
    #[command(flatten)]
    change: ChangeArgs,
}

impl Verb {
    pub(super) async fn run(self, globals: &Globals) -> Result<(), Failure> {
        match self {
            Self::On(args) => on(args, globals).await,
            Self::Off(args) => fence::power_off(args, globals).await,
            Self::Status { host } => status(host, globals).await,
        }
    }
}

async fn on(args: OnArgs, globals: &Globals) -> Result<(), Failure> {
    let host = &args.host;
    let mut context = args.change.context(globals, args.why.as_str())?;
    let (outcome, delay) = PowerOn(host.clone()).run(&mut context).await?;
    if delay.0 > 0 {
        let seconds = delay.0.div_ceil(1000);
        let text = format!(
            "The power-on waits {seconds} s, because an earlier power-off order may still be delivered late.\n"
        );
        output::remark(globals.output, &text)?;
    }
    let Some(at) = outcome.log_index().filter(|_| !args.no_wait) else { return outcome.print(globals.output) };
    order::wait(&mut context.client, host, at, delay, Power::On).await?;
    print_change(globals.output, at, format!("host {host} is powered on; it rejoins by itself once its agent runs"))
}

async fn status(host: HostId, globals: &Globals) -> Result<(), Failure> {
    let mut client = globals.client()?.patient();
    let request = pb::HostRequest { host: host.to_string(), local: false };
    let reply = rpc!(client.read, fence_test, request)?;
    let readings = readings(&host, reply)?;
    output::print(globals.output, &readings, |readings| listing(globals.output, readings))?;
    if readings.iter().any(|reading| reading.cause.is_none()) {
        return Ok(());
    }
    Err(Failure::new(Exit::Held, format!("the power of host {host} is unknown: it has no fencing device that answers")))
}
