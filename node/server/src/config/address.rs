//! Validation of addresses and URLs in a configuration.

use quorumfence_machine::address::split_endpoint;
use std::net::{Ipv6Addr, SocketAddr, ToSocketAddrs};

use axum::http::Uri;
use axum::http::uri::Scheme;

/// Checks that `address` is `host:port`.
pub fn check_address(key: &str, address: &str) -> Result<(), String> {
    let host_and_port = split_endpoint(address);
    let port = host_and_port.and_then(|(_, port)| port.parse::<u16>().ok());
    if host_and_port.is_some_and(|(host, _)| !host.is_empty()) && port.is_some_and(|port| port > 0) {
        return Ok(());
    }
    Err(format!("{key} is '{address}'; write host:port with a port from 1 to 65535, such as 192.0.2.1:7420"))
}

/// The port of a controller, unless an operator chooses another.
const USUAL_PORT: u16 = 7420;

/// Checks that others can dial `address`. An address that is only listened on also works without brackets.
pub fn check_peer_address(key: &str, address: &str) -> Result<(), String> {
    if address.starts_with('[') || address.matches(':').count() < 2 {
        return check_address(key, address);
    }
    // The last group of an IPv6 address can look like a port, but a controller's port has four digits or more.
    let meant = match split_endpoint(address) {
        Some((host, port)) if port.len() >= 4 && port.parse::<u16>().is_ok() && host.parse::<Ipv6Addr>().is_ok() => {
            format!("[{host}]:{port}")
        }
        Some(_) | None => format!("[{address}]:{USUAL_PORT}"),
    };
    Err(format!("{key} is '{address}'; an IPv6 address needs brackets and a port, such as {meant}"))
}

/// Returns whether an address is IPv6, or is a name that has only such addresses.
fn is_ipv6_only(address: &str) -> bool {
    let resolved = Vec::from_iter(address.to_socket_addrs().into_iter().flatten());
    !resolved.is_empty() && resolved.iter().all(SocketAddr::is_ipv6)
}

/// Returns where a controller listens by default, given its own or another controller's address.
pub fn usual_listen(controller: &str) -> String {
    format!("{}:{USUAL_PORT}", if is_ipv6_only(controller) { "[::]" } else { "0.0.0.0" })
}

/// Says why nothing but a proxy would lead from `advertise` to `listen`.
pub fn family_mismatch(listen: &str, advertise: &str) -> Option<String> {
    let (own, advertised) = listen.parse::<SocketAddr>().ok().zip(advertise.parse::<SocketAddr>().ok())?;
    // A wildcard of IPv6 takes both families.
    if own.is_ipv4() == advertised.is_ipv4() || (own.is_ipv6() && own.ip().is_unspecified()) {
        return None;
    }
    Some(format!(
        "listen is {listen} and advertise is {advertise}, one IPv4 and one IPv6; unless a proxy is between them, nothing \
         reaches this controller"
    ))
}

/// Checks that no two of these keys would listen on one TCP port, which would keep the node from starting.
pub(super) fn check_distinct(listeners: &[(&str, Option<&String>)]) -> Result<(), String> {
    let set = Vec::from_iter(listeners.iter().filter_map(|(key, address)| Some((*key, (*address)?))));
    for (index, (key, address)) in set.iter().enumerate() {
        if let Some((other, taken)) = set[..index].iter().find(|(_, taken)| overlap(address, taken)) {
            return Err(format!("{key} is {address}, and {other} is {taken}; give each its own port"));
        }
    }
    Ok(())
}

fn overlap(left: &str, right: &str) -> bool {
    let Some((one, other)) = left.parse::<SocketAddr>().ok().zip(right.parse::<SocketAddr>().ok()) else {
        return left == right;
    };
    let has_wildcard = one.is_ipv4() == other.is_ipv4() && (one.ip().is_unspecified() || other.ip().is_unspecified());
    one.port() == other.port() && (one.ip() == other.ip() || has_wildcard)
}

/// Checks that `endpoint` is a plain HTTP URL.
pub(super) fn check_collector(endpoint: &str) -> Result<(), String> {
    if endpoint.contains('@') {
        return Err(
            "otlp_endpoint holds a user name or a password, which is not supported; remove it from the URL".into()
        );
    }
    let url = endpoint.parse::<Uri>().ok();
    if url.is_some_and(|url| url.scheme() == Some(&Scheme::HTTP) && url.host().is_some() && url.query().is_none()) {
        return Ok(());
    }
    Err(format!(
        "otlp_endpoint is '{endpoint}'; write the URL of a collector that takes OTLP over plain HTTP, such as \
         http://127.0.0.1:4318"
    ))
}

/// Returns whether this is a wildcard address, to which peers cannot connect.
pub fn is_unspecified(address: &str) -> bool {
    address.parse::<SocketAddr>().is_ok_and(|address| address.ip().is_unspecified())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_listeners_may_share_a_port_only_on_different_addresses() {
        let check = |first: &str, second: &str| {
            check_distinct(&[("a", Some(&first.into())), ("b", None), ("c", Some(&second.into()))])
        };
        assert_eq!(
            check("0.0.0.0:1", "127.0.0.1:1"),
            Err("c is 127.0.0.1:1, and a is 0.0.0.0:1; give each its own port".into())
        );
        assert!(check("name:1", "name:1").is_err());
        assert_eq!(check("192.0.2.1:1", "127.0.0.1:1"), Ok(()));
        assert_eq!(check("0.0.0.0:1", "0.0.0.0:2"), Ok(()));
    }

    #[test]
    fn a_collector_is_asked_over_plain_http() {
        for good in ["http://127.0.0.1:4318", "http://collector.example/otlp/"] {
            assert_eq!(check_collector(good), Ok(()), "{good}");
        }
        for bad in ["", "127.0.0.1:4318", "https://127.0.0.1:4318", "http://", "http://a b", "http://a/?b=c"] {
            assert!(check_collector(bad).is_err(), "{bad}");
        }
        let why = check_collector("http://ada:s3cret@collector.example:4318").unwrap_err();
        assert!(why.contains("user name or a password") && !why.contains("s3cret"), "{why}");
    }

    #[test]
    fn an_address_needs_a_host_and_a_port() {
        for good in ["127.0.0.1:7420", "ctl1.example:1", "[::1]:65535"] {
            assert_eq!(check_address("listen", good), Ok(()), "{good}");
        }
        for bad in ["", "7420", ":7420", "host:", "host:0", "host:65536", "host:http"] {
            assert!(check_address("listen", bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn an_ipv6_address_without_brackets_is_shown_with_them() {
        for (given, meant) in [("fd00::11", "[fd00::11]:7420"), ("fd00::1:7421", "[fd00::1]:7421")] {
            assert!(check_peer_address("advertise", given).unwrap_err().ends_with(meant), "{given}");
        }
        assert_eq!(check_peer_address("advertise", "[fd00::1]:7420"), Ok(()));
    }

    #[test]
    fn a_controller_listens_in_the_family_that_it_advertises() {
        assert_eq!(["[fd00::1]:1", "192.0.2.1:1"].map(usual_listen), ["[::]:7420", "0.0.0.0:7420"]);
        let pairs = [("0.0.0.0:1", "[fd00::1]:1"), ("[::]:1", "192.0.2.1:1"), ("[::]:1", "[fd00::1]:1")];
        assert_eq!(pairs.map(|(listen, advertise)| family_mismatch(listen, advertise).is_some()), [true, false, false]);
    }
}
