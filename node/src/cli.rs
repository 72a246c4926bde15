//! Command line: parses the arguments, calls a controller and prints the result.
//!
//! Each command is one file below [`commands`]: its arguments with their help, then one function. Output is a table or,
//! with `-o json`, a document with a stable shape. Every failure says what happened, what it means and what to do, and
//! ends the process with an [`Exit`] code that scripts can rely on.

mod change;
pub mod commands;
mod confirm;
mod help;
pub mod listing;
mod paths;
#[cfg(test)]
mod reference;
mod service;
mod trail;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, SystemTime};

use clap::{CommandFactory, FromArgMatches, Parser};
use quorumfence_node_client::client::Client;
use quorumfence_node_client::output::Format;
use quorumfence_node_pki::operator;
use quorumfence_node_pki::operator::Context;
use quorumfence_node_server::telemetry;

use self::change::{ChangeArgs, DryRun};
use self::confirm::{ReasonArgs, confirm_by_name, require_terminal_or_yes};
use self::listing::{ListArgs, TableArgs, WatchArgs};
#[doc(hidden)]
pub use crate::released::command_line::*;

/// Set on each option, because `next_help_heading` would also apply to arguments that follow.
const GLOBAL_OPTIONS: &str = "Global options";

/// High availability for virtual machines: detects dead hosts by quorum, powers them off, and restarts their instances
/// elsewhere.
#[derive(Debug, Parser)]
#[command(name = "quorumfence", version, max_term_width = 100, propagate_version = true)]
#[command(after_help = "Exit codes: 0 ok; 1 failed; 2 usage; 3 not found; 4 refused by safety policy; \
                        5 time-out; 6 unreachable; 7 conflict.")]
pub struct Cli {
    #[command(flatten)]
    globals: Globals,
    #[command(subcommand)]
    command: commands::Command,
}

/// Options that every command takes.
#[derive(Debug, Clone, clap::Args)]
pub struct Globals {
    /// Output format.
    #[arg(short, long, global = true, value_enum, default_value_t = Format::Table, value_name = "FORMAT")]
    #[arg(help_heading = GLOBAL_OPTIONS)]
    pub output: Format,
    /// How long to retry or wait, such as 500ms, 30s or 5m.
    #[arg(long, global = true, value_parser = quorumfence_node_client::duration::parse, default_value = "30s", value_name = "TIME")]
    #[arg(help_heading = GLOBAL_OPTIONS)]
    pub timeout: Duration,
    /// Do not ask for confirmation.
    #[arg(long, global = true)]
    #[arg(help_heading = GLOBAL_OPTIONS)]
    pub yes: bool,
    /// The file with your certificate and the controllers' addresses [default: $QUORUMFENCE_CONTEXT or
    /// ~/.config/quorumfence/operator.toml].
    #[arg(long, global = true, value_name = "FILE")]
    #[arg(help_heading = GLOBAL_OPTIONS)]
    pub context: Option<PathBuf>,
    /// Format of the log lines on standard error.
    #[arg(long, global = true, value_enum, default_value_t = telemetry::Format::Human, value_name = "FORMAT")]
    #[arg(help_heading = GLOBAL_OPTIONS)]
    pub log: telemetry::Format,
}

impl Globals {
    /// Returns where the operator context is.
    pub fn context_path(&self) -> Result<PathBuf, Failure> {
        match &self.context {
            Some(path) => Ok(path.clone()),
            None => operator::default_path().map_err(|error| Failure::of(Exit::Usage, &error)),
        }
    }

    /// Returns a client of the cluster in the operator context.
    pub fn client(&self) -> Result<Client, Failure> {
        let path = self.context_path()?;
        let context = Context::load(&path).map_err(|error| Failure::of(Exit::Failed, &error))?;
        let identity = &context.identity;
        if let Some(ended) = identity.validity().ended(identity.peer(), SystemTime::now()) {
            return Err(Failure::of(Exit::Failed, &ended));
        }
        quorumfence_drivers::names::NAMES.keep_in(path.with_added_extension("addresses"));
        Ok(Client::new(context, path, self.timeout))
    }
}

/// Runs the program that the arguments ask for.
pub fn main() -> ExitCode {
    let arguments = Vec::from_iter(std::env::args_os());
    let arguments = help::for_arguments(Cli::command(), &arguments).get_matches_from(arguments);
    let cli = Cli::from_arg_matches(&arguments).unwrap_or_else(|error| error.exit());
    // The demo uses the terminal itself, and logs to a file.
    if !matches!(cli.command, commands::Command::Demo(_)) {
        telemetry::start(cli.globals.log);
    }
    quorumfence_node_server::daemon::process::forbid_core_dumps();
    let mut runtime = tokio::runtime::Builder::new_multi_thread();
    // With its LIFO slot, tokio runs a woken task before all queued ones, so proposals would never be batched.
    #[cfg(tokio_unstable)]
    runtime.disable_lifo_slot();
    let runtime = match runtime.enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return Failure::of(Exit::Failed, &error).report(),
    };
    let reports_own_progress = cli.command.reports_own_progress();
    let run = || runtime.block_on(cli.command.run(&cli.globals));
    let ended = if reports_own_progress { run() } else { output::progress::during(run) };
    match ended {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => failure.report(),
    }
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    #[test]
    fn the_arguments_do_not_contradict_each_other() {
        super::Cli::command().debug_assert();
    }
}
