//! Routes of this host: which addresses are its own, and by which physical link it reaches another.
//!
//! The agent's unit allows no netlink socket, so this reads `/proc` and `/sys`.

use std::collections::BTreeSet;
use std::fs;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, ToSocketAddrs, UdpSocket};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use crate::single_flight::SingleFlight;
use quorumfence_machine::address::without_brackets;

const DNS_TIMEOUT: Duration = Duration::from_secs(10);

/// The kernel stacks network devices no deeper.
const DEPTH_MAX: u8 = 8;

/// Returns the address from which this host would talk to another.
pub(crate) fn source_address(destination: IpAddr) -> Option<IpAddr> {
    let socket = UdpSocket::bind(if destination.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" }).ok()?;
    socket.connect((destination, 9)).ok()?;
    Some(socket.local_addr().ok()?.ip())
}

/// Returns whether an address or a host name is this host's. It does not ask DNS, which may hang.
pub(crate) fn is_own(server: &str) -> bool {
    if let Ok(address) = without_brackets(server).parse() {
        return source_address(address) == Some(address);
    }
    let own = rustix::system::uname().nodename().to_string_lossy().to_lowercase();
    let server = server.to_lowercase();
    server == own || server.starts_with(&format!("{own}.")) || own.starts_with(&format!("{server}."))
}

/// Returns this host's addresses, without loopback and link-local ones; none if they cannot be read.
pub fn own_addresses() -> BTreeSet<IpAddr> {
    let Ok(v4) = fs::read_to_string("/proc/self/net/fib_trie") else { return BTreeSet::new() };
    // The file is absent where IPv6 is switched off.
    addresses_in(&v4, &fs::read_to_string("/proc/self/net/if_inet6").unwrap_or_default())
}

fn addresses_in(fib_trie: &str, if_inet6: &str) -> BTreeSet<IpAddr> {
    let mut addresses = BTreeSet::new();
    let mut leaf = None;
    for line in fib_trie.lines().map(str::trim) {
        if let Some(address) = line.strip_prefix("|-- ") {
            leaf = address.parse::<IpAddr>().ok();
        } else if line == "/32 host LOCAL" {
            addresses.extend(leaf);
        }
    }
    let v6 = if_inet6.lines().filter_map(|line| u128::from_str_radix(line.split(' ').next()?, 16).ok());
    addresses.extend(v6.map(Ipv6Addr::from).filter(|address| !address.is_unicast_link_local()).map(IpAddr::from));
    addresses.retain(|address| !address.is_loopback());
    addresses
}

/// Compares network paths without waiting long for DNS.
#[derive(Debug, Default)]
pub(crate) struct LinkFinder {
    calls: SingleFlight<(), Option<String>>,
    /// It stands while DNS does not answer.
    last: Mutex<Option<String>>,
}

impl LinkFinder {
    /// Returns the link of one of this host's addresses, if most controllers on other machines are reached over it too.
    pub(crate) async fn shared(&self, own: IpAddr, controllers: Vec<String>) -> Option<String> {
        let answer = self.calls.run(&(), DNS_TIMEOUT, move || shared_link(own, &controllers)).await;
        let mut last = self.last.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(link) = answer {
            *last = link;
        }
        last.clone()
    }
}

fn shared_link(own: IpAddr, controllers: &[String]) -> Option<String> {
    let link = link_of(own);
    let addresses = controllers.iter().filter_map(|name| Some(name.to_socket_addrs().ok()?.next()?.ip()));
    let sources = Vec::from_iter(addresses.filter_map(|address| source_address(address).filter(|own| *own != address)));
    let sharing = sources.iter().filter(|source| link_of(**source) == link).count();
    (sharing * 2 > sources.len()).then_some(link)
}

/// Returns the physical interfaces below one of this host's addresses, or the address if they cannot be found.
fn link_of(own: IpAddr) -> String {
    let table = if own.is_ipv4() { "/proc/self/net/route" } else { "/proc/self/net/if_inet6" };
    let table = fs::read_to_string(table).unwrap_or_default();
    let Some(interface) = interface_of(own, &table) else { return own.to_string() };
    let cards = physical(interface, DEPTH_MAX);
    if cards.is_empty() { interface.into() } else { Vec::from_iter(cards).join("+") }
}

fn interface_of(own: IpAddr, table: &str) -> Option<&str> {
    match own {
        IpAddr::V4(address) => Some(subnets_of(address, table).last()?.interface),
        IpAddr::V6(address) => {
            let digits = hex::encode(address.octets());
            table.lines().find(|line| line.starts_with(&digits))?.split_whitespace().last()
        }
    }
}

/// An IPv4 subnet that this host reaches without a gateway.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Subnet<'a> {
    pub(crate) mask: Ipv4Addr,
    interface: &'a str,
}

/// Returns the subnets in the text of `/proc/net/route` that hold an address, the smallest last.
pub(crate) fn subnets_of(address: Ipv4Addr, routes: &str) -> BTreeSet<Subnet<'_>> {
    let parse = |digits: &str| Some(Ipv4Addr::from(u32::from_str_radix(digits, 16).ok()?.to_ne_bytes()));
    let mut subnets = BTreeSet::new();
    for line in routes.lines() {
        if let [interface, network, "00000000", _, _, _, _, mask, ..] = Vec::from_iter(line.split_whitespace())[..]
            && let Some(mask) = parse(mask)
            && !mask.is_unspecified()
            && parse(network) == Some(address & mask)
        {
            subnets.insert(Subnet { mask, interface });
        }
    }
    subnets
}

/// Follows VLANs, bridges and bonds down to network cards. The ports of guests have no card.
fn physical(interface: &str, depth: u8) -> BTreeSet<String> {
    let mut cards = BTreeSet::new();
    for entry in fs::read_dir(format!("/sys/class/net/{interface}")).into_iter().flatten().flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        if name == "device" {
            cards.insert(interface.into());
        } else if let Some(lower) = name.strip_prefix("lower_").filter(|_| depth > 0) {
            cards.extend(physical(lower, depth - 1));
        }
    }
    cards
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_belongs_to_the_interface_of_its_subnet() {
        let table = "Iface Destination Gateway Flags RefCnt Use Metric Mask\n\
                     eno1 00000000 010200C0 0003 0 0 0 00000000\n\
                     eno1 000200C0 00000000 0001 0 0 0 00FFFFFF\n\
                     bond0.7 800200C0 00000000 0001 0 0 0 80FFFFFF\n\
                     20010db8000000000000000000000001 02 40 00 80 eno2";
        let own = ["192.0.2.5", "192.0.2.200", "198.51.100.1", "2001:db8::1"];
        let found = own.map(|address| interface_of(address.parse().unwrap(), table));
        assert_eq!(found, [Some("eno1"), Some("bond0.7"), None, Some("eno2")]);
    }

    #[test]
    fn a_host_has_its_local_addresses_and_not_those_of_its_routes() {
        let trie =
            " |-- 127.0.0.1\n  /32 host LOCAL\n |-- 192.0.2.0\n  /24 link UNICAST\n |-- 192.0.2.7\n  /32 host LOCAL\n";
        let v6 =
            "fd000000000000000000000000000001 02 40 00 80 eth0\nfe800000000000000000000000000001 02 40 20 80 eth0\n";
        assert_eq!(addresses_in(trie, v6), ["192.0.2.7", "fd00::1"].map(|address| address.parse().unwrap()).into());
    }
}
