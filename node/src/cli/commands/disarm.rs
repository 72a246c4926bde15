//! `quorumfence disarm`

use quorumfence_machine::Millis;
use quorumfence_node_client::operation::arm::Disarm;
use quorumfence_node_client::{Failure, duration};

use crate::cli::{ChangeArgs, Globals};

/// Arguments of `disarm`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The reason, recorded with your name in the audit trail.
    #[arg(long)]
    reason: String,
    /// Re-arm automatically after this time, such as 2h. A change of leader can delay that, but never hastens it.
    #[arg(long = "for", value_name = "TIME", value_parser = duration::millis)]
    lasts: Option<Millis>,
    #[command(flatten)]
    change: ChangeArgs,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let mut context = args.change.context(globals, &args.reason)?;
    Disarm { lasts: args.lasts }.run(&mut context).await?.print(globals.output)
}
