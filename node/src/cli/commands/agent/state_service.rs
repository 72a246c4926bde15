//! `quorumfence agent state-service`

use std::path::Path;

use quorumfence_drivers::hypervisor::state_files::service::StateService;
use quorumfence_node_client::{Exit, Failure};
use quorumfence_node_server::daemon::process::notify_ready;

pub(super) fn run() -> Result<(), Failure> {
    let service = StateService::listen(Path::new("/")).map_err(|error| {
        Failure::new(Exit::Failed, "cannot open the socket in /run/quorumfence-state; run this once, and as root")
            .because(Some(&error))
    })?;
    notify_ready();
    service.serve()
}
