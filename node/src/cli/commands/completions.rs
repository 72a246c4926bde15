//! `quorumfence completions`

use clap::CommandFactory;
use clap_complete::Shell;
use quorumfence_node_client::{Failure, output};

use super::super::Cli;

/// Arguments of `completions`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The shell to generate the script for.
    #[arg(value_enum)]
    shell: Shell,
}

pub(super) fn run(args: &Args) -> Result<(), Failure> {
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut Cli::command(), "quorumfence", &mut script);
    output::write(&String::from_utf8(script).expect("the names and helps of commands are text"))
}
