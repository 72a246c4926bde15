//! `quorumfence host reserve`

use quorumfence_machine::{Change, HostId, ServiceStep};
use quorumfence_node_client::Failure;
use quorumfence_node_client::view::print_change;
use quorumfence_proto::pb;

use super::super::super::Globals;
use crate::cli::dry_run::{DryRun, print_dry_run};
use crate::cli::request_id::RequestIdArgs;

/// Arguments of `host reserve`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The host. Its current instances stay. A segment with the recovery method auto never uses reserved hosts.
    host: HostId,
    /// End the reservation.
    #[arg(long)]
    end: bool,
    #[command(flatten)]
    request_id: RequestIdArgs,
    #[command(flatten)]
    dry_run: DryRun,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let Args { host, end, request_id, dry_run } = args;
    let (step, state) = if end { (ServiceStep::Unreserve, "not reserved") } else { (ServiceStep::Reserve, "reserved") };
    let mut client = globals.client()?;
    let change = Change::HostService { host: host.clone(), step };
    if dry_run.is_wanted {
        return print_dry_run(&mut client, globals, change).await;
    }
    let request = pb::HostReserveRequest {
        mutation: Some(request_id.mutation(&mut client, &change, "").await?),
        host: host.to_string(),
        end,
    };
    let reply = client.change(request, |mut client, request| async move { client.host_reserve(request).await }).await?;
    print_change(globals.output, reply.at, format!("host {host} is {state}"))
}
