//! `quorumfence controller run`

use std::path::PathBuf;

use quorumfence_node_client::{Exit, Failure};
use quorumfence_node_server::config;

use crate::cli::{Globals, paths};

/// Arguments of `controller run`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The controller's configuration.
    #[arg(long, value_name = "FILE", default_value = paths::CONTROLLER_CONFIG)]
    config: PathBuf,
}

pub(super) async fn run(args: Args, _globals: &Globals) -> Result<(), Failure> {
    quorumfence_node_server::daemon::process::raise_file_limit();
    let config = config::Controller::load(&args.config).map_err(|error| Failure::of(Exit::Usage, &error))?;
    let ended = quorumfence_node_server::daemon::controller::run(&config, &args.config).await;
    ended.map_err(|error| Failure::of(Exit::Failed, &error))
}
