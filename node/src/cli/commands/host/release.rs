//! `quorumfence host release`

use quorumfence_machine::{Change, HostId};
use quorumfence_node_client::Failure;
use quorumfence_node_client::view::print_change;
use quorumfence_proto::pb;

use super::super::super::Globals;
use super::super::super::confirm::{ReasonArgs, confirm_by_name};
use crate::cli::dry_run::{DryRun, print_dry_run};
use crate::cli::request_id::RequestIdArgs;

/// Arguments of `host release`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The host. Refused while it is lost or its instances are being recovered.
    host: HostId,
    #[command(flatten)]
    why: ReasonArgs,
    #[command(flatten)]
    request_id: RequestIdArgs,
    #[command(flatten)]
    dry_run: DryRun,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let Args { host, why, request_id, dry_run } = args;
    let mut client = globals.client()?;
    let change = Change::HostRelease { host: host.clone() };
    if dry_run.is_wanted {
        return print_dry_run(&mut client, globals, change).await;
    }
    let meaning = format!(
        "When host {host} dies, it will not be fenced and its instances will not be recovered. Its fencing devices \
         and their passwords are forgotten."
    );
    confirm_by_name(globals, host.as_str(), &meaning)?;
    let request = pb::HostReleaseRequest {
        mutation: Some(request_id.mutation(&mut client, &change, why.as_str()).await?),
        host: host.to_string(),
    };
    let reply = client.change(request, |mut client, request| async move { client.host_release(request).await }).await?;
    print_change(globals.output, reply.at, format!("host {host} is in no segment, and is no longer monitored"))
}
