//! `quorumfence-chaos`: breaks simulated clusters until a promise breaks.

use std::io::{self, Write};
use std::process::ExitCode;

use clap::{Parser, Subcommand};

mod cli;

/// Injects faults into Quorumfence clusters and checks the safety and liveness promises.
#[derive(Debug, Parser)]
#[command(name = "quorumfence-chaos", version)]
struct Arguments {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// Runs many simulated seeds, each in its own process, and stops at the first violation.
    Sim(cli::sweep::Args),
    /// Runs one seed or scenario, or checks a running cluster.
    Run(cli::run::Args),
    /// Runs a case file that `sim`, `soak` or `shrink` saved.
    Replay(cli::replay::Args),
    /// Reduces a failing run to the fewest faults that still cause the violation.
    Shrink(cli::shrink::Args),
    /// Runs scenarios and compares their logs with the expected ones.
    #[command(alias = "stories")]
    Scenarios(cli::scenarios::Args),
    /// Model-checks the fencing protocol within bounds, optionally without one guard.
    Model(cli::model::Args),
    /// Runs new seeds until the time is up or a promise is violated.
    Soak(cli::soak::Args),
    /// Renders the timeline of a run as one HTML page.
    Report(cli::report::Args),
    /// Builds a copy of the tree with known bugs (mutants), and measures how soon each is detected.
    Mutants(cli::mutants::Args),
    /// Runs a seed with lying hardware, which the checkers must detect; `sim` runs every canary first.
    Canary(cli::canary::Args),
}

fn main() -> ExitCode {
    let verb = Arguments::parse().verb;
    match std::panic::catch_unwind(|| run(verb)) {
        Ok(Ok(code)) => code,
        Ok(Err(error)) => {
            tell(&format!("error: {error:#}"));
            ExitCode::from(2)
        }
        Err(_) => {
            for panic in cli::case::panics() {
                tell(&format!("error: the harness itself {panic}"));
            }
            ExitCode::from(101)
        }
    }
}

fn run(verb: Verb) -> anyhow::Result<ExitCode> {
    match verb {
        Verb::Sim(args) => cli::sweep::run(&args),
        Verb::Run(args) => cli::run::run(&args),
        Verb::Replay(args) => cli::replay::run(&args),
        Verb::Shrink(args) => cli::shrink::run(&args),
        Verb::Scenarios(args) => cli::scenarios::run(&args),
        Verb::Model(args) => cli::model::run(&args),
        Verb::Soak(args) => cli::soak::run(&args),
        Verb::Report(args) => cli::report::run(&args),
        Verb::Mutants(args) => cli::mutants::run(&args),
        Verb::Canary(args) => cli::canary::run(&args),
    }
}

/// A standard error that went away changes nothing about the exit code.
fn tell(what: &str) {
    drop(writeln!(io::stderr(), "{what}"));
}
