//! `quorumfence-chaos replay`

use std::path::PathBuf;
use std::process::ExitCode;

use super::{case, run, say};

/// Arguments of `replay`.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// The case file.
    file: PathBuf,
    /// Prints every observation.
    #[arg(long)]
    trace: bool,
    /// Prints the result as one line of JSON.
    #[arg(long, conflicts_with = "trace")]
    json: bool,
    /// Writes the simulated Raft log, one entry per line, for the state machine's replay tests.
    #[arg(long, value_name = "FILE")]
    journal: Option<PathBuf>,
}

pub(crate) fn run(args: &Args) -> anyhow::Result<ExitCode> {
    case::watch_panics();
    let (ended, report) = case::judge(&case::read(&args.file)?)?;
    run::write_journal(args.journal.as_deref(), &ended.journal)?;
    if args.json {
        say(&(serde_json::to_string(&report)? + "\n"))?;
    } else {
        run::tell(&ended, &report, args.trace)?;
    }
    Ok(run::code(&report))
}
