//! `quorumfence cluster upgrade`

use quorumfence_machine::LogIndex;
use quorumfence_node_client::operation::member::UpgradeCluster;
use quorumfence_node_client::output::Printed;
use quorumfence_node_client::{Failure, output};
use serde::Serialize;

use crate::cli::{ChangeArgs, Globals};

/// Arguments of `cluster upgrade`.
#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    change: ChangeArgs,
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
    let mut context = args.change.context(globals, "")?.identified_by("cluster upgrade");
    let (outcome, reply) = UpgradeCluster.run(&mut context).await?;
    let Some(reply) = reply else { return outcome.print(globals.output) };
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
