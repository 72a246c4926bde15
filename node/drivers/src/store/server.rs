//! Check of a server of network disks other than Ceph: whether it accepts a connection.

use std::net::{TcpStream, ToSocketAddrs};

use quorumfence_machine::StoreReading;
use quorumfence_machine::address::split_endpoint;

use super::{ANSWER_TIMEOUT, failed, unchecked};

pub(super) fn check(protocol: &str, addresses: &[String]) -> StoreReading {
    if protocol == "nbd" {
        return unchecked("an NBD server may take only one client, so the agent does not connect to it");
    }
    let mut reading = unchecked("its definition names no port");
    // One server that is down must leave time for the others.
    let timeout = ANSWER_TIMEOUT / u32::try_from(addresses.len() + 1).unwrap_or(u32::MAX);
    for address in addresses.iter().filter(|address| split_endpoint(address).is_some()) {
        let Ok(resolved) = address.to_socket_addrs() else {
            reading = failed(format!("{address} cannot be resolved"));
            continue;
        };
        for socket in resolved {
            match TcpStream::connect_timeout(&socket, timeout) {
                // The definition names the disk on that server, and is the same on each host.
                Ok(_) => return StoreReading::identified(addresses.join(", ")),
                Err(error) => reading = failed(error.to_string()),
            }
        }
    }
    reading
}
