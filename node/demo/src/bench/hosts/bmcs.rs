//! BMCs of simulated hosts: each answers until its host is silenced, as if both had then lost power.
//!
//! Enrolment logs in and rejects duplicate addresses, so each host has its own loopback address, relayed to one shared
//! `ipmi_sim`.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use quorumfence_machine::HostId;
use quorumfence_node_client::{Exit, Failure};
use quorumfence_proto::pb;
use tokio::net::UdpSocket;
use tokio::sync::Mutex;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::controllers::{Bmc, Controllers};

/// Of the first host's BMC. The others follow it, all with the port of `ipmi_sim`.
const FIRST_ADDRESS: Ipv4Addr = Ipv4Addr::new(127, 1, 0, 1);

/// More than any packet of IPMI has.
const DATAGRAM_BYTES_MAX: usize = 512;

/// A controller has repeated its request by then.
const REPLY_TIMEOUT: Duration = Duration::from_secs(2);

/// As many BMCs as are asked for.
#[derive(Debug)]
pub(super) struct Bmcs {
    behind: Bmc,
    relays: Mutex<BTreeMap<HostId, Relay>>,
}

#[derive(Debug)]
struct Relay {
    /// It stays bound: a closed port would fail fast instead of timing out, and another program could take it.
    _socket: Arc<UdpSocket>,
    task: JoinSet<io::Result<Infallible>>,
}

impl Bmcs {
    pub(super) fn start(controllers: &Controllers) -> Result<Self, Failure> {
        Ok(Self { behind: controllers.start_bmc()?, relays: Mutex::default() })
    }

    /// Starts a host's BMC, and has `enrol` log in to it. One at a time: `ipmi_sim` has few sessions.
    pub(super) async fn add(
        &self,
        host: &HostId,
        enrol: impl AsyncFnOnce(pb::ClearDevice) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let failed =
            |error: io::Error| Failure::new(Exit::Failed, "a simulated BMC cannot answer").because(Some(&error));
        let access = &self.behind.access;
        let mut relays = self.relays.lock().await;
        let number = u32::try_from(relays.len()).expect("hosts are counted in 32 bits");
        let address = SocketAddr::from((Ipv4Addr::from_bits(FIRST_ADDRESS.to_bits() + number), access.address.port()));
        let socket = Arc::new(UdpSocket::bind(address).await.map_err(failed)?);
        let mut task = JoinSet::new();
        task.spawn(relay(Arc::clone(&socket), access.address));
        relays.insert(host.clone(), Relay { _socket: socket, task });
        let device = pb::ClearDevice {
            driver: pb::Driver::Ipmi.into(),
            address: address.to_string(),
            user: access.user.clone(),
            password: access.password.clone(),
            // One simulator answers for all, with one UUID.
            bind_identity: true,
            ..Default::default()
        };
        enrol(device).await
    }

    pub(super) async fn silence(&self, hosts: &[HostId]) {
        let mut relays = self.relays.lock().await;
        for host in hosts {
            if let Some(relay) = relays.get_mut(host) {
                relay.task.abort_all();
            }
        }
    }
}

/// Relays requests to the BMC, for several controllers at once.
async fn relay(socket: Arc<UdpSocket>, bmc: SocketAddr) -> io::Result<Infallible> {
    let mut datagram = [0; DATAGRAM_BYTES_MAX];
    let mut exchanges = FuturesUnordered::new();
    loop {
        tokio::select! {
            received = socket.recv_from(&mut datagram) => {
                let (bytes, caller) = received?;
                exchanges.push(timeout(REPLY_TIMEOUT, exchange(&socket, datagram[..bytes].to_vec(), caller, bmc)));
            }
            Some(_) = exchanges.next() => {}
        }
    }
}

/// Each request has a socket of its own, which tells whose the reply is.
async fn exchange(socket: &UdpSocket, request: Vec<u8>, caller: SocketAddr, bmc: SocketAddr) -> io::Result<()> {
    let to_bmc = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).await?;
    to_bmc.send_to(&request, bmc).await?;
    let mut reply = [0; DATAGRAM_BYTES_MAX];
    let bytes = to_bmc.recv(&mut reply).await?;
    socket.send_to(&reply[..bytes], caller).await.map(drop)
}
