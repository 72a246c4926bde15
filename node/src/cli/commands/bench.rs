//! `quorumfence bench`: latency, throughput and scale benchmarks.

mod commit;
mod hosts;

use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};
use quorumfence_node_client::Failure;
use quorumfence_node_demo::bench::hosts::worker;

use crate::cli::Globals;

/// What to measure.
#[derive(Debug, clap::Subcommand)]
pub enum Verb {
    /// Measure commits and linearizable reads, which change nothing.
    ///
    /// Each commit revokes a join token that does not exist: it is written to the log, synced by a quorum, applied and
    /// refused. All that remains is one request record for each client, which expires by itself.
    Commit(commit::Args),
    /// Measure the controllers' load and detection time with simulated hosts.
    ///
    /// Runs three temporary controllers on this machine; no other cluster is touched. Each host joins, is enrolled, and
    /// sends one heartbeat a second to each controller over its own connections. Nothing is powered off. The simulated
    /// agents share this machine, so the results are valid only while it has idle cores.
    Hosts(hosts::Args),
    /// Run simulated agents for `bench hosts`.
    #[command(hide = true)]
    Agents,
}

impl Verb {
    pub(super) async fn run(self, globals: &Globals) -> Result<(), Failure> {
        match self {
            Self::Commit(args) => commit::run(args, globals).await,
            Self::Hosts(args) => hosts::run(args, globals).await,
            Self::Agents => worker::run().await,
        }
    }
}

/// Starts a progress bar on standard error, if that is a terminal.
fn progress(what: &'static str, steps: u64) -> ProgressBar {
    let style = ProgressStyle::with_template("{prefix} {bar:24} {msg}").expect("the template is well formed");
    let bar = ProgressBar::new(steps).with_finish(ProgressFinish::AndClear);
    bar.with_style(style.progress_chars("##-")).with_prefix(what)
}

/// Formats microseconds as milliseconds.
fn millis(micros: u128) -> String {
    format!("{}.{:02} ms", micros / 1000, micros % 1000 / 10)
}
