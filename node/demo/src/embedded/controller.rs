//! Controllers that run inside the demo's process.

use std::sync::Arc;

use quorumfence_drivers::hypervisor::nova::Nova;
use quorumfence_drivers::lab::{Laboratory, LaboratoryBmc};
use quorumfence_machine::{Device, Driver, HostId, Outcome, Refusal, Version};
use quorumfence_node_client::{Exit, Failure};
use quorumfence_node_core::environment::{Devices, Environment};
use quorumfence_node_server::api::web::Backend;
use quorumfence_node_server::config;
use quorumfence_node_server::daemon::controller::{DaemonEnvironment, start_with};
use quorumfence_node_server::production::NetworkProbes;
use quorumfence_raft::{Folder, Grpc, Replica, Rocks, SystemClock, TokioRuntime};
use tokio::runtime::Runtime;

/// Controllers on the laboratory's BMCs.
#[derive(Debug)]
pub(super) struct Simulated;

impl quorumfence_raft::Environment for Simulated {
    type Runtime = TokioRuntime;
    type Kv = Rocks;
    type Files = Folder;
    type Transport = Grpc;
    type Clock = SystemClock;
}

impl Environment for Simulated {
    type Devices = LaboratoryDevices;
    type Probes = NetworkProbes;
    type Evacuator = Nova;

    fn random() -> u64 {
        rand::random()
    }
}

#[derive(Debug, Clone)]
pub(super) struct LaboratoryDevices(pub(super) Laboratory);

impl Devices for LaboratoryDevices {
    type Device = LaboratoryBmc;

    fn device(&self, host: &HostId, device: &Device) -> Outcome<LaboratoryBmc> {
        match device.driver {
            Driver::Laboratory => Outcome::Observed(self.0.bmc(host)),
            Driver::Ipmi | Driver::Named => Outcome::Refused(Refusal::Unsupported),
        }
    }
}

/// Runs a controller in a runtime of its own until that is dropped.
pub(super) async fn launch<E: DaemonEnvironment>(
    runtime: &Runtime,
    config: config::Controller,
    devices: impl FnOnce(quorumfence_drivers::secret::ClusterKey) -> E::Devices + Send + 'static,
) -> Result<(Replica<E>, Arc<dyn Backend>), Failure> {
    let (sender, receiver) = tokio::sync::oneshot::channel();
    runtime.spawn(async move {
        let running = match start_with::<E>(&config, Version::NEWEST, devices).await {
            Ok(running) => running,
            Err(error) => {
                if sender.send(Err(Failure::of(Exit::Failed, &error))).is_err() {
                    tracing::debug!("the demo ended before its controller started");
                }
                return;
            }
        };
        if sender.send(Ok((running.controller().replica().clone(), running.backend()))).is_ok() {
            std::future::pending::<()>().await;
        }
        drop(running);
    });
    let lost = |error| Failure::new(Exit::Failed, "a controller ended at its start").because(Some(&error));
    receiver.await.map_err(lost)?
}
