//! `quorumfence instance export`

use quorumfence_node_client::output::Printed;
use quorumfence_node_client::{Failure, output, rpc};
use serde::Serialize;

use super::Guest;
use crate::cli::Globals;

/// Arguments of `instance export`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The guest's name or UUID.
    instance: Guest,
    /// Read from one controller, without a quorum. The result may be out of date.
    #[arg(long)]
    local: bool,
}

#[derive(Debug, Serialize)]
struct Exported {
    name: String,
    definition: String,
}

impl Printed for Exported {
    const KIND: &'static str = "InstanceDefinition";
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let (mut client, request) = (globals.client()?, args.instance.request(args.local));
    let row = rpc!(client.read, instance_export, request)?;
    let text = format!("{}\n", row.definition.trim_end());
    output::print(globals.output, &[Exported { name: row.name, definition: row.definition }], |_| text)
}
