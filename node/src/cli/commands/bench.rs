//! `quorumfence bench`: how fast a cluster is, and what it bears.

mod commit;
mod hosts;

use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};
use quorumfence_node_client::Failure;
use quorumfence_node_demo::bench::hosts::worker;

use super::super::Globals;

/// What to measure.
#[derive(Debug, clap::Subcommand)]
pub enum Verb {
    /// Measure commits and linearizable reads, which change nothing.
    ///
    /// A commit asks to revoke a join token that nobody made: it is written to the log, synced by a quorum, applied and refused.
    /// The cluster remembers one answered request for each client, and forgets it again by itself.
    Commit(commit::Args),
    /// Measure what simulated hosts cost, and how soon a silent one is missed.
    ///
    /// Starts three controllers of its own on this machine, and ends them again; no other cluster is touched. Each host joins,
    /// is enrolled, and sends one heartbeat a second to each controller over connections of its own. Nothing is switched
    /// off. The simulated agents share the machine: what is measured holds while cores are left idle.
    Hosts(hosts::Args),
    /// Play the agents that `bench hosts` hands over.
    #[command(hide = true)]
    Agents,
}

impl Verb {
    pub(super) async fn run(self, globals: &Globals) -> Result<(), Failure> {
        match self {
            Self::Commit(args) => commit::run(args, globals).await,
            Self::Hosts(args) => hosts::run(args, globals).await,
            Self::Agents => worker::obey().await,
        }
    }
}

/// Begins a line on standard error that changes, where that is a terminal.
fn progress(what: &'static str, steps: u64) -> ProgressBar {
    let style = ProgressStyle::with_template("{prefix} {bar:24} {msg}").expect("the template is well formed");
    let bar = ProgressBar::new(steps).with_finish(ProgressFinish::AndClear);
    bar.with_style(style.progress_chars("##-")).with_prefix(what)
}

/// Returns a time as people read it.
fn millis(micros: u128) -> String {
    format!("{}.{:02} ms", micros / 1000, micros % 1000 / 10)
}
