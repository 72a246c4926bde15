//! Checks the addresses and ports on which a guest's consoles and serial ports listen.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, ToSocketAddrs, UdpSocket};

use roxmltree::Node;

use super::{Check, no, unknown, worst};
use crate::hypervisor::definition::{child, devices};

/// The state of a listening socket in `/proc/net/tcp`.
const LISTEN: &str = "0A";

pub(super) fn check(domain: Node<'_, '_>) -> Check {
    let mut results = Vec::new();
    for node in devices(domain).flat_map(|device| device.descendants()) {
        if node.has_tag_name("graphics") {
            let address = node.attribute("listen").or(child(node, "listen").and_then(|at| at.attribute("address")));
            let is_automatic = node.attribute("autoport") == Some("yes");
            let keys: &[&str] = if is_automatic { &["websocket"] } else { &["port", "tlsPort", "websocket"] };
            // libvirt reserves a console's port for all addresses.
            results.push(own_address(address).map(drop));
            results.extend(keys.iter().map(|key| check_port(Ipv4Addr::UNSPECIFIED.into(), node.attribute(*key))));
        } else if node.attribute("mode") == Some("bind") && node.has_attribute("service") {
            results
                .push(own_address(node.attribute("host")).and_then(|own| check_port(own, node.attribute("service"))));
        }
    }
    worst(results)
}

/// Binds the address with any port, so that no real start can find its own port taken by a check.
fn own_address(name: Option<&str>) -> Check<IpAddr> {
    let Some(name) = name.filter(|name| !name.is_empty()) else { return Ok(Ipv4Addr::UNSPECIFIED.into()) };
    let addresses = (name, 0).to_socket_addrs().or_else(|_| unknown(format!("the name {name} does not resolve")))?;
    match UdpSocket::bind(addresses.as_slice()).and_then(|socket| socket.local_addr()) {
        Ok(bound) => Ok(bound.ip()),
        Err(error) if error.kind() == io::ErrorKind::AddrNotAvailable => {
            no(format!("it listens on {name}, which is not an address of this host"))
        }
        Err(error) => unknown(format!("{name} cannot be bound: {error}")),
    }
}

fn check_port(address: IpAddr, port: Option<&str>) -> Check {
    // With -1, libvirt chooses one.
    let Some(Ok(port)) = port.map(str::parse::<u16>) else { return Ok(()) };
    let mut tables = std::fs::read_to_string("/proc/self/net/tcp")
        .or_else(|error| unknown(format!("its ports cannot be listed: {error}")))?;
    // A host may have no IPv6.
    tables += &std::fs::read_to_string("/proc/self/net/tcp6").unwrap_or_default();
    for taken in tables.lines().filter_map(listener).filter(|taken| taken.port() == port) {
        if taken.ip() == address || taken.ip().is_unspecified() || address.is_unspecified() {
            return no(format!("port {port} is taken"));
        }
    }
    Ok(())
}

/// Reads a line of the kernel's table, which prints an address as words in the machine's byte order.
fn listener(line: &str) -> Option<SocketAddr> {
    let [_, local, _, LISTEN, ..] = Vec::from_iter(line.split_whitespace())[..] else { return None };
    let (address, port) = local.split_once(':')?;
    let printed = hex::decode(address).ok()?;
    let bytes = Vec::from_iter(printed.as_chunks().0.iter().flat_map(|word| u32::from_be_bytes(*word).to_ne_bytes()));
    let address = match <[u8; 4]>::try_from(bytes) {
        Ok(short) => IpAddr::from(short),
        Err(long) => IpAddr::from(<[u8; 16]>::try_from(long).ok()?),
    };
    Some(SocketAddr::new(address, u16::from_str_radix(port, 16).ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_is_taken_only_at_its_address() {
        let socket = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let port = socket.local_addr().unwrap().port().to_string();
        let at = |address: &str| check_port(address.parse().unwrap(), Some(&port)).is_ok();
        assert_eq!(["127.0.0.1", "0.0.0.0", "127.0.0.77"].map(at), [false, false, true]);
    }
}
