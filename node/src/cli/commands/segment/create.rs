//! `quorumfence segment create`

use quorumfence_machine::SegmentId;
use quorumfence_node_client::Failure;
use quorumfence_node_client::operation::segment::SegmentOperation;

use super::values::{self, PlacementArgs, ValueArgs};
use crate::cli::{ChangeArgs, Globals};

/// Arguments of `segment create`.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "A host that is only silent is fenced after --failure-threshold times --check-interval, 90s by default. Keep that \
                        longer than a reboot of your switches. A host whose BMC reads Off is recovered within seconds regardless.\n\n\
                        Example:\n  quorumfence segment create rack1 --check-interval 1m --power-on on"
)]
pub struct Args {
    /// The segment's name.
    segment: SegmentId,
    #[command(flatten)]
    values: ValueArgs,
    #[command(flatten)]
    placement: PlacementArgs,
    #[command(flatten)]
    change: ChangeArgs,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let values = values::given(args.values, args.placement);
    let mut context = args.change.context(globals, "")?;
    SegmentOperation::Create(values).run(&mut context, &args.segment).await?.print(globals.output)
}
