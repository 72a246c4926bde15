//! Test beds: a BMC in a process of its own, the machine behind it as three files, and a proxy in front of it.

use std::net::SocketAddr;

use quorumfence_drivers::fencing::conformance::{Bench, ImpairedBench, Impairment, Obedience, Order};
use quorumfence_drivers::fencing::ipmi::Bmc;
use quorumfence_drivers::order::DeviceAccess;
use quorumfence_drivers::secret::Secret;
use quorumfence_machine::{Power, SystemUuid};

use crate::peers::{Maker, Peer, uuid};
use crate::proxy::Proxy;

/// A BMC process and the machine behind it. The process ends with the bench.
pub(crate) struct BmcBench {
    maker: Maker,
    peer: Peer,
}

/// A bench behind a proxy that impairs the network.
pub(crate) struct ProxiedBench {
    bench: BmcBench,
    proxy: Proxy,
}

impl BmcBench {
    /// Starts a BMC whose machine is on, and waits until it answers.
    pub(crate) async fn start(maker: Maker) -> Self {
        Self { maker, peer: maker.start().await }
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.peer.address()
    }

    /// Returns an access to this BMC that works.
    pub(crate) fn access(&self) -> DeviceAccess {
        self.maker.access(&self.peer)
    }
}

impl Bench for BmcBench {
    type Device = Bmc;

    fn device(&self) -> Bmc {
        Bmc::new(self.access()).expect("the access is usable")
    }

    fn device_with_wrong_password(&self) -> Option<Bmc> {
        let access = DeviceAccess { password: Secret::new("guessed"), ..self.access() };
        Some(Bmc::new(access).expect("the access is usable"))
    }

    fn machine(&self) -> Option<SystemUuid> {
        Some(uuid())
    }

    fn switch(&self, power: Power) {
        self.peer.switch(power);
    }

    fn truth(&self) -> Power {
        self.peer.truth()
    }

    fn obedience(&self, obedience: Obedience) {
        self.peer.obedience(obedience);
    }

    fn orders(&self) -> Vec<Order> {
        self.peer.orders()
    }
}

impl ProxiedBench {
    pub(crate) async fn start(maker: Maker) -> Self {
        let bench = BmcBench::start(maker).await;
        let proxy = Proxy::start(bench.address()).await;
        Self { bench, proxy }
    }

    pub(crate) fn proxy(&self) -> &Proxy {
        &self.proxy
    }

    /// Returns an access through the proxy that works.
    pub(crate) fn access(&self) -> DeviceAccess {
        DeviceAccess { address: self.proxy.address().to_string(), ..self.bench.access() }
    }
}

impl Bench for ProxiedBench {
    type Device = Bmc;

    fn device(&self) -> Bmc {
        Bmc::new(self.access()).expect("the access is usable")
    }

    fn device_with_wrong_password(&self) -> Option<Bmc> {
        let access = DeviceAccess { password: Secret::new("guessed"), ..self.access() };
        Some(Bmc::new(access).expect("the access is usable"))
    }

    fn machine(&self) -> Option<SystemUuid> {
        self.bench.machine()
    }

    fn switch(&self, power: Power) {
        self.bench.switch(power);
    }

    fn truth(&self) -> Power {
        self.bench.truth()
    }

    fn obedience(&self, obedience: Obedience) {
        self.bench.obedience(obedience);
    }

    fn orders(&self) -> Vec<Order> {
        self.bench.orders()
    }
}

impl ImpairedBench for ProxiedBench {
    fn impairment(&self, impairment: Impairment) {
        self.proxy.impairment(impairment);
    }

    fn logins(&self) -> usize {
        self.proxy.count(crate::proxy::RAKP_1)
    }
}
