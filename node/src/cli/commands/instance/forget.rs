//! `quorumfence instance forget`

use quorumfence_machine::{Change, Instance};
use quorumfence_node_client::Failure;
use quorumfence_node_client::view::print_change;
use quorumfence_proto::pb;

use super::Guest;
use crate::cli::Globals;
use crate::cli::confirm::confirm_by_name;
use crate::cli::dry_run::{DryRun, print_dry_run};
use crate::cli::request_id::RequestIdArgs;

/// Arguments of `instance forget`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The guest's name or UUID.
    instance: Guest,
    /// The reason, recorded with your name in the audit trail.
    #[arg(long)]
    reason: Option<String>,
    #[command(flatten)]
    request_id: RequestIdArgs,
    #[command(flatten)]
    dry_run: DryRun,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let mut client = globals.client()?;
    let Instance { id, name, .. } = args.instance.find(&mut client).await?;
    let change = Change::InstanceForget { instance: id };
    if args.dry_run.is_wanted {
        return print_dry_run(&mut client, globals, change).await;
    }
    let meaning = format!("The cluster deletes its copy of the definition of {name}, which 'instance export' prints.");
    confirm_by_name(globals, &name, &meaning)?;
    let mutation = args.request_id.mutation(&mut client, &change, &args.reason.unwrap_or_default()).await?;
    let request = pb::InstanceForgetRequest { mutation: Some(mutation), instance: id.0.into() };
    let reply =
        client.change(request, |mut client, request| async move { client.instance_forget(request).await }).await?;
    print_change(globals.output, reply.at, format!("{name} is forgotten; nothing was changed on any host"))
}
