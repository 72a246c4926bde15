//! Takes network addresses apart: `host`, `host:port`, an IPv6 address, or `[address]:port`.
//!
//! Nothing here judges a host's name or a port's number, because each kind of address has its own rules for those.

use core::net::Ipv6Addr;

/// Splits an address whose port may be missing. The host has no brackets.
///
/// An IPv6 address without brackets is a host as a whole, although its last group can look like a port.
pub fn split(address: &str) -> (&str, Option<&str>) {
    if is_ipv6(address) {
        return (address, None);
    }
    match split_endpoint(address) {
        Some((host, port)) => (host, Some(port)),
        None => (without_brackets(address), None),
    }
}

/// Splits an address that must end in a port, so that whatever follows its last colon is one. The host has no brackets.
pub fn split_endpoint(address: &str) -> Option<(&str, &str)> {
    let (host, port) = address.rsplit_once(':').filter(|_| !address.ends_with(']'))?;
    Some((without_brackets(host), port))
}

/// Returns a host without the brackets that an IPv6 address has in a URL or before a port.
pub fn without_brackets(host: &str) -> &str {
    host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host)
}

/// Returns a host as it is written in a URL or before a port.
pub fn with_brackets(host: &str) -> String {
    if is_ipv6(host) { format!("[{host}]") } else { host.into() }
}

/// Returns whether a host is an IPv6 address, with or without the name of an interface.
pub fn is_ipv6(host: &str) -> bool {
    let (address, interface) = host.split_once('%').unwrap_or((host, ""));
    address.parse::<Ipv6Addr>().is_ok() && !interface.contains(':')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_spelling_of_an_address_gives_its_host_and_its_port() {
        for (address, parts) in [
            ("kvm1", ("kvm1", None)),
            ("192.0.2.1:623", ("192.0.2.1", Some("623"))),
            ("fd00::1:7420", ("fd00::1:7420", None)),
            ("[fd00::1]", ("fd00::1", None)),
            ("[fd00::1]:7420", ("fd00::1", Some("7420"))),
            ("fe80::1%eth0", ("fe80::1%eth0", None)),
            ("[fe80::1%eth0]:22", ("fe80::1%eth0", Some("22"))),
        ] {
            assert_eq!(split(address), parts);
        }
        assert_eq!([":::7420", "[fd00::1]"].map(split_endpoint), [Some(("::", "7420")), None]);
        assert_eq!(["fd00::1", "[fd00::1]", "kvm1"].map(with_brackets), ["[fd00::1]", "[fd00::1]", "kvm1"]);
    }
}
