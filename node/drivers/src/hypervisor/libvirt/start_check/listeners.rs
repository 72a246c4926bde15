//! Checks the addresses and ports on which a guest's consoles and serial ports listen, and the local sockets to which they connect.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, ToSocketAddrs, UdpSocket};
use std::time::{Duration, Instant};

use roxmltree::Node;

use super::{Check, no, unknown, worst};
use crate::hypervisor::definition::{child, devices};

/// States of a socket in `/proc/net/tcp`.
const LISTEN: &str = "0A";
const TIME_WAIT: &str = "06";

/// libvirt gives a console with `autoport` the lowest free port from this one on.
const FIRST_AUTOMATIC_PORT: u16 = 5900;

/// Every guest that may come to this host is checked again within this time.
const CHECK_INTERVAL_MAX: Duration = Duration::from_secs(360);

/// The consoles with `autoport` of the guests that were checked here, by UUID. A recovery may start those first.
#[derive(Debug, Default)]
pub(super) struct AutomaticPorts(BTreeMap<String, (Instant, usize)>);

impl AutomaticPorts {
    /// Notes a guest's automatic ports, and checks that those of the others cannot take its fixed ones.
    pub(super) fn check(&mut self, domain: Node<'_, '_>) -> Check {
        let consoles = devices(domain).filter(|device| device.has_tag_name("graphics"));
        let (automatic, fixed): (Vec<_>, Vec<_>) =
            consoles.partition(|console| console.attribute("autoport") == Some("yes"));
        let uuid = child(domain, "uuid").and_then(|uuid| uuid.text()).unwrap_or_default();
        let now = Instant::now();
        self.0.retain(|_, (checked, _)| now - *checked < CHECK_INTERVAL_MAX);
        self.0.insert(uuid.into(), (now, automatic.len()));

        let ports = fixed.iter().filter_map(|console| console.attribute("port")?.parse::<u16>().ok());
        let Some(port) = ports.filter(|port| *port >= FIRST_AUTOMATIC_PORT).min() else { return Ok(()) };
        let below = FIRST_AUTOMATIC_PORT..port;
        let taken = sockets(|state| state == LISTEN)?.iter().filter(|socket| below.contains(&socket.port())).count();
        let coming: usize = self.0.values().map(|(_, count)| count).sum();
        if coming > 0 && taken + coming > below.len() {
            return unknown(format!(
                "libvirt may give port {port} to another recovered guest first; use autoport, or a much higher port"
            ));
        }
        Ok(())
    }
}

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
        } else if node.attribute("mode") == Some("connect") {
            results.push(check_peer(node));
        }
    }
    let options = domain.descendants().filter(|node| node.has_tag_name("arg")).filter_map(|arg| arg.attribute("value"));
    for forward in options.flat_map(|option| option.split(',')).filter_map(|part| part.strip_prefix("hostfwd=")) {
        if let ["tcp" | "", address, port, ..] = Vec::from_iter(forward.split([':', '-']))[..] {
            results.push(own_address(Some(address)).and_then(|own| check_port(own, Some(port))));
        }
    }
    worst(results)
}

/// Checks that something listens where QEMU would connect to on this host. It makes no connection itself.
fn check_peer(source: Node<'_, '_>) -> Check {
    if child(source, "reconnect").is_some_and(|reconnect| reconnect.attribute("enabled") == Some("yes")) {
        return Ok(());
    }
    if let Some(path) = source.attribute("path") {
        let table = std::fs::read("/proc/self/net/unix")
            .or_else(|error| unknown(format!("its sockets cannot be listed: {error}")))?;
        // It may have been bound under another name of its folder, such as /var/run.
        let name = format!("/{}", path.rsplit('/').next().unwrap_or(path));
        if !String::from_utf8_lossy(&table).lines().any(|line| line.ends_with(&name)) {
            // A program in a container has another table.
            return unknown(format!("no program is seen to listen on {path}"));
        }
    } else if source.parent().and_then(|device| device.attribute("type")) == Some("tcp")
        && let Some(Ok(port)) = source.attribute("service").map(str::parse::<u16>)
        && own_address(source.attribute("host")).is_ok()
        && sockets(|state| state == LISTEN)?.iter().all(|socket| socket.port() != port)
    {
        return no(format!("it connects to port {port} of its host, on which nothing listens"));
    }
    Ok(())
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
    // An outgoing connection holds its own port too.
    for taken in sockets(|state| state != TIME_WAIT)?.into_iter().filter(|taken| taken.port() == port) {
        if taken.ip() == address || taken.ip().is_unspecified() || address.is_unspecified() {
            return no(format!("port {port} is taken"));
        }
    }
    Ok(())
}

/// Returns the local addresses of the TCP sockets in some states.
fn sockets(is_meant: fn(&str) -> bool) -> Check<Vec<SocketAddr>> {
    let mut tables = std::fs::read_to_string("/proc/self/net/tcp")
        .or_else(|error| unknown(format!("its ports cannot be listed: {error}")))?;
    // A host may have no IPv6.
    tables += &std::fs::read_to_string("/proc/self/net/tcp6").unwrap_or_default();
    Ok(tables.lines().filter_map(socket).filter(|(_, state)| is_meant(state)).map(|(address, _)| address).collect())
}

/// Reads a line of the kernel's table, which prints an address as words in the machine's byte order.
fn socket(line: &str) -> Option<(SocketAddr, &str)> {
    let [_, local, _, state, ..] = Vec::from_iter(line.split_whitespace())[..] else { return None };
    let (address, port) = local.split_once(':')?;
    let printed = hex::decode(address).ok()?;
    let bytes = Vec::from_iter(printed.as_chunks().0.iter().flat_map(|word| u32::from_be_bytes(*word).to_ne_bytes()));
    let address = match <[u8; 4]>::try_from(bytes) {
        Ok(short) => IpAddr::from(short),
        Err(long) => IpAddr::from(<[u8; 16]>::try_from(long).ok()?),
    };
    Some((SocketAddr::new(address, u16::from_str_radix(port, 16).ok()?), state))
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

    fn is_yes(check: impl FnOnce(Node<'_, '_>) -> Check, devices: &str) -> bool {
        let text = format!("<domain><uuid>{}</uuid><devices>{devices}</devices></domain>", devices.len());
        check(roxmltree::Document::parse(&text).unwrap().root_element()).is_ok()
    }

    #[test]
    fn outgoing_connections_and_forwarded_ports_count_and_a_peer_must_listen() {
        let server = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let client = std::net::TcpStream::connect(server.local_addr().unwrap()).unwrap();
        let [listening, outgoing] = [server.local_addr(), client.local_addr()].map(|address| address.unwrap().port());
        assert!(!is_yes(check, &format!("<graphics port='{outgoing}'/>")));
        assert!(!is_yes(check, &format!("<arg value='user,id=n,hostfwd=tcp::{listening}-:22'/>")));
        let serial =
            |port| format!("<serial type='tcp'><source mode='connect' host='127.0.0.1' service='{port}'/></serial>");
        assert_eq!([listening, outgoing].map(|port| is_yes(check, &serial(port))), [true, false]);

        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join(format!("peer-{listening}"));
        let socket = std::os::unix::net::UnixListener::bind(&path).unwrap();
        let channel = format!("<channel type='unix'><source mode='connect' path='{}'/></channel>", path.display());
        assert!(is_yes(check, &channel));
        drop(socket);
        assert!(!is_yes(check, &channel));
    }

    #[test]
    fn a_low_fixed_port_is_in_doubt_once_a_guest_with_autoport_may_come_too() {
        let mut ports = AutomaticPorts::default();
        let consoles = ["port='5900'", "autoport='yes'", "port='5900'", "port='15900'"];
        let answers = consoles.map(|console| is_yes(|domain| ports.check(domain), &format!("<graphics {console}/>")));
        assert_eq!(answers, [true, true, false, true]);
    }
}
