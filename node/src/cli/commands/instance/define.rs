//! `quorumfence instance define`

use std::path::PathBuf;

use quorumfence_drivers::hypervisor::definition::DEFINITION_BYTES_MAX;
use quorumfence_drivers::input;
use quorumfence_node_client::operation::guest::Define;
use quorumfence_node_client::{Exit, Failure};

use super::Guest;
use crate::cli::{ChangeArgs, Globals, ReasonArgs};

/// Arguments of `instance define`.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "The new definition may drop disks, media and devices, but add no storage. A parked guest is tried \
    again at once.\n\nExamples:\n  quorumfence instance define db db.xml"
)]
pub struct Args {
    /// The guest's name or UUID.
    instance: Guest,
    /// What 'instance export' has printed, with your corrections; - for standard input.
    file: PathBuf,
    #[command(flatten)]
    why: ReasonArgs,
    #[command(flatten)]
    change: ChangeArgs,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let definition = input::argument_text(&args.file, DEFINITION_BYTES_MAX as u64)
        .map_err(|error| Failure::new(Exit::Usage, format!("{} cannot be read: {error}", args.file.display())))?;
    let mut context = args.change.context(globals, args.why.as_str())?;
    Define { guest: args.instance, definition }.run(&mut context).await?.print(globals.output)
}
