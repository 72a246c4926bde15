//! The production controller inside the demo's process.
//!
//! Nothing here is generic, and the futures are boxed. Otherwise the demo would compile the controller again.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use quorumfence_drivers::lab::Laboratory;
use quorumfence_machine::{Actor, Change, Version};
use quorumfence_raft::{ProposeError, Replica};
use tokio::runtime::Runtime;
use tokio::sync::oneshot;

use super::{Error, start_production};
use crate::api::web::Backend;
use crate::config;
use crate::production::Production;

/// A handle of a controller that runs until its runtime is dropped.
#[derive(Debug)]
pub struct EmbeddedController {
    replica: Replica<Production>,
    backend: Arc<dyn Backend>,
}

impl EmbeddedController {
    /// Starts a controller that can also switch the BMCs of a laboratory. The result arrives once it has started.
    pub fn start(
        runtime: &Runtime,
        config: config::Controller,
        laboratory: Laboratory,
    ) -> oneshot::Receiver<Result<Self, Error>> {
        let (sender, receiver) = oneshot::channel();
        runtime.spawn(async move {
            match start_production(&config, Version::NEWEST, Some(laboratory)).await {
                Ok(running) => {
                    let handle = Self { replica: running.replica.clone(), backend: running.backend() };
                    if sender.send(Ok(handle)).is_ok() {
                        // This task owns the controller.
                        std::future::pending::<()>().await;
                    }
                }
                Err(error) => drop(sender.send(Err(error))),
            }
        });
        receiver
    }

    /// Returns this controller as a console sees it.
    pub fn backend(&self) -> Arc<dyn Backend> {
        Arc::clone(&self.backend)
    }

    /// Commits a change without the checks of the service layer.
    pub fn propose(&self, by: Actor, change: Change) -> BoxFuture<'static, Result<(), ProposeError>> {
        let replica = self.replica.clone();
        Box::pin(async move { replica.propose(by, None, change).await.map(drop) })
    }
}
