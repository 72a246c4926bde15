//! Production environment: the real clock, network, database and devices.

pub(crate) mod devices;
pub(crate) mod failpoints;
mod hypervisor;
pub(crate) mod probes;

use quorumfence_drivers::hypervisor::nova::Nova;
use quorumfence_node_core::environment::{AgentEnvironment, Environment};
use quorumfence_raft::{Failpoint, Folder, Grpc, Rocks, SystemClock, TokioRuntime};

pub use self::devices::SealedDevices;
pub use self::hypervisor::HostHypervisor;
pub use self::probes::NetworkProbes;
use crate::agent_protocol::client::TlsLink;

/// The environment of the daemons.
#[derive(Debug)]
pub struct Production;

impl quorumfence_raft::Environment for Production {
    type Runtime = TokioRuntime;
    type Kv = Rocks;
    type Files = Folder;
    type Transport = Grpc;
    type Clock = SystemClock;

    fn pass(point: Failpoint) -> impl Future<Output = ()> + Send {
        failpoints::pass(point)
    }
}

impl Environment for Production {
    type Devices = SealedDevices;
    type Probes = NetworkProbes;
    type Evacuator = Nova;

    fn random() -> u64 {
        random_u64()
    }
}

impl AgentEnvironment for Production {
    type Runtime = TokioRuntime;
    type Clock = SystemClock;
    type Hypervisor = HostHypervisor;
    type Link = TlsLink;

    fn random() -> u64 {
        random_u64()
    }

    fn pass(point: Failpoint) -> impl Future<Output = ()> + Send {
        failpoints::pass(point)
    }
}

#[expect(clippy::disallowed_methods, reason = "this is the environment that others get their randomness from")]
fn random_u64() -> u64 {
    rand::random()
}
