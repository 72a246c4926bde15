//! `quorumfence host maintenance`

use quorumfence_machine::HostId;
use quorumfence_node_client::Failure;
use quorumfence_node_client::operation::host::HostOperation;

use crate::cli::{ChangeArgs, Globals};

/// Arguments of `host maintenance`.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Guests stay where they are; 'quorumfence host drain' moves them first. A fence that is under way is paused and \
                        then withdrawn. The host does not count towards its segment's minimum of healthy hosts. \
                        'quorumfence host fence' and 'quorumfence host power' still work.\n\n\
                        When maintenance ends, a host that announced a stop gets its grace again. One that fell silent \
                        without announcing it is fenced at once, so wait until it is up.\n\n\
                        Example:\n  quorumfence host maintenance on host2 --reason \"new firmware\""
)]
pub struct Args {
    /// Whether the maintenance begins or ends.
    #[arg(value_enum)]
    switch: Switch,
    /// The host.
    host: HostId,
    /// The reason, recorded with your name in the audit trail.
    /// "on" needs one.
    #[arg(long, required_if_eq("switch", "on"))]
    reason: Option<String>,
    #[command(flatten)]
    change: ChangeArgs,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Switch {
    /// Begin: the host is not fenced automatically and gets no instance.
    On,
    /// End: the host can be fenced and get instances again.
    Off,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let operation = match args.switch {
        Switch::On => HostOperation::StartMaintenance,
        Switch::Off => HostOperation::EndMaintenance,
    };
    let mut context = args.change.context(globals, &args.reason.unwrap_or_default())?;
    operation.run(&mut context, &args.host).await?.print(globals.output)
}
