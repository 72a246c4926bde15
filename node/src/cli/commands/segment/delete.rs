//! `quorumfence segment delete`

use quorumfence_machine::SegmentId;
use quorumfence_node_client::Failure;
use quorumfence_node_client::operation::segment::SegmentOperation;

use crate::cli::{ChangeArgs, Globals, ReasonArgs};

/// Arguments of `segment delete`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The segment. Take its hosts out first, with 'quorumfence host release'.
    segment: SegmentId,
    #[command(flatten)]
    why: ReasonArgs,
    #[command(flatten)]
    change: ChangeArgs,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let mut context = args.change.context(globals, args.why.as_str())?;
    SegmentOperation::Delete.run(&mut context, &args.segment).await?.print(globals.output)
}
