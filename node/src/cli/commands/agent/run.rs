//! `quorumfence agent run`

use std::path::PathBuf;

use quorumfence_node_client::{Exit, Failure};
use quorumfence_node_server::config;

use crate::cli::{Globals, paths};

/// Arguments of `agent run`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The agent's configuration.
    #[arg(long, value_name = "FILE", default_value = paths::AGENT_CONFIG)]
    config: PathBuf,
}

pub(super) async fn run(args: Args, _globals: &Globals) -> Result<(), Failure> {
    quorumfence_node_server::daemon::process::raise_file_limit();
    let config = config::Agent::load(&args.config).map_err(|error| Failure::of(Exit::Usage, &error))?;
    let running = quorumfence_node_server::daemon::agent::start(&config)
        .await
        .map_err(|error| Failure::of(Exit::Failed, &error))?;
    let ended = running.until_stopped(|| config::Agent::load(&args.config)).await;
    ended.map_err(|error| Failure::of(Exit::Failed, &error))
}
