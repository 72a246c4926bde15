//! BMCs of simulated hosts: each answers only during its host's enrolment, as if it then lost power.
//!
//! Enrolment logs in and rejects duplicate addresses, so each host has its own loopback address, relayed to one shared
//! `ipmi_sim`.

use std::convert::Infallible;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};

use quorumfence_node_client::{Exit, Failure};
use quorumfence_proto::pb;
use tokio::net::UdpSocket;
use tokio::sync::Mutex;

use crate::controllers::{Bmc, Controllers};

/// Of the first host's BMC. The others follow it, all with the port of `ipmi_sim`.
const FIRST_ADDRESS: Ipv4Addr = Ipv4Addr::new(127, 1, 0, 1);

/// More than any packet of a login has.
const DATAGRAM_BYTES_MAX: usize = 512;

/// As many BMCs as are asked for.
#[derive(Debug)]
pub(super) struct Bmcs {
    behind: Bmc,
    /// They stay bound: a closed port would fail fast instead of timing out, and another program could take it.
    silent: Mutex<Vec<std::net::UdpSocket>>,
}

impl Bmcs {
    pub(super) fn start(controllers: &Controllers) -> Result<Self, Failure> {
        Ok(Self { behind: controllers.start_bmc()?, silent: Mutex::default() })
    }

    /// Has one more BMC answer until `enrol` has ended. One at a time: `ipmi_sim` has few sessions.
    pub(super) async fn answer(
        &self,
        enrol: impl AsyncFnOnce(pb::ClearDevice) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let failed =
            |error: io::Error| Failure::new(Exit::Failed, "a simulated BMC cannot answer").because(Some(&error));
        let (access, mut silent) = (&self.behind.access, self.silent.lock().await);
        let number = u32::try_from(silent.len()).expect("hosts are counted in 32 bits");
        let address = SocketAddr::from((Ipv4Addr::from_bits(FIRST_ADDRESS.to_bits() + number), access.address.port()));
        let socket = UdpSocket::bind(address).await.map_err(failed)?;
        let device = pb::ClearDevice {
            driver: pb::Driver::Ipmi.into(),
            address: address.to_string(),
            user: access.user.clone(),
            password: access.password.clone(),
            // One simulator answers for all, with one UUID.
            bind_identity: true,
            ..Default::default()
        };
        tokio::select! {
            biased;
            enrolled = enrol(device) => enrolled?,
            Err(error) = relay(&socket, access.address) => return Err(failed(error)),
        }
        silent.push(socket.into_std().map_err(failed)?);
        Ok(())
    }
}

/// Relays requests to the BMC, and its replies to the most recent sender.
async fn relay(socket: &UdpSocket, bmc: SocketAddr) -> io::Result<Infallible> {
    let (mut datagram, mut caller) = ([0; DATAGRAM_BYTES_MAX], None);
    loop {
        let (bytes, from) = socket.recv_from(&mut datagram).await?;
        if from != bmc {
            caller = Some(from);
            socket.send_to(&datagram[..bytes], bmc).await?;
        } else if let Some(caller) = caller {
            socket.send_to(&datagram[..bytes], caller).await?;
        }
    }
}
