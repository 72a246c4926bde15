//! `quorumfence disarm`

use std::time::Duration;

use quorumfence_machine::{Change, Millis, Version};
use quorumfence_node_client::view::print_change;
use quorumfence_node_client::{Failure, duration};
use quorumfence_proto::pb;

use super::super::Globals;
use super::status;
use crate::cli::dry_run::{DryRun, print_dry_run};
use crate::cli::request_id::RequestIdArgs;

/// Arguments of `disarm`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The reason, recorded with your name in the audit trail.
    #[arg(long)]
    reason: String,
    /// Re-arm automatically after this time, such as 2h. A change of leader can delay that, but never hastens it.
    #[arg(long = "for", value_name = "TIME", value_parser = duration::parse)]
    lasts: Option<Duration>,
    #[command(flatten)]
    request_id: RequestIdArgs,
    #[command(flatten)]
    dry_run: DryRun,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let Args { reason, lasts, request_id, dry_run } = args;
    let lasts_ms = lasts.map(|lasts| u64::try_from(lasts.as_millis()).expect("durations are limited to ten years"));
    let change = match lasts_ms {
        Some(lasts) => Change::DisarmFor { reason: reason.clone(), lasts: Millis(lasts) },
        None => Change::Disarm { reason: reason.clone() },
    };
    let mut client = globals.client()?;
    if dry_run.is_wanted {
        return print_dry_run(&mut client, globals, change).await;
    }
    let mutation = request_id.mutation(&mut client, &change, &reason).await?;
    let reply = match lasts_ms {
        Some(lasts_ms) => {
            let request = pb::DisarmForRequest { mutation: Some(mutation), lasts_ms };
            client.change(request, |mut client, request| async move { client.disarm_for(request).await }).await?
        }
        None => client.change(mutation, |mut client, request| async move { client.disarm(request).await }).await?,
    };
    let lasts = lasts_ms.map_or_else(String::new, |lasts| format!(" for {}", duration::written(lasts)));
    // Asked afterwards, so that nothing delays the disarm or makes it look failed.
    let decided = match status::cluster(&mut client).await {
        Ok(cluster) if cluster.version >= Version::PROTECTS_HOSTS => {
            "are paused, but a power-off already sent may still arrive"
        }
        Ok(_) => "are carried out, because pausing them needs cluster version 4",
        Err(_) => "are paused from cluster version 4 on; check with 'quorumfence fence status'",
    };
    let message = format!("the cluster starts no new fence{lasts}; those that are decided {decided}");
    print_change(globals.output, reply.at, message)
}
