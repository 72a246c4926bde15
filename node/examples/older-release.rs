//! A controller of an older release, for the test of a rolling upgrade (`tests/cli/upgrading.rs`): this release's, which speaks the
//! first cluster version only. It is a program of its own, so that no installed controller can be told to speak less.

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
