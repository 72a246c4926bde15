//! The `console_*` configuration keys.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

use ipnet::IpNet;

use super::{Controller, Sso, check_address, is_unspecified};
use quorumfence_machine::address::{split_endpoint, with_brackets, without_brackets};

pub(super) fn check(config: &Controller) -> Result<(), String> {
    let (certificate, key) = (config.console_certificate.is_some(), config.console_key.is_some());
    let Some(address) = &config.console_listen else {
        let is_idle = certificate
            || key
            || config.console_url.is_some()
            || !config.console_proxies.is_empty()
            || config.console_sso.is_some();
        return if is_idle { Err("a console_* key is set, but console_listen is not; add it".into()) } else { Ok(()) };
    };
    check_address("console_listen", address)?;
    if certificate != key {
        return Err("console_certificate and console_key belong together; set both".into());
    }
    if config.console_url.as_deref().is_some_and(|url| plain_url(url).is_none()) {
        return Err(
            "console_url must be a URL such as https://ha.example.org/quorumfence, without a user or a query. Its \
                    path may have letters, digits, '-', '_' and '.'"
                .into(),
        );
    }
    if let Some(entry) = config.console_proxies.iter().find(|entry| network(entry).is_none()) {
        return Err(format!("console_proxies has {entry:?}; write an IP address, or a network such as 192.0.2.0/24"));
    }
    config.console_sso.as_ref().map_or(Ok(()), Sso::check)
}

/// Returns a URL in its usual spelling and without a slash at the end, if it is an origin and a plain path.
fn plain_url(text: &str) -> Option<String> {
    let url = reqwest::Url::parse(text).ok().filter(|url| matches!(url.scheme(), "http" | "https"))?;
    let origin = url.origin().ascii_serialization();
    let path = url.as_str().strip_prefix(&origin)?;
    // The path goes into links and into a cookie as it is.
    let is_plain = path.chars().all(|c| c.is_ascii_alphanumeric() || "/-_.".contains(c)) && !path.contains("//");
    is_plain.then(|| url.as_str().trim_end_matches('/').into())
}

fn network(entry: &str) -> Option<IpNet> {
    entry.parse().ok().or_else(|| Some(entry.parse::<IpAddr>().ok()?.into()))
}

impl Controller {
    pub(crate) fn console_proxy_networks(&self) -> Vec<IpNet> {
        self.console_proxies.iter().filter_map(|entry| network(entry)).collect()
    }

    /// Returns the names for which the cluster's CA signs the console's certificate; `None` if it needs none from there.
    ///
    /// Logins and API tokens cross this port, so it has HTTPS unless only this machine can reach it.
    pub(crate) fn console_names(&self) -> Option<Vec<String>> {
        let listen = self.console_listen.as_ref()?;
        let is_local = listen.parse::<SocketAddr>().is_ok_and(|address| address.ip().is_loopback());
        if is_local || self.console_certificate.is_some() {
            return None;
        }
        let (own, _port) = split_endpoint(if is_unspecified(listen) { &self.advertise } else { listen })?;
        let url = self.console_url.as_deref().and_then(|url| reqwest::Url::parse(url).ok());
        let names = [Some(own), url.as_ref().and_then(reqwest::Url::host_str)].into_iter().flatten();
        let names = BTreeSet::from_iter(names.map(|name| without_brackets(name).to_string()));
        Some(names.into_iter().collect())
    }

    /// Returns where browsers reach the console, without a slash at the end.
    pub(crate) fn console_origin(&self) -> Option<String> {
        let listen = self.console_listen.as_ref()?;
        let scheme =
            if self.console_certificate.is_some() || self.console_names().is_some() { "https" } else { "http" };
        let host = with_brackets(split_endpoint(if is_unspecified(listen) { &self.advertise } else { listen })?.0);
        let given = self.console_url.as_deref().and_then(plain_url);
        given.or(Some(format!("{scheme}://{host}:{}", split_endpoint(listen)?.1)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_console_has_https_except_on_loopback() {
        let origin = |listen: &str, has_files: bool, url: Option<&str>| {
            let config = Controller {
                console_listen: Some(listen.into()),
                console_certificate: has_files.then(|| "/c".into()),
                console_key: has_files.then(|| "/k".into()),
                console_url: url.map(Into::into),
                ..Controller::new("/d".into(), "0.0.0.0:7420".into(), "c1.example:7420".into())
            };
            check(&config).ok().and_then(|()| config.console_origin())
        };
        assert_eq!(origin("[::1]:7422", false, None).as_deref(), Some("http://[::1]:7422"));
        assert_eq!(origin("0.0.0.0:7422", true, None).as_deref(), Some("https://c1.example:7422"));
        assert_eq!(origin("127.0.0.1:1", false, Some("https://ha.example/")).as_deref(), Some("https://ha.example"));
        assert_eq!(origin("0.0.0.0:7422", false, None).as_deref(), Some("https://c1.example:7422"));
        assert_eq!(
            origin("127.0.0.1:1", false, Some("https://HA.example/a/b/")).as_deref(),
            Some("https://ha.example/a/b")
        );
        for url in ["https://a/b?c", "https://a/#b", "https://u@a", "https://a//b", "https://a/b;c", "a/b"] {
            assert_eq!(origin("127.0.0.1:1", false, Some(url)), None, "{url}");
        }
    }

    #[test]
    fn a_proxy_is_an_address_or_a_network() {
        let found =
            ["192.0.2.1", "2001:db8::/32", "proxy.example"].map(|entry| network(entry).map(|net| net.to_string()));
        assert_eq!(found, [Some("192.0.2.1/32".into()), Some("2001:db8::/32".into()), None]);
    }
}
