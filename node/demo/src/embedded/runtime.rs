//! A runtime that can be killed like a process.

use std::time::Duration;

use quorumfence_node_client::{Exit, Failure};
use tokio::runtime::Runtime;
use tokio::task::block_in_place;

/// Longest wait for the end of a blocking call in a runtime that was killed.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);

/// A dedicated runtime. Dropping it kills all its tasks at once.
#[derive(Debug)]
pub(super) struct KillableRuntime(Option<Runtime>);

impl KillableRuntime {
    pub(super) fn new(name: &str) -> Result<Self, Failure> {
        let runtime =
            tokio::runtime::Builder::new_multi_thread().worker_threads(1).thread_name(name).enable_all().build();
        runtime.map(|runtime| Self(Some(runtime))).map_err(|error| Failure::of(Exit::Failed, &error))
    }

    pub(super) fn runtime(&self) -> &Runtime {
        self.0.as_ref().expect("it is taken only by drop")
    }
}

impl Drop for KillableRuntime {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            // Its files are about to be removed, so nothing of it may write any more.
            block_in_place(|| runtime.shutdown_timeout(SHUTDOWN_TIMEOUT));
        }
    }
}
