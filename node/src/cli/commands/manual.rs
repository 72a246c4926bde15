//! `quorumfence manual`

use std::path::PathBuf;

use clap::CommandFactory;
use quorumfence_node_client::{Exit, Failure, output};

use super::super::Cli;

/// Arguments of `manual`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Where the pages go, such as /usr/local/share/man/man1. Pages of the same name are replaced.
    #[arg(value_name = "DIR")]
    directory: PathBuf,
}

pub(super) fn run(args: &Args) -> Result<(), Failure> {
    let place = args.directory.display();
    let unwritten = |error: std::io::Error| {
        Failure::new(Exit::Failed, format!("cannot write the manual's pages to {place}; name another directory"))
            .because(Some(&error))
    };
    std::fs::create_dir_all(&args.directory).map_err(unwritten)?;
    clap_mangen::generate_to(Cli::command(), &args.directory).map_err(unwritten)?;
    output::write(&format!("The manual's pages are in {place}; 'man quorumfence' finds them in a man1 directory.\n"))
}
