//! `quorumfence cluster restore`

use std::path::PathBuf;

use quorumfence_node_client::{Exit, Failure};
use quorumfence_node_server::daemon::controller;

use super::backup;
use super::rebuild::{Rebuild, RebuildArgs};
use super::trust::TrustMode;
use crate::cli::{DryRun, Globals, paths};

/// Arguments of `cluster restore`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example, on controller-1 of three:\n  \
    quorumfence cluster restore cluster.backup --dead 2 --dead 3 --reason \"rack fire\"")]
pub struct Args {
    /// A file that 'quorumfence cluster backup' wrote.
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// A saved copy of one controller's data directory, with its identity and keys but without its store.
    #[arg(long, value_name = "DIR", default_value = paths::CONTROLLER_DIRECTORY)]
    data_dir: PathBuf,
    /// Use a new cluster id and a new CA. Every agent and operator must join again.
    #[arg(long)]
    new_cluster: bool,
    #[command(flatten)]
    options: RebuildArgs,
    #[command(flatten)]
    dry_run: DryRun,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let trust_mode = if args.new_cluster { TrustMode::NewCluster } else { TrustMode::SameCluster };
    let rebuild = Rebuild::new(&args.data_dir, backup::open(&args.file)?, trust_mode, &args.options)?;
    let place = controller::place_in(&rebuild.store);
    if args.dry_run.is_wanted {
        let report = rebuild.dry_run(&args.options).await?;
        place.require_empty().map_err(|error| Failure::of(Exit::Failed, &error))?;
        return report.print(globals.output);
    }
    rebuild.confirm(&args.options, "this backup", globals).await?;
    let how = if args.new_cluster { " as a new cluster" } else { "" };
    let reason = format!("restored from a backup{how}: {}", args.options.reason);
    rebuild.begin(&place, &args.options, reason).await?.print(globals)
}
