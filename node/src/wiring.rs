//! What production runs on: the only place that names the system's clock, network, database and devices together.

pub mod agent;
mod apart;
pub mod controller;
mod crowd;
mod devices;
pub mod dial;
mod door;
mod guard;
pub(crate) mod handshakes;
pub(crate) mod http;
mod https;
mod hypervisor;
mod link;
mod members;
mod ports;
pub(crate) mod probes;
pub mod process;
mod rate;
pub(crate) mod renewal;
mod secured;
mod service;
mod shutdown;
mod socket;
mod stalls;
pub mod testimony;
pub(crate) mod traces;

use quorumfence_drivers::hypervisor::nova::Nova;
use quorumfence_raft::{Folder, Grpc, Point, Rocks, SystemClock, TokioRuntime};

pub use self::devices::SealedDevices;
pub(crate) use self::door::STRANGER_TURNS;
pub use self::hypervisor::HostHypervisor;
pub use self::link::TlsLink;
pub use self::probes::NetworkProbes;
use crate::environment::{AgentEnvironment, Environment};

/// The real world.
#[derive(Debug)]
pub struct Production;

impl quorumfence_raft::Environment for Production {
    type Runtime = TokioRuntime;
    type Kv = Rocks;
    type Files = Folder;
    type Transport = Grpc;
    type Clock = SystemClock;

    fn pass(point: Point) -> impl Future<Output = ()> + Send {
        stalls::pass(point)
    }
}

impl Environment for Production {
    type Devices = SealedDevices;
    type Probes = NetworkProbes;
    type Evacuator = Nova;

    fn random() -> u64 {
        chance()
    }
}

impl AgentEnvironment for Production {
    type Runtime = TokioRuntime;
    type Clock = SystemClock;
    type Hypervisor = HostHypervisor;
    type Link = TlsLink;

    fn random() -> u64 {
        chance()
    }

    fn pass(point: Point) -> impl Future<Output = ()> + Send {
        stalls::pass(point)
    }
}

#[expect(clippy::disallowed_methods, reason = "this is the environment that others get their chance from")]
fn chance() -> u64 {
    rand::random()
}
