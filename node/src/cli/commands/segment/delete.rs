//! `quorumfence segment delete`

use quorumfence_machine::SegmentId;
use quorumfence_node_client::Failure;
use quorumfence_node_client::operation::segment::SegmentOperation;

use super::super::super::Globals;
use super::super::super::confirm::ReasonArgs;
use crate::cli::dry_run::DryRun;
use crate::cli::request_id::RequestIdArgs;

/// Arguments of `segment delete`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The segment. Take its hosts out first, with 'quorumfence host release'.
    segment: SegmentId,
    #[command(flatten)]
    why: ReasonArgs,
    #[command(flatten)]
    request_id: RequestIdArgs,
    #[command(flatten)]
    dry_run: DryRun,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let mut context = args.request_id.context(globals, &args.dry_run, args.why.as_str())?;
    SegmentOperation::Delete.run(&mut context, &args.segment).await?.print(globals.output)
}
