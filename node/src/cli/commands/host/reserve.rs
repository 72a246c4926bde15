//! `quorumfence host reserve`

use quorumfence_machine::{Change, HostId, ServiceStep};
use quorumfence_proto::pb;

use super::super::super::foresight::{DryRun, foresee};
use super::super::super::once::Once;
use super::super::super::view::print_change;
use super::super::super::{Failure, Globals};

/// Arguments of `host reserve`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The host. What runs there stays. A segment with the method auto never uses it.
    host: HostId,
    /// Make it an ordinary host.
    #[arg(long)]
    end: bool,
    #[command(flatten)]
    once: Once,
    #[command(flatten)]
    dry_run: DryRun,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let Args { host, end, once, dry_run } = args;
    let (step, words) = if end { (ServiceStep::Unreserve, "not reserved") } else { (ServiceStep::Reserve, "reserved") };
    let mut client = globals.client()?;
    let change = Change::HostService { host: host.clone(), step };
    if dry_run.is_wanted {
        return foresee(&mut client, globals, change).await;
    }
    let request = pb::HostReserveRequest {
        mutation: Some(once.mutation(&mut client, &change, "").await?),
        host: host.to_string(),
        end,
    };
    let reply = client.change(request, |mut client, request| async move { client.host_reserve(request).await }).await?;
    print_change(globals.output, reply.at, format!("host {host} is {words}"))
}
