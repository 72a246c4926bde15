//! `quorumfence host maintenance`

use quorumfence_machine::{Change, HostId};
use quorumfence_node_client::Failure;
use quorumfence_node_client::view::print_change;
use quorumfence_proto::pb;

use super::super::super::Globals;
use crate::cli::dry_run::{DryRun, print_dry_run};
use crate::cli::request_id::RequestIdArgs;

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
    #[arg(long)]
    reason: String,
    #[command(flatten)]
    request_id: RequestIdArgs,
    #[command(flatten)]
    dry_run: DryRun,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Switch {
    /// Begin: the host is not fenced automatically and gets no instance.
    On,
    /// End: the host can be fenced and get instances again.
    Off,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let mut client = globals.client()?;
    let reason = (args.switch == Switch::On).then(|| args.reason.clone());
    let change = Change::HostMaintenance { host: args.host.clone(), reason };
    if args.dry_run.is_wanted {
        return print_dry_run(&mut client, globals, change).await;
    }
    let request = pb::HostMaintenanceRequest {
        mutation: Some(args.request_id.mutation(&mut client, &change, &args.reason).await?),
        host: args.host.to_string(),
        start: args.switch == Switch::On,
    };
    let reply =
        client.change(request, |mut client, request| async move { client.host_maintenance(request).await }).await?;
    let message = match args.switch {
        Switch::On => format!("host {} is in maintenance: it is not fenced and gets no instance", args.host),
        Switch::Off => format!("host {} is out of maintenance", args.host),
    };
    print_change(globals.output, reply.at, message)
}
