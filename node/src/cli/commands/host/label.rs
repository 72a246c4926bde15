//! `quorumfence host label`

use quorumfence_machine::{HostId, LabelText};
use quorumfence_node_client::Failure;
use quorumfence_node_client::operation::label::{self, LabelOperation};

use crate::cli::{ChangeArgs, Globals, ReasonArgs};

/// Arguments of `host label`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Its other labels stay.\n\nExample:\n  quorumfence host label host1 rack=a licence=oracle")]
pub struct Args {
    /// The host.
    host: HostId,
    /// The labels to set.
    #[arg(value_name = "KEY=VALUE", value_delimiter = ',', required_unless_present = "remove")]
    labels: Vec<String>,
    /// Remove the label with this key; may be repeated.
    #[arg(long, value_name = "KEY", value_delimiter = ',', value_parser = LabelText::typed)]
    remove: Vec<LabelText>,
    #[command(flatten)]
    why: ReasonArgs,
    #[command(flatten)]
    change: ChangeArgs,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let operation = LabelOperation::Edit { set: label::parse(&args.labels)?, remove: args.remove };
    let mut context = args.change.context(globals, args.why.as_str())?;
    operation.run(&mut context, &args.host).await?.print(globals.output)
}
