//! `quorumfence store compact`

use quorumfence_node_client::output::Printed;
use quorumfence_node_client::view::dry_run::DryRunReport;
use quorumfence_node_client::{Failure, output};
use quorumfence_raft::offline;
use serde::Serialize;

use super::StoreArgs;
use crate::cli::{DryRun, Globals};

/// Arguments of `store compact`.
#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    store: StoreArgs,
    #[command(flatten)]
    dry_run: DryRun,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Compaction {
    bytes_before: u64,
    bytes_after: u64,
}

impl Printed for Compaction {
    const KIND: &'static str = "Compaction";
}

pub(super) fn run(args: &Args, globals: &Globals) -> Result<(), Failure> {
    let files = args.store.files()?;
    if args.dry_run.is_wanted {
        let bytes = offline::may_compact(&files.place, &files.identity).map_err(|error| files.failure(&error))?;
        let step = format!("compact the database of {}, which has {bytes} bytes", files.description.controller);
        return DryRunReport { events: vec![step], next: Vec::new() }.print(globals.output);
    }
    let compacted = offline::compact(&files.place, &files.identity).map_err(|error| files.failure(&error))?;
    let compaction = Compaction { bytes_before: compacted.before, bytes_after: compacted.after };
    output::print(globals.output, &[compaction], |compactions| {
        let summary = |done: &Compaction| {
            let (before, after) = (done.bytes_before, done.bytes_after);
            format!("the database of {} had {before} bytes and has {after} bytes\n", files.description.controller)
        };
        compactions.iter().map(summary).collect()
    })
}
