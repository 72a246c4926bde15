//! A controller limited to the first cluster version, for the rolling upgrade test (`tests/cli/upgrading.rs`). It is a
//! separate program, so that an installed controller has no option to lower its version.

use std::path::Path;

use anyhow::Context;
use quorumfence_machine::Version;
use quorumfence_node_server::{config, telemetry};

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    telemetry::start(telemetry::Format::Human);
    // As the product is called: controller run --config FILE
    let path = std::env::args().next_back().context("no configuration was named")?;
    let config = config::Controller::load(Path::new(&path))?;
    let running = quorumfence_node_server::daemon::controller::start_release(&config, Version::FIRST).await?;
    Ok(running.until_stopped(|| config::Controller::load(Path::new(&path))).await?)
}
