//! A device's configuration with its secrets opened, and the checks that all drivers share.

use std::collections::BTreeMap;
use std::net::Ipv6Addr;

use crate::secret::Secret;
use quorumfence_machine::address::{is_ipv6, split, with_brackets};

/// Options and secrets of one device.
const OPTIONS_MAX: usize = 32;

/// All of a device's configuration. It has room for a few CA certificates.
const BYTES_MAX: usize = 16 * 1024;

/// Where a device is and how to use it.
#[derive(Debug, Clone)]
pub struct DeviceConfig {
    /// Its address, as [`super::Driver::address`] returned it.
    pub address: String,
    /// The account; empty if there is none.
    pub user: String,
    /// The account's password; empty if there is none.
    pub password: Secret,
    /// The driver's options.
    pub options: BTreeMap<String, String>,
    /// The options that are secret.
    pub secrets: BTreeMap<String, Secret>,
}

/// Why a configuration cannot be used. It holds no secret.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ConfigError(pub String);

impl DeviceConfig {
    pub(super) fn check(&self) -> Result<(), ConfigError> {
        let options = self.options.iter().map(|(name, value)| (name, value.len()));
        let all: Vec<_> =
            options.chain(self.secrets.iter().map(|(name, value)| (name, value.expose().len()))).collect();
        let bytes: usize = all.iter().map(|(name, bytes)| name.len() + bytes).sum();
        if all.len() > OPTIONS_MAX
            || bytes + self.address.len() + self.user.len() + self.password.expose().len() > BYTES_MAX
        {
            return Err(ConfigError(format!(
                "a device has at most {OPTIONS_MAX} options and {BYTES_MAX} bytes in all"
            )));
        }
        let is_plain =
            |name: &str| !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || "_-.".contains(c));
        if let Some((name, _)) = all.iter().find(|(name, _)| !is_plain(name)) {
            return Err(ConfigError(format!("{name:?} is not the name of an option")));
        }
        match self.options.keys().find(|name| self.secrets.contains_key(*name)) {
            Some(name) => Err(ConfigError(format!("{name} is given both as an option and as a secret"))),
            None => Ok(()),
        }
    }

    /// Refuses options and secrets other than these.
    pub(super) fn allow_only(&self, options: &[&str], secrets: &[&str]) -> Result<(), ConfigError> {
        if let Some(name) = self.options.keys().find(|name| secrets.contains(&name.as_str())) {
            return Err(must_be_secret(name));
        }
        if let Some(name) = self.options.keys().find(|name| !options.contains(&name.as_str())) {
            return Err(ConfigError(format!("the driver has no option {name}; it has {}", options.join(", "))));
        }
        match self.secrets.keys().find(|name| !secrets.contains(&name.as_str())) {
            Some(name) => Err(ConfigError(format!("the driver has no secret option {name}"))),
            None => Ok(()),
        }
    }

    /// Returns the value of an option that has a fixed set of them.
    pub(super) fn choice<T: Copy>(&self, name: &str, choices: &[(&str, T)]) -> Result<Option<T>, ConfigError> {
        let Some(given) = self.options.get(name) else { return Ok(None) };
        let found = choices.iter().find(|(word, _)| word.eq_ignore_ascii_case(given));
        found.map(|(_, value)| Some(*value)).ok_or_else(|| {
            let words: Vec<&str> = choices.iter().map(|(word, _)| *word).collect();
            ConfigError(format!("option {name} is {given:?}; use {}", words.join(" or ")))
        })
    }
}

pub(super) fn must_be_secret(name: &str) -> ConfigError {
    ConfigError(format!(
        "option {name} is a secret, and options are shown to every reader; use --secret-file {name}=FILE"
    ))
}

/// Splits `host`, `host:port`, an IPv6 address or `[address]:port`. The host keeps no brackets.
pub(super) fn split_address(address: &str) -> Result<(&str, Option<u16>), ConfigError> {
    let malformed = || ConfigError(format!("{address:?} is not an address; write HOST or HOST:PORT"));
    let (host, port) = split(address);
    let port = port.map(|port| port.parse().ok().filter(|port| *port != 0).ok_or_else(malformed)).transpose()?;
    let is_name = !host.starts_with('-') && host.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c));
    let is_v6 = is_ipv6(host) && host.chars().all(|c| c.is_ascii_alphanumeric() || ":.%".contains(c));
    if (is_name && (1..=253).contains(&host.len())) || is_v6 { Ok((host, port)) } else { Err(malformed()) }
}

/// Returns an address in one spelling, so that one device has one name: lower case, with brackets and port as needed.
pub fn with_port(address: &str, default: Option<u16>) -> Result<String, ConfigError> {
    let (host, port) = split_address(address)?;
    let host = host.parse::<Ipv6Addr>().map_or_else(|_| host.to_ascii_lowercase(), |ip| ip.to_string());
    let host = with_brackets(&host);
    Ok(port.or(default).map_or_else(|| host.clone(), |port| format!("{host}:{port}")))
}

#[cfg(test)]
mod tests {
    use super::with_port;

    #[test]
    fn an_address_has_one_spelling() {
        for (given, stored) in [
            ("192.0.2.1", "192.0.2.1:623"),
            ("BMC.example:6230", "bmc.example:6230"),
            ("2001:DB8:0::1", "[2001:db8::1]:623"),
            ("[2001:db8::1]", "[2001:db8::1]:623"),
            ("[fe80::1%2]:6230", "[fe80::1%2]:6230"),
        ] {
            assert_eq!(with_port(given, Some(623)).as_deref(), Ok(stored));
        }
        assert_eq!(with_port("pdu1", None).as_deref(), Ok("pdu1"));
    }

    #[test]
    fn what_is_no_address_is_refused() {
        for given in ["", "bmc:port", "bmc:0", "bmc:70000", "a b", "-oProxyCommand", "user@bmc", "bmc/x", "bmc\n"] {
            assert!(with_port(given, Some(623)).is_err(), "{given:?}");
        }
    }
}
