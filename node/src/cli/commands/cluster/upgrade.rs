//! `quorumfence cluster upgrade`

use quorumfence_machine::LogIndex;
use quorumfence_node_client::output::Printed;
use quorumfence_node_client::{Failure, output};
use quorumfence_proto::pb;
use serde::Serialize;

use super::super::super::Globals;
use super::super::super::confirm::confirm_by_name;
use crate::cli::dry_run::{DryRun, dry_run_report};
use crate::cli::request_id::RequestIdArgs;

/// Arguments of `cluster upgrade`.
#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    dry_run: DryRun,
    #[command(flatten)]
    request_id: RequestIdArgs,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Upgrade {
    /// The current cluster version.
    cluster_version: u32,
    /// The entry that raised it; null if it was already current.
    log_index: Option<u64>,
}

impl Printed for Upgrade {
    const KIND: &'static str = "Upgrade";
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let mut client = globals.client()?;
    if args.dry_run.is_wanted {
        return dry_run_report(&mut client, pb::foresee_request::Wish::Upgrade(pb::Unit {}))
            .await?
            .print(globals.output);
    }
    let meaning = "This enables the features of the installed release. From then on no controller can go back to an \
                   older release.";
    let name = client.cluster_name().to_string();
    confirm_by_name(globals, &name, meaning)?;
    let mutation = args.request_id.mutation_to(&mut client, "cluster upgrade", "").await?;
    let reply = client.change(mutation, |mut client, request| async move { client.upgrade(request).await }).await?;
    let upgrade = Upgrade { cluster_version: reply.version, log_index: reply.at };
    output::print(globals.output, &[upgrade], |upgrades| upgrades.iter().map(text).collect())
}

fn text(upgrade: &Upgrade) -> String {
    let version = upgrade.cluster_version;
    match upgrade.log_index {
        Some(index) => format!("cluster version {version} is in force (log {})\n", LogIndex(index)),
        None => format!("cluster version {version} is in force, as before\n"),
    }
}
