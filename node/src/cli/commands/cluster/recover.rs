//! `quorumfence cluster recover`

use std::io::{self, ErrorKind};
use std::path::Path;

use quorumfence_node_client::{Exit, Failure};
use quorumfence_node_server::daemon::controller;
use quorumfence_raft::offline;

use super::super::store::StoreArgs;
use super::rebuild::{Rebuild, RebuildArgs};
use super::trust::TrustMode;
use crate::cli::{DryRun, Globals};

/// Where the old store is kept, below the data directory.
const OLD_STORE: &str = "store-before-recovery";

/// Where the next store is written, before it takes the old one's place.
const NEW_STORE: &str = "store-of-recovery";

/// Arguments of `cluster recover`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example, on controller-1 of three:\n  \
    quorumfence cluster recover --dead 2 --dead 3 --reason \"rack fire\"")]
pub struct Args {
    #[command(flatten)]
    store: StoreArgs,
    #[command(flatten)]
    options: RebuildArgs,
    #[command(flatten)]
    dry_run: DryRun,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let data_dir = &args.store.data_dir;
    let (kept, next) = (data_dir.join(OLD_STORE), data_dir.join(NEW_STORE));
    if kept.exists() {
        let message = format!(
            "{} is left from an earlier recovery, so nothing was done. Move it elsewhere; if that recovery was \
             interrupted and there is no other store, move it back to its place",
            kept.display()
        );
        return Err(Failure::new(Exit::Conflict, message));
    }
    let files = args.store.files()?;
    let known = offline::survivor(&files.place, &files.identity).map_err(|error| files.failure(&error))?;
    let rebuild = Rebuild::new(data_dir, known, TrustMode::SameCluster, &args.options)?;
    if args.dry_run.is_wanted {
        return rebuild.dry_run(&args.options).await?.print(globals.output);
    }
    rebuild.confirm(&args.options, "what is on this controller's disk", globals).await?;

    // The old store stays in place until the new one is complete.
    let store = rebuild.store.clone();
    let unchanged = |error: io::Error| {
        let message = format!("cannot write {}, so nothing was changed", next.display());
        Failure::new(Exit::Failed, message).because(Some(&error))
    };
    remove_leftovers(&next).map_err(unchanged)?;
    let reason = format!("went on with one controller, its quorum was lost: {}", args.options.reason);
    let rebuilt = rebuild.begin(&controller::place_in(&next), &args.options, reason).await?;
    exchange(&store, &kept, &next).map_err(|error| {
        let message = format!(
            "cannot move {} to {} and {} to its place; do it by hand",
            store.display(),
            kept.display(),
            next.display()
        );
        Failure::new(Exit::Failed, message).because(Some(&error))
    })?;
    rebuilt.print(globals)
}

/// Removes what an interrupted recovery wrote.
fn remove_leftovers(next: &Path) -> io::Result<()> {
    match std::fs::remove_dir_all(next) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
        Ok(()) | Err(_) => Ok(()),
    }
}

/// Swaps the stores. The old one is kept, as the only copy of the old cluster's data.
fn exchange(store: &Path, kept: &Path, next: &Path) -> io::Result<()> {
    std::fs::rename(store, kept)?;
    std::fs::rename(next, store)?;
    let parent = store.parent().expect("the store lies in the data directory");
    std::fs::File::open(parent)?.sync_all()
}
